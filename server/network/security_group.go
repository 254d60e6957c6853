package network

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) securityGroupKind() kind[structs.SecurityGroupID, networks.SecurityGroup, networks.SecurityGroup] {
	same := func(g *networks.SecurityGroup) *networks.SecurityGroup { return g }
	return kind[structs.SecurityGroupID, networks.SecurityGroup, networks.SecurityGroup]{
		name: "security_group", quota: networks.QuotaGroup,
		get: networks.GetSecurityGroup, all: networks.SecurityGroups, owned: networks.ProjectSecurityGroups,
		foreign: networks.GroupSharing.To, object: sharedObject("security_groups:shared", networks.GroupSharing),
		missing: func(id structs.SecurityGroupID) error {
			return notFound(networks.ReasonGroupNotFound, "Security group %s does not exist", id)
		},
		id:     func(g *networks.SecurityGroup) *structs.SecurityGroupID { return &g.ID },
		record: same,
		spec:   func(g *networks.SecurityGroup) *networks.SecurityGroup { c := *g; return &c },
		check: func(state.Reader, policy.Caller, *networks.SecurityGroup, *networks.SecurityGroup, Given) error {
			return nil
		},
		create: func(ctx context.Context, list []networks.SecurityGroup,
			at structs.Time) ([]*networks.SecurityGroup, error) {
			return networks.SecurityGroupCreate.Propose(ctx, s.core, &networks.SecurityGroupCreateRequest{Groups: list,
				Now: at})
		},
		update: func(ctx context.Context, g *networks.SecurityGroup, at structs.Time) (*networks.SecurityGroup, error) {
			return networks.SecurityGroupUpdate.Propose(ctx, s.core, &networks.SecurityGroupUpdateRequest{Group: *g,
				Now: at})
		},
		remove: func(ctx context.Context, caller policy.Caller, id structs.SecurityGroupID, ifIndex uint64) error {
			_, err := networks.SecurityGroupDelete.Propose(ctx, s.core, &networks.SecurityGroupDeleteRequest{ID: id,
				IfIndex: ifIndex, Force: caller.IsAdmin()})
			return err
		},
	}
}

// EnsureDefaultGroup creates the default security group of the caller's project if it does not
// exist yet. As in Neutron, the first list of groups does that.
func (s *Service) EnsureDefaultGroup(ctx context.Context, caller policy.Caller) error {
	return s.EnsureDefaultGroupOf(ctx, caller, caller.ProjectID)
}

// EnsureDefaultGroupOf is EnsureDefaultGroup for any project. It does nothing for another project
// than the caller's, unless that exists and the caller may create its groups.
func (s *Service) EnsureDefaultGroupOf(ctx context.Context, caller policy.Caller, p structs.ProjectID) error {
	rd, err := s.core.Read(ctx)
	if err != nil || p == "" || networks.GetSecurityGroup(rd, networks.DefaultGroupID(p)) != nil {
		return err
	}
	allowed := anyProject(caller) && caller.Can(rules["create_security_group"], policy.Target{ProjectID: p})
	if p != caller.ProjectID && (!allowed || unknownProject(rd, caller, p)) {
		return nil
	}
	_, err = networks.DefaultGroup.Propose(ctx, s.core, &networks.DefaultGroupRequest{ProjectID: p, Now: now()})
	return err
}

