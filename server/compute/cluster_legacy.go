package compute

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// DefaultRules returns those default rules of a Network service that nova-network's API can show: the rules that
// let addresses into default groups.
func DefaultRules(ctx context.Context, caller policy.Caller, n *network.Service) ([]SecurityGroupRule, error) {
	rd, found, err := n.DefaultRules.List(ctx, caller, network.Query[networks.DefaultRule]{
		Match: func(_ state.Reader, r *networks.DefaultRule) bool {
			return r.InDefault && !r.Egress && r.RemoteGroupID == "" && r.RemoteAddressGroupID == ""
		}})
	var all []SecurityGroupRule
	for _, r := range found {
		all = append(all, ruleOf(rd, &r.SecurityGroupRule))
	}
	slices.SortFunc(all, func(a, b SecurityGroupRule) int { return strings.Compare(a.ID, b.ID) })
	return all, err
}

// CreateDefaultRule adds a rule for the default groups of new projects, and sets its ID.
func CreateDefaultRule(ctx context.Context, caller policy.Caller, n *network.Service, rule *SecurityGroupRule) error {
	r, err := storedRule(*rule)
	if err != nil {
		return err
	}
	made, err := n.DefaultRules.Create(ctx, caller, []network.Creation[networks.DefaultRule]{
		{Spec: networks.DefaultRule{SecurityGroupRule: r, InDefault: true}}})
	if err == nil {
		rule.ID = string(made[0].ID)
	}
	return err
}
