package ec2s

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Group puts a security group into a VPC. A group without a record can be used in any.
type Group struct {
	structs.Meta
	ID    structs.SecurityGroupID `codec:"id"`
	VPCID structs.RouterID        `codec:"vpc"`
}

// FirstPort is the first port of a rule as EC2 got it. The Network service has no port 0, and stores the range
// from 1 to 65535 as none.
type FirstPort struct {
	structs.Meta
	RuleID structs.SecurityGroupRuleID `codec:"id"`
	Port   int                         `codec:"n"`
}

var (
	groupTable = state.NewTable("ec2_security_groups", func(g *Group) []string { return []string{string(g.ID)} },
		state.NewIndex("vpc", func(g *Group, keys *state.Keys) { keys.Add(string(g.VPCID)) }))
	firstPortTable = state.NewTable("ec2_first_ports",
		func(p *FirstPort) []string { return []string{string(p.RuleID)} })
)

func init() {
	state.AfterDelete("security_groups", func(tx *state.Txn, id []string) { groupTable.Delete(tx, id...) })
	state.AfterDelete("security_group_rules", func(tx *state.Txn, id []string) { firstPortTable.Delete(tx, id...) })
}

// GroupVPC returns the VPC that a group was made in, or "".
func GroupVPC(r state.Reader, id structs.SecurityGroupID) structs.RouterID {
	if g := groupTable.Get(r, string(id)); g != nil {
		return g.VPCID
	}
	return ""
}

// GroupName returns the name of a group in EC2. The Network service has the default group of a VPC under
// another name, because a project has one group "default".
func GroupName(r state.Reader, g *networks.SecurityGroup) string {
	if v := vpcTable.Get(r, string(GroupVPC(r, g.ID))); v != nil && v.GroupID == g.ID {
		return networks.DefaultGroupName
	}
	return g.Name
}

// FirstPortOf returns the first port of a rule for TCP or UDP.
func FirstPortOf(r state.Reader, rule *networks.SecurityGroupRule) int {
	if p := firstPortTable.Get(r, string(rule.ID)); p != nil {
		return p.Port
	}
	if rule.PortMin == nil {
		return 0
	}
	return *rule.PortMin
}

// GroupJoin puts a new group into a VPC. A name that the VPC has is InvalidGroup.Duplicate.
var GroupJoin = fsm.RegisterOnce(519, "ec2-security-group", func(tx *state.Txn, r *Group) (fsm.None, error) {
	v, err := adopt(tx, r.VPCID)
	if err != nil {
		return fsm.None{}, err
	}
	g, isDefault := networks.GetSecurityGroup(tx, r.ID), DefaultVPC(tx, v.ProjectID) == v.ID
	if g == nil {
		return fsm.None{}, notFound("InvalidGroup.NotFound", "sg", string(r.ID))
	}
	for other := range networks.ProjectSecurityGroups(tx, v.ProjectID) {
		if in := GroupVPC(tx, other.ID); other.ID != g.ID && other.Name == g.Name &&
			(in == v.ID || in == "" && isDefault) {
			return fsm.None{}, Refuse(structs.KindConflict, "InvalidGroup.Duplicate",
				"The security group '%s' already exists for VPC '%s'", g.Name, ShortID("vpc", v.ID))
		}
	}
	groupTable.Put(tx, r)
	return fsm.None{}, nil
})

// FirstPortSet stores the first port of a rule, if the rule itself has another.
var FirstPortSet = fsm.RegisterOnce(520, "ec2-first-port", func(tx *state.Txn, p *FirstPort) (fsm.None, error) {
	firstPortTable.Delete(tx, string(p.RuleID))
	if rule := networks.GetSecurityGroupRule(tx, p.RuleID); rule != nil && FirstPortOf(tx, rule) != p.Port {
		firstPortTable.Put(tx, p)
	}
	return fsm.None{}, nil
})