func (s *Service) securityGroupRuleKind() kind[structs.SecurityGroupRuleID, networks.SecurityGroupRule,
	networks.SecurityGroupRule] {
	same := func(r *networks.SecurityGroupRule) *networks.SecurityGroupRule { return r }
	return kind[structs.SecurityGroupRuleID, networks.SecurityGroupRule, networks.SecurityGroupRule]{
		name: "security_group_rule", quota: networks.QuotaRule,
		get: networks.GetSecurityGroupRule, all: networks.SecurityGroupRules, owned: networks.ProjectSecurityGroupRules,
		indexes: securityGroupRuleIndexes, foreign: rulesInGroupsOf,
		missing: func(id structs.SecurityGroupRuleID) error {
			return notFound(networks.ReasonRuleNotFound, "Security group rule %s does not exist", id)
		},
		id:     func(r *networks.SecurityGroupRule) *structs.SecurityGroupRuleID { return &r.ID },
		record: same,
		spec:   same, // rules do not change
		object: func(rd state.Reader, r *networks.SecurityGroupRule) policy.Object {
			return &groupRuleObject{networks.GetSecurityGroup(rd, r.GroupID)}
		},
		parent: func(rd state.Reader, caller policy.Caller, r *networks.SecurityGroupRule) error {
			_, err := s.SecurityGroups.find(rd, caller, r.GroupID)
			return err
		},
		check: func(rd state.Reader, caller policy.Caller, _, r *networks.SecurityGroupRule, _ Given) error {
			if r.RemoteGroupID != "" {
				if _, err := s.SecurityGroups.find(rd, caller, r.RemoteGroupID); err != nil {
					return err
				}
			}
			if r.RemoteAddressGroupID != "" {
				if _, err := s.AddressGroups.find(rd, caller, r.RemoteAddressGroupID); err != nil {
					return err
				}
			}
			normalizeRule(r)
			return checkRule(r)
		},
		borrows: func(rd state.Reader, r *networks.SecurityGroupRule) networks.Borrowed {
			return append(networks.GroupSharing.Borrow(rd, string(r.RemoteGroupID), r.ProjectID),
				networks.AddressGroupSharing.Borrow(rd, string(r.RemoteAddressGroupID), r.ProjectID)...)
		},
		create: func(ctx context.Context, list []networks.SecurityGroupRule,
			at structs.Time) ([]*networks.SecurityGroupRule, error) {
			return networks.SecurityGroupRuleCreate.Propose(ctx, s.core, &networks.SecurityGroupRuleCreateRequest{
				Rules: list, Borrowed: borrowedIn(ctx), Now: at})
		},
		remove: func(ctx context.Context, _ policy.Caller, id structs.SecurityGroupRuleID, ifIndex uint64) error {
			_, err := networks.SecurityGroupRuleDelete.Propose(ctx, s.core, &networks.SecurityGroupRuleDeleteRequest{
				ID: id, IfIndex: ifIndex, Now: now()})
			return err
		},
	}
}

// rulesInGroupsOf iterates over the rules in the groups of a project, whoever has added them.
func rulesInGroupsOf(rd state.Reader, p structs.ProjectID) iter.Seq[*networks.SecurityGroupRule] {
	var all []*networks.SecurityGroupRule
	for g := range networks.ProjectSecurityGroups(rd, p) {
		all = append(all, networks.StoredRules(rd, g.ID)...)
	}
	return slices.Values(all)
}

// ReplaceRules gives rules other conditions and descriptions, for a caller who may delete and create them.
func (s *Service) ReplaceRules(ctx context.Context, caller policy.Caller, list []networks.SecurityGroupRule) error {
	c, checked := s.SecurityGroupRules, make([]networks.SecurityGroupRule, len(list))
	var borrowed networks.Borrowed
	for i, r := range list {
		rd, old, err := c.Find(ctx, caller, r.ID)
		if err != nil {
			return err
		}
		if err := cmp.Or(c.authorize(rd, caller, "delete", old, nil), c.Allow(rd, caller, &r)); err != nil {
			return err
		}
		checked[i], r.ProjectID = r, old.ProjectID
		borrowed = append(borrowed, c.details().borrows(rd, &r)...)
	}
	_, err := networks.SecurityGroupRuleReplace.Propose(ctx, s.core, &networks.SecurityGroupRuleCreateRequest{
		Rules: checked, Borrowed: borrowed, Now: now()})
	return err
}

// groupRuleObject is a rule of a security group as policy rules see it.
type groupRuleObject struct {
	group *networks.SecurityGroup // nil if it does not exist
}

// PolicyAttribute implements policy.Object.
func (o *groupRuleObject) PolicyAttribute(name string) (value string, present bool) {
	switch {
	case o.group == nil:
		return "", false
	case name == "security_group:project_id":
		return string(o.group.ProjectID), true
	case name == "security_group_rules:belongs_to_default_sg":
		return policy.Flag(o.group.Default()), true
	}
	return "", false
}

// securityGroupRuleIndexes find rules by their group.
var securityGroupRuleIndexes = []index[networks.SecurityGroupRule]{
	{"security_group_id", func(rd state.Reader, id string) iter.Seq[*networks.SecurityGroupRule] {
		return slices.Values(networks.StoredRules(rd, structs.SecurityGroupID(id)))
	}},
}
