package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/addressgroups"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/groups"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/rules"
)

func init() {
	registerParent(groupUse, "security-group", "Manage which traffic reaches instances",
		"Manages security groups: rules for the traffic to and from instances. An instance is in the group default "+
			"if it was created without another one.")
	register(func() *definition {
		c := &securityGroupList{}
		return &definition{
			name: "security-group list", usage: "[options]", synopsis: "List security groups", agent: true,
			output: true,
			flags:  c.flags, run: networkCommand(c.run),
			prose: "Lists the security groups of the project and those shared with it, and what they let in. " +
				"Everything else that comes in is dropped, except replies.",
		}
	})
}

// securityGroupView is a security group as the command line prints it.
type securityGroupView struct {
	ID          string                  `json:"id"`
	Name        string                  `json:"name"`
	Description string                  `json:"description"`
	Rules       []securityGroupRuleView `json:"rules"`
	ProjectID   string                  `json:"project_id"`
}

type securityGroupRuleView struct {
	ID        string `json:"id"`
	Direction string `json:"direction"` // ingress or egress
	IPVersion string `json:"ip_version"`
	Protocol  string `json:"protocol"` // "" is any
	PortMin   int    `json:"port_min"` // 0 is any; for ICMP the type
	PortMax   int    `json:"port_max"` // for ICMP the code
	From      string `json:"from"`     // prefix of the other side; for egress rules its target
	Group     string `json:"group"`    // id of a group that has the other side; "" is any

	AddressGroup string `json:"address_group"` // id of an address group that has the other side
}

func viewSecurityGroup(g *groups.SecGroup) securityGroupView {
	v := securityGroupView{ID: g.ID, Name: g.Name, Description: g.Description, Rules: []securityGroupRuleView{},
		ProjectID: g.ProjectID}
	for i := range g.Rules {
		v.Rules = append(v.Rules, viewSecurityGroupRule(&g.Rules[i]))
	}
	return v
}

func viewSecurityGroupRule(r *rules.SecGroupRule) securityGroupRuleView {
	return securityGroupRuleView{ID: r.ID, Direction: r.Direction, IPVersion: r.EtherType, Protocol: r.Protocol,
		PortMin: r.PortRangeMin, PortMax: r.PortRangeMax, From: r.RemoteIPPrefix, Group: r.RemoteGroupID,
		AddressGroup: r.RemoteAddressGroupID}
}

// text describes a rule, for example "tcp 22 from 10.0.0.0/8". names has the names of groups by id.
func (r *securityGroupRuleView) text(names map[string]string) string {
	text := cmp.Or(r.Protocol, "all")
	if r.PortMin != 0 {
		text += fmt.Sprintf(" %d", r.PortMin)
	}
	if r.PortMax != r.PortMin {
		text += fmt.Sprintf("-%d", r.PortMax)
	}
	from := r.From
	if r.Group != "" {
		from = "group " + cmp.Or(names[r.Group], r.Group) + ", " + r.IPVersion
	}
	if r.AddressGroup != "" {
		from = "address group " + cmp.Or(names[r.AddressGroup], r.AddressGroup) + ", " + r.IPVersion
	}
	if from == "" {
		from = "any " + r.IPVersion
	}
	return text + pick(r.Direction == "egress", " to ", " from ") + from
}

type securityGroupList struct{ allProjects bool }

func (c *securityGroupList) flags(set *flag.FlagSet) {
	set.BoolVar(&c.allProjects, "all-projects", false, "List security groups of all projects; for administrators")
}

func (c *securityGroupList) run(ctx context.Context, s *session, n *networkClient, _ []string) error {
	if c.allProjects {
		n.project = ""
	}
	all, err := securityGroupResource.list(ctx, n.service, nil, true)
	if err != nil {
		return err
	}
	names := map[string]string{}
	views := make([]securityGroupView, len(all))
	for i, item := range all {
		var g groups.SecGroup
		if err := item.into(&g); err != nil {
			return err
		}
		views[i], names[g.ID] = viewSecurityGroup(&g), g.Name
		n.nameAddressGroups(ctx, g.Rules, names)
	}
	rows := [][]string{{"ID", "Name", "Lets in"}}
	for i := range views {
		rows = append(rows, views[i].rows(names)...)
	}
	return s.print(views, func(w io.Writer) { table(w, rows) })
}

// nameAddressGroups adds the address groups of rules to names. A group that cannot be read, such as
// one of another project, is shown by its id.
func (n *networkClient) nameAddressGroups(ctx context.Context, all []rules.SecGroupRule, names map[string]string) {
	for _, r := range all {
		if id := r.RemoteAddressGroupID; id != "" && names[id] == "" {
			if group, err := addressgroups.Get(ctx, n.ServiceClient, id).Extract(); err == nil {
				names[id] = group.Name
			}
		}
	}
}

// rows returns the lines of a group in the table: one for each rule for incoming traffic.
func (v *securityGroupView) rows(names map[string]string) [][]string {
	var rows [][]string
	for i := range v.Rules {
		if r := &v.Rules[i]; r.Direction == "ingress" {
			rows = append(rows, []string{v.ID, v.Name, r.text(names)})
		}
	}
	if rows == nil {
		rows = [][]string{{v.ID, v.Name, "nothing"}}
	}
	return rows
}
