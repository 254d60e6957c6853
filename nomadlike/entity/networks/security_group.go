package networks

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DefaultGroupName is the name of the group that each project has, and that no other group may
// have.
const DefaultGroupName = "default"

// SecurityGroup is a set of rules for ports. A port accepts what a rule of any of its groups
// allows.
type SecurityGroup struct {
	structs.Meta
	Resource
	ID        structs.SecurityGroupID `codec:"id"`
	Stateless bool                    `codec:"sl,omitempty"` // replies need rules of their own
}

// Default reports whether the group is the default group of its project.
func (g *SecurityGroup) Default() bool { return g.Name == DefaultGroupName }

// SecurityGroupRule allows packets in one direction. The zero value of a condition matches all.
type SecurityGroupRule struct {
	structs.Meta
	Resource
	ID            structs.SecurityGroupRuleID `codec:"id"`
	GroupID       structs.SecurityGroupID     `codec:"g"`
	Egress        bool                        `codec:"out,omitempty"`
	IPVersion     int                         `codec:"ip"`
	Protocol      string                      `codec:"proto,omitempty"` // name or number, as answered
	PortMin       *int                        `codec:"min,omitempty"`   // of ICMP the type
	PortMax       *int                        `codec:"max,omitempty"`   // of ICMP the code
	RemoteGroupID structs.SecurityGroupID     `codec:"rg,omitempty"`
	// RemotePrefix is as given: host bits may be set.
	RemotePrefix netip.Prefix `codec:"rp,omitempty"`
	// RemoteAddressGroupID must not reach hosts, which would ignore it: see GroupRules.
	RemoteAddressGroupID structs.AddressGroupID `codec:"rag,omitempty"`
}

// protocols are the numbers of the protocols that rules may name (IANA).
var protocols = map[string]int{"ah": 51, "dccp": 33, "egp": 8, "esp": 50, "gre": 47, "icmp": 1, "igmp": 2, "ipip": 4,
	"ipv6-encap": 41, "ipv6-frag": 44, "ipv6-icmp": 58, "ipv6-nonxt": 59, "ipv6-opts": 60, "ipv6-route": 43, "ospf": 89,
	"pgm": 113, "rsvp": 46, "sctp": 132, "tcp": 6, "udp": 17, "udplite": 136, "vrrp": 112}

// ProtocolNumber returns the number of a protocol that a rule names, or -1 if the name is unknown
// or "", which stands for all protocols.
func ProtocolNumber(name string) int {
	if n, ok := protocols[name]; ok {
		return n
	}
	if n, err := strconv.ParseUint(name, 10, 8); err == nil {
		return int(n)
	}
	return -1
}

// same reports whether two rules have the same conditions.
func (r *SecurityGroupRule) same(o *SecurityGroupRule) bool {
	equal := func(a, b *int) bool { return a == b || a != nil && b != nil && *a == *b }
	return r.GroupID == o.GroupID && r.Egress == o.Egress && r.IPVersion == o.IPVersion &&
		ProtocolNumber(r.Protocol) == ProtocolNumber(o.Protocol) &&
		equal(r.PortMin, o.PortMin) && equal(r.PortMax, o.PortMax) && r.RemoteGroupID == o.RemoteGroupID &&
		r.RemotePrefix == o.RemotePrefix && r.RemoteAddressGroupID == o.RemoteAddressGroupID
}

// Plain returns the rule without the conditions that every packet meets.
func (r SecurityGroupRule) Plain() *SecurityGroupRule {
	if r.RemotePrefix.Bits() == 0 {
		r.RemotePrefix = netip.Prefix{}
	}
	if r.PortMin != nil && r.PortMax != nil && *r.PortMin == 1 && *r.PortMax == 65535 {
		r.PortMin, r.PortMax = nil, nil
	}
	return &r
}

