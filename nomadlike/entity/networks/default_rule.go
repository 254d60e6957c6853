package networks

import (
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ParentGroup is the RemoteGroupID of a default rule that stands for the new group.
const ParentGroup structs.SecurityGroupID = "PARENT"

// maxDefaultRules bounds the work for each new security group.
const maxDefaultRules = 50

// DefaultRule is a rule that new security groups get. It has neither a project nor a group.
type DefaultRule struct {
	SecurityGroupRule
	InDefault bool `codec:"def,omitempty"`    // for the default groups of projects
	InOthers  bool `codec:"others,omitempty"` // for all other groups
}

// DefaultRuleCreateRequest adds all the rules or none.
type DefaultRuleCreateRequest struct {
	Rules []DefaultRule `codec:"r"`
}

// defaultRules is the only record of its table. It replaces builtInRules from the first change on.
type defaultRules struct {
	structs.Meta
	Rules []DefaultRule `codec:"r"`
}

const defaultRulesKey = "all"

var defaultRuleTable = state.NewTable("default_security_group_rules",
	func(*defaultRules) []string { return []string{defaultRulesKey} })

// builtInRules allow all egress, and in default groups ingress from their members. The ids of the rules of a group
// depend on this order.
var builtInRules = func() []DefaultRule {
	rules := []DefaultRule{
		{SecurityGroupRule{IPVersion: 4, Egress: true}, true, true},
		{SecurityGroupRule{IPVersion: 6, Egress: true}, true, true},
		{SecurityGroupRule{IPVersion: 4, RemoteGroupID: ParentGroup}, true, false},
		{SecurityGroupRule{IPVersion: 6, RemoteGroupID: ParentGroup}, true, false},
	}
	for i := range rules {
		rules[i].ID = structs.SecurityGroupRuleID(derivedID(strconv.Itoa(i), "default-rule"))
	}
	return rules
}()

// DefaultRules returns a copy of the default rules. A rule ends with the group or address group that it names.
func DefaultRules(r state.Reader) []DefaultRule {
	rules := builtInRules
	if v := defaultRuleTable.Get(r, defaultRulesKey); v != nil {
		rules = v.Rules
	}
	return slices.DeleteFunc(slices.Clone(rules), func(v DefaultRule) bool { return v.checkRemote(r) != nil })
}

func (v *DefaultRule) checkRemote(r state.Reader) error {
	switch {
	case v.RemoteGroupID != "" && v.RemoteGroupID != ParentGroup && GetSecurityGroup(r, v.RemoteGroupID) == nil:
		return groupNotFound(v.RemoteGroupID)
	case v.RemoteAddressGroupID != "" && GetAddressGroup(r, v.RemoteAddressGroupID) == nil:
		return AddressGroupNotFound(v.RemoteAddressGroupID)
	}
	return nil
}

// firstRules returns the rules of a new group.
func firstRules(r state.Reader, g *SecurityGroup) (rules []SecurityGroupRule) {
	for _, v := range DefaultRules(r) {
		if g.Default() && !v.InDefault || !g.Default() && !v.InOthers {
			continue
		}
		if v.ID, v.GroupID = "", g.ID; v.RemoteGroupID == ParentGroup {
			v.RemoteGroupID = g.ID
		}
		rules = append(rules, v.SecurityGroupRule)
	}
	return rules
}

// DefaultRuleNotFound returns the error for a default rule that does not exist.
func DefaultRuleNotFound(id structs.SecurityGroupRuleID) error {
	return errorf("DefaultSecurityGroupRuleNotFound", "Default Security Group rule %s does not exist.", id)
}

// DefaultRuleCreate adds default rules.
var DefaultRuleCreate = fsm.RegisterOnce(608, "default-rule-create",
	func(tx *state.Txn, r *DefaultRuleCreateRequest) (made []*DefaultRule, _ error) {
		all := DefaultRules(tx)
		if len(all)+len(r.Rules) > maxDefaultRules {
			return nil, errorf(ReasonOverQuota, "Quota exceeded for resources: ['default_security_group_rule']. There "+
				"can be at most %d.", maxDefaultRules)
		}
		for _, v := range r.Rules {
			if err := v.checkRemote(tx); err != nil {
				return nil, err
			}
			for _, o := range all {
				if v.Plain().same(o.Plain()) && (v.InDefault && o.InDefault || v.InOthers && o.InOthers) {
					return nil, errorf("DefaultSecurityGroupRuleExists", "Default Security group rule already exists. "+
						"Rule id is %s.", o.ID)
				}
			}
			all, made = append(all, v), append(made, &v)
		}
		defaultRuleTable.Put(tx, &defaultRules{Rules: all})
		return made, nil
	})

// DefaultRuleDelete removes a default rule. Groups keep their copies.
var DefaultRuleDelete = fsm.RegisterOnce(609, "default-rule-delete",
	func(tx *state.Txn, r *DeleteRequest[structs.SecurityGroupRuleID]) (fsm.None, error) {
		all := DefaultRules(tx)
		i := slices.IndexFunc(all, func(v DefaultRule) bool { return v.ID == r.ID })
		if i < 0 {
			return fsm.None{}, DefaultRuleNotFound(r.ID)
		}
		defaultRuleTable.Put(tx, &defaultRules{Rules: slices.Delete(all, i, i+1)})
		return fsm.None{}, nil
	})
