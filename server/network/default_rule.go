package network

import (
	"context"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) defaultRuleKind() kind[structs.SecurityGroupRuleID, networks.DefaultRule, networks.DefaultRule] {
	type rule = networks.DefaultRule
	all := func(rd state.Reader) iter.Seq[*rule] {
		return func(yield func(*rule) bool) {
			for _, r := range networks.DefaultRules(rd) {
				if !yield(&r) {
					return
				}
			}
		}
	}
	return kind[structs.SecurityGroupRuleID, rule, rule]{
		name: "default_security_group_rule", all: all,
		owned: func(rd state.Reader, _ structs.ProjectID) iter.Seq[*rule] { return all(rd) }, // they concern all
		get: func(rd state.Reader, id structs.SecurityGroupRuleID) *rule {
			for r := range state.Where(all(rd), func(r *rule) bool { return r.ID == id }) {
				return r
			}
			return nil
		},
		missing: networks.DefaultRuleNotFound,
		id:      func(r *rule) *structs.SecurityGroupRuleID { return &r.ID },
		record:  func(r *rule) *rule { return r },
		check: func(_ state.Reader, _ policy.Caller, _, r *rule, _ Given) error {
			if r.ProjectID = ""; r.RemoteGroupID == "parent" { // ids are read in lower case
				r.RemoteGroupID = networks.ParentGroup
			}
			normalizeRule(&r.SecurityGroupRule)
			return checkRule(&r.SecurityGroupRule)
		},
		create: func(ctx context.Context, list []rule, _ structs.Time) ([]*rule, error) {
			return networks.DefaultRuleCreate.Propose(ctx, s.core, &networks.DefaultRuleCreateRequest{Rules: list})
		},
		remove: removeBy(s, networks.DefaultRuleDelete),
	}
}