// SecurityGroupCreateRequest creates all the groups or none. Each gets the default rules.
type SecurityGroupCreateRequest struct {
	Groups []SecurityGroup `codec:"g"`
	Now    structs.Time    `codec:"now"`
}

// SecurityGroupUpdateRequest replaces a group. It fails with structs.IsChanged if
// Group.ModifyIndex is out of date.
type SecurityGroupUpdateRequest struct {
	Group SecurityGroup `codec:"g"`
	Now   structs.Time  `codec:"now"`
}

// SecurityGroupDeleteRequest removes a group with its rules and the rules of others that name it.
// ReasonGroupInUse: ports are in it. Only Force removes a default group.
type SecurityGroupDeleteRequest struct {
	ID      structs.SecurityGroupID `codec:"id"`
	Force   bool                    `codec:"f,omitempty"`
	IfIndex uint64                  `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
}

// SecurityGroupRuleCreateRequest creates all the rules or none.
type SecurityGroupRuleCreateRequest struct {
	Rules    []SecurityGroupRule `codec:"r"`
	Borrowed Borrowed            `codec:"bor,omitempty"`
	Now      structs.Time        `codec:"now"`
}

// SecurityGroupRuleDeleteRequest removes a rule.
type SecurityGroupRuleDeleteRequest struct {
	ID      structs.SecurityGroupRuleID `codec:"id"`
	IfIndex uint64                      `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
	Now     structs.Time                `codec:"now"`
}

// DefaultGroupRequest creates the default group of a project if it has none.
type DefaultGroupRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
	Now       structs.Time      `codec:"now"`
}

var (
	groupTable = state.NewTable("security_groups", func(v *SecurityGroup) []string { return []string{string(v.ID)} },
		state.NewIndex("project", func(v *SecurityGroup, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))
	ruleTable = state.NewTable("security_group_rules",
		func(v *SecurityGroupRule) []string { return []string{string(v.ID)} },
		state.NewIndex("group", func(v *SecurityGroupRule, keys *state.Keys) { keys.Add(string(v.GroupID)) }),
		state.NewIndex("project", func(v *SecurityGroupRule, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
		state.NewIndex("address_group", func(v *SecurityGroupRule, keys *state.Keys) {
			if v.RemoteAddressGroupID != "" {
				keys.Add(string(v.RemoteAddressGroupID))
			}
		}),
		state.NewIndex("remote", func(v *SecurityGroupRule, keys *state.Keys) {
			if v.RemoteGroupID != "" {
				keys.Add(string(v.RemoteGroupID))
			}
		}))
)

// GetSecurityGroup returns a security group, or nil.
func GetSecurityGroup(r state.Reader, id structs.SecurityGroupID) *SecurityGroup {
	return groupTable.Get(r, string(id))
}

// SecurityGroups iterates over all security groups by id.
func SecurityGroups(r state.Reader) iter.Seq[*SecurityGroup] { return groupTable.All(r) }

// ProjectSecurityGroups iterates over the security groups of a project.
func ProjectSecurityGroups(r state.Reader, p structs.ProjectID) iter.Seq[*SecurityGroup] {
	return groupTable.Scan(r, "project", string(p))
}

// GetSecurityGroupRule returns a rule, or nil.
func GetSecurityGroupRule(r state.Reader, id structs.SecurityGroupRuleID) *SecurityGroupRule {
	return ruleTable.Get(r, string(id))
}

// SecurityGroupRules iterates over all rules by id.
func SecurityGroupRules(r state.Reader) iter.Seq[*SecurityGroupRule] { return ruleTable.All(r) }

// ProjectSecurityGroupRules iterates over the rules of a project.
func ProjectSecurityGroupRules(r state.Reader, p structs.ProjectID) iter.Seq[*SecurityGroupRule] {
	return ruleTable.Scan(r, "project", string(p))
}

// GroupRules returns the rules that hosts apply for a group. A rule that names an address group
// becomes one rule for each of its prefixes with the rule's IP version.
func GroupRules(r state.Reader, id structs.SecurityGroupID) []*SecurityGroupRule {
	var rules []*SecurityGroupRule
	for _, rule := range StoredRules(r, id) {
		if rule.RemoteAddressGroupID == "" {
			rules = append(rules, rule)
			continue
		}
		for _, prefix := range GetAddressGroup(r, rule.RemoteAddressGroupID).Addresses {
			if prefix.Addr().Is4() == (rule.IPVersion == 4) {
				one := *rule
				one.Resource, one.RemoteAddressGroupID, one.RemotePrefix = Resource{}, "", prefix
				rules = append(rules, &one)
			}
		}
	}
	return rules
}

// StoredRules returns the rules of a group in the order of their creation. Of those that were
// created together, the rules for egress and for IPv4 come first.
func StoredRules(r state.Reader, id structs.SecurityGroupID) []*SecurityGroupRule {
	ingress := func(r *SecurityGroupRule) int {
		if r.Egress {
			return 0
		}
		return 1
	}
	return slices.SortedStableFunc(ruleTable.Scan(r, "group", string(id)), func(a, b *SecurityGroupRule) int {
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), ingress(a)-ingress(b), a.IPVersion-b.IPVersion)
	})
}

// DefaultGroupID returns the id of the default group of a project.
func DefaultGroupID(p structs.ProjectID) structs.SecurityGroupID {
	return structs.SecurityGroupID(derivedID(string(p), "default-security-group"))
}

// ensureDefaultGroup creates the default group of a project if it has none. The group and its first rules
// may exceed the quota.
func ensureDefaultGroup(tx *state.Txn, p structs.ProjectID, now structs.Time) error {
	id := DefaultGroupID(p)
	if p == "" || GetSecurityGroup(tx, id) != nil {
		return nil
	}
	g := &SecurityGroup{ID: id}
	g.ProjectID, g.Name, g.Description = p, DefaultGroupName, "Default security group"
	return putGroup(tx, g, now)
}

// putGroup creates a group with the default rules.
func putGroup(tx *state.Txn, g *SecurityGroup, now structs.Time) error {
	if err := CheckQuota(tx, g.ProjectID, QuotaGroup, 1); err != nil && !g.Default() {
		return err
	}
	addUsage(tx, g.ProjectID, QuotaGroup, 1)
	g.created(now)
	groupTable.Put(tx, g)
	return createRules(tx, firstRules(tx, g), now)
}

// createRules creates rules. A rule without an id or project gets them from its group.
func createRules(tx *state.Txn, rules []SecurityGroupRule, now structs.Time) error {
	for i := range rules {
		r := &rules[i]
		g := GetSecurityGroup(tx, r.GroupID)
		if g == nil {
			return groupNotFound(r.GroupID)
		}
		if r.RemoteGroupID != "" && GetSecurityGroup(tx, r.RemoteGroupID) == nil {
			return groupNotFound(r.RemoteGroupID)
		}
		if r.RemoteAddressGroupID != "" && GetAddressGroup(tx, r.RemoteAddressGroupID) == nil {
			return AddressGroupNotFound(r.RemoteAddressGroupID)
		}
		if r.ProjectID == "" {
			r.ProjectID = g.ProjectID
		}
		existing := StoredRules(tx, g.ID)
		plain := settings.Reached(tx, fsm.FormatCertificates)
		for _, o := range existing {
			switch {
			case !r.same(o) && !(plain && r.Plain().same(o.Plain())):
			case slices.ContainsFunc(rules[:i], func(v SecurityGroupRule) bool { return v.ID == o.ID }):
				return errorf(ReasonRuleRepeated, "Duplicate Security Group Rule in POST.")
			default:
				return errorf(ReasonRuleExists, "Security group rule already exists. Rule id is %s.", o.ID)
			}
		}
		exempt := r.ID == "" && g.Default()
		if r.ID == "" {
			r.ID = structs.SecurityGroupRuleID(derivedID(string(g.ID), "rule-"+strconv.Itoa(len(existing))))
		}
		if err := CheckQuota(tx, r.ProjectID, QuotaRule, 1); err != nil && !exempt {
			return err
		}
		addUsage(tx, r.ProjectID, QuotaRule, 1)
		r.created(now)
		ruleTable.Put(tx, r)
		touchGroup(tx, g, now)
	}
	return nil
}

// touchGroup counts a change of the rules of a group.
func touchGroup(tx *state.Txn, old *SecurityGroup, now structs.Time) {
	g := *old
	g.changed(now)
	groupTable.Put(tx, &g)
}

// DefaultGroup creates the default group of a project if it has none.
var DefaultGroup = fsm.Register(130, "security-group-default",
	func(tx *state.Txn, r *DefaultGroupRequest) (fsm.None, error) {
		return fsm.None{}, ensureDefaultGroup(tx, r.ProjectID, r.Now)
	})

// SecurityGroupCreate creates security groups.
var SecurityGroupCreate = fsm.RegisterOnce(131, "security-group-create",
	func(tx *state.Txn, r *SecurityGroupCreateRequest) ([]*SecurityGroup, error) {
		var made []*SecurityGroup
		for i := range r.Groups {
			g := &r.Groups[i]
			if err := ensureDefaultGroup(tx, g.ProjectID, r.Now); err != nil {
				return nil, err
			}
			if g.Default() {
				return nil, errorf(ReasonDefaultGroupExists, "Default security group already exists.")
			}
			if err := putGroup(tx, g, r.Now); err != nil {
				return nil, err
			}
			made = append(made, GetSecurityGroup(tx, g.ID))
		}
		return made, nil
	})

// SecurityGroupUpdate replaces a security group.
var SecurityGroupUpdate = fsm.RegisterOnce(132, "security-group-update",
	func(tx *state.Txn, r *SecurityGroupUpdateRequest) (*SecurityGroup, error) {
		g := &r.Group
		old := GetSecurityGroup(tx, g.ID)
		switch {
		case old == nil:
			return nil, groupNotFound(g.ID)
		case old.ModifyIndex != g.ModifyIndex:
			return nil, structs.Changedf("security group %s was changed meanwhile", g.ID)
		case old.Default() && !g.Default():
			return nil, errorf(ReasonGroupCannotRename, "Updating default security group not allowed.")
		case !old.Default() && g.Default():
			return nil, errorf(ReasonDefaultGroupExists, "Default security group already exists.")
		case old.Stateless != g.Stateless && groupInUse(tx, g.ID):
			return nil, errorf(ReasonGroupInUse, "Security Group %s in use.", g.ID)
		}
		g.changed(r.Now)
		groupTable.Put(tx, g)
		return g, nil
	})

func groupInUse(r state.Reader, id structs.SecurityGroupID) bool {
	return portTable.First(r, "group", string(id)) != nil
}

// SecurityGroupDelete removes a security group.
var SecurityGroupDelete = fsm.RegisterOnce(133, "security-group-delete",
	func(tx *state.Txn, r *SecurityGroupDeleteRequest) (fsm.None, error) {
		g := GetSecurityGroup(tx, r.ID)
		switch {
		case g == nil:
			return fsm.None{}, groupNotFound(r.ID)
		case g.Default() && !r.Force:
			return fsm.None{}, errorf(ReasonGroupIsDefault, "Insufficient rights for removing default "+
				"security group.")
		case groupInUse(tx, r.ID):
			return fsm.None{}, errorf(ReasonGroupInUse, "Security Group %s in use.", r.ID)
		}
		if err := checkIndex(g.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		deleteGroup(tx, g)
		return fsm.None{}, nil
	})

// deleteGroup removes a group with its rules, and the rules of other groups that name it.
func deleteGroup(tx *state.Txn, g *SecurityGroup) {
	rules := append(StoredRules(tx, g.ID), slices.Collect(ruleTable.Scan(tx, "remote", string(g.ID)))...)
	for _, rule := range rules {
		deleteRule(tx, rule.ID)
	}
	unshare(tx, g.ID)
	groupTable.Delete(tx, string(g.ID))
	addUsage(tx, g.ProjectID, QuotaGroup, -1)
}

// DeleteUnusedGroup removes a group as a part of a command, unless ports are in it.
func DeleteUnusedGroup(tx *state.Txn, id structs.SecurityGroupID) {
	if g := GetSecurityGroup(tx, id); g != nil && !groupInUse(tx, id) {
		deleteGroup(tx, g)
	}
}

// deleteRule removes a rule, if it is still there.
func deleteRule(tx *state.Txn, id structs.SecurityGroupRuleID) {
	if r := ruleTable.Delete(tx, string(id)); r != nil {
		addUsage(tx, r.ProjectID, QuotaRule, -1)
	}
}

// SecurityGroupRuleCreate creates rules.
var SecurityGroupRuleCreate = fsm.RegisterOnce(134, "security-group-rule-create",
	func(tx *state.Txn, r *SecurityGroupRuleCreateRequest) ([]*SecurityGroupRule, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		if err := createRules(tx, r.Rules, r.Now); err != nil {
			return nil, err
		}
		var made []*SecurityGroupRule
		for i := range r.Rules {
			made = append(made, &r.Rules[i])
		}
		return made, nil
	})

// SecurityGroupRuleReplace gives rules that exist other conditions and descriptions. They keep their ids.
var SecurityGroupRuleReplace = fsm.RegisterOnce(505, "security-group-rule-replace",
	func(tx *state.Txn, r *SecurityGroupRuleCreateRequest) (fsm.None, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return fsm.None{}, err
		}
		for i := range r.Rules {
			rule := &r.Rules[i]
			old := GetSecurityGroupRule(tx, rule.ID)
			switch {
			case old == nil || old.GroupID != rule.GroupID:
				return fsm.None{}, errorf(ReasonRuleNotFound, "Security group rule %s does not exist.", rule.ID)
			case rule.RemoteGroupID != "" && GetSecurityGroup(tx, rule.RemoteGroupID) == nil:
				return fsm.None{}, groupNotFound(rule.RemoteGroupID)
			case rule.RemoteAddressGroupID != "" && GetAddressGroup(tx, rule.RemoteAddressGroupID) == nil:
				return fsm.None{}, AddressGroupNotFound(rule.RemoteAddressGroupID)
			}
			description := rule.Description
			rule.Resource = old.Resource
			rule.Description, rule.Tags = description, slices.Clone(old.Tags)
			rule.changed(r.Now)
			ruleTable.Put(tx, rule)
			touchGroup(tx, GetSecurityGroup(tx, rule.GroupID), r.Now)
		}
		for _, rule := range r.Rules {
			for _, o := range StoredRules(tx, rule.GroupID) {
				if o.ID != rule.ID && rule.Plain().same(o.Plain()) {
					return fsm.None{}, errorf(ReasonRuleExists, "Security group rule already exists. Rule id is %s.",
						o.ID)
				}
			}
		}
		return fsm.None{}, nil
	})

// SecurityGroupRuleDelete removes a rule.
var SecurityGroupRuleDelete = fsm.RegisterOnce(135, "security-group-rule-delete",
	func(tx *state.Txn, r *SecurityGroupRuleDeleteRequest) (fsm.None, error) {
		rule := GetSecurityGroupRule(tx, r.ID)
		if rule == nil {
			return fsm.None{}, errorf(ReasonRuleNotFound, "Security group rule %s does not exist.", r.ID)
		}
		if err := checkIndex(rule.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		deleteRule(tx, r.ID)
		touchGroup(tx, GetSecurityGroup(tx, rule.GroupID), r.Now)
		return fsm.None{}, nil
	})
