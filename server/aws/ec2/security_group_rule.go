package ec2

import (
	"cmp"
	"iter"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var groupRules = newKind(kind[networks.SecurityGroupRule]{prefix: "sgr", resourceType: "security-group-rule",
	errorName: "SecurityGroupRuleId", table: "security_group_rules", tagRule: network.Rule("update_security_group"),
	uuid: func(r *networks.SecurityGroupRule) string { return string(r.ID) },
	all: func(c *call) iter.Seq[*networks.SecurityGroupRule] {
		var all []*networks.SecurityGroupRule
		for _, g := range groups.list(c) {
			all = append(all, networks.StoredRules(c.state(), g.ID)...)
		}
		return slices.Values(all)
	},
	visible: func(c *call, r *networks.SecurityGroupRule) bool {
		return networks.GetSecurityGroup(c.state(), r.GroupID).ProjectID == c.project && shownRule(c, r)
	}})

// permissionView has the grants of a group with the same direction, protocol and ports.
type permissionView struct {
	Protocol string    `xml:"ipProtocol" filter:"protocol"`
	From     *int      `xml:"fromPort" filter:"from-port"`
	To       *int      `xml:"toPort" filter:"to-port"`
	Groups   []endView `xml:"groups>item"`
	IPv4     []endView `xml:"ipRanges>item"`
	IPv6     []endView `xml:"ipv6Ranges>item"`
	Lists    []endView `xml:"prefixListIds>item"`
}

// endView is the other end of a grant.
type endView struct {
	IPv4        string `xml:"cidrIp,omitempty" filter:"cidr"`
	IPv6        string `xml:"cidrIpv6,omitempty" filter:"ipv6-cidr"`
	List        string `xml:"prefixListId,omitempty" filter:"prefix-list-id"`
	Owner       string `xml:"userId,omitempty" filter:"user-id"`
	GroupID     string `xml:"groupId,omitempty" filter:"group-id"`
	GroupName   string `xml:"groupName,omitempty" filter:"group-name"`
	Description string `xml:"description,omitempty"`
}

func viewEnd(c *call, g grant, description string) endView {
	v := endView{List: shortID("pl", g.addresses), GroupID: shortID("sg", g.group), Description: description}
	switch other := networks.GetSecurityGroup(c.state(), g.group); {
	case other != nil && other.ProjectID == c.project:
		// As in AWS, only a group of the default VPC has its name here.
		if v.Owner = c.account(); groupVPC(c, other.ID) == ec2s.DefaultVPC(c.state(), c.project) {
			v.GroupName = ec2s.GroupName(c.state(), other)
		}
	case g.cidr.Addr().Is4():
		v.IPv4 = g.cidr.String()
	case g.cidr.Addr().Is6():
		v.IPv6 = g.cidr.String()
	}
	return v
}

func viewPermissions(c *call, group structs.SecurityGroupID, egress bool) (views []permissionView) {
	index := map[grant]int{}
	for _, r := range networks.StoredRules(c.state(), group) {
		if r.Egress != egress || !shownRule(c, r) {
			continue
		}
		g := grantOf(c, r)
		key := grant{protocol: g.protocol, from: g.from, to: g.to}
		if _, ok := index[key]; !ok {
			index[key], views = len(views), append(views, permissionView{Protocol: g.protocolName()})
		}
		v, end := &views[index[key]], viewEnd(c, g, r.Description)
		if g.isICMP() || g.to > 0 {
			v.From, v.To = &g.from, &g.to
		}
		switch {
		case end.IPv4 != "":
			v.IPv4 = append(v.IPv4, end)
		case end.IPv6 != "":
			v.IPv6 = append(v.IPv6, end)
		case end.List != "":
			v.Lists = append(v.Lists, end)
		default:
			v.Groups = append(v.Groups, end)
		}
	}
	return views
}

type ruleView struct {
	ID          string   `xml:"securityGroupRuleId" filter:"security-group-rule-id"`
	ARN         string   `xml:"securityGroupRuleArn"`
	GroupID     string   `xml:"groupId" filter:"group-id"`
	Owner       string   `xml:"groupOwnerId"`
	Egress      bool     `xml:"isEgress"`
	Protocol    string   `xml:"ipProtocol"`
	From        int      `xml:"fromPort"`
	To          int      `xml:"toPort"`
	IPv4        string   `xml:"cidrIpv4,omitempty"`
	IPv6        string   `xml:"cidrIpv6,omitempty"`
	List        string   `xml:"prefixListId,omitempty"`
	Group       *endView `xml:"referencedGroupInfo" filter:"-"`
	Description string   `xml:"description,omitempty"`
	tagged
}

func viewRule(c *call, r *networks.SecurityGroupRule) ruleView {
	g, id := grantOf(c, r), groupRules.id(r)
	end := viewEnd(c, g, "")
	v := ruleView{ID: id, ARN: c.arn("security-group-rule", id), GroupID: shortID("sg", r.GroupID), Owner: c.account(),
		Egress: g.egress, Protocol: g.protocolName(), From: -1, To: -1, IPv4: end.IPv4, IPv6: end.IPv6, List: end.List,
		Description: r.Description, tagged: groupRules.tagsOf(c, r)}
	if g.isICMP() || g.to > 0 {
		v.From, v.To = g.from, g.to
	}
	if g.group != "" {
		// Terraform takes a group with an owner for a foreign one, unless it has asked for its own account.
		v.Group = &endView{GroupID: end.GroupID}
	}
	return v
}

// permissionInput has grants with the same protocol and ports.
type permissionInput struct {
	IPProtocol       string
	FromPort, ToPort *int
	IPRanges         []rangeInput
	Ipv6Ranges       []rangeInput
	Groups           []sourceGroup
}

type rangeInput struct{ CidrIP, CidrIpv6, Description string }

type sourceGroup struct {
	groupName
	UserID, VpcID, Description string
}

// permissionsInput names a group and grants. The parameters after IPPermissions are 2013's form for one permission.
type permissionsInput struct {
	groupName
	IPPermissions []permissionInput

	IPProtocol, CidrIP                                  string
	FromPort, ToPort                                    *int
	SourceSecurityGroupName, SourceSecurityGroupOwnerID string
}

// wantedGrant is a grant of a request.
type wantedGrant struct {
	grant
	description string
}

// permissions returns the permissions of both forms.
func (in *permissionsInput) permissions() ([]permissionInput, error) {
	if in.IPProtocol == "" && in.CidrIP == "" && in.SourceSecurityGroupName == "" && in.FromPort == nil &&
		in.ToPort == nil {
		return in.IPPermissions, nil
	}
	p := permissionInput{IPProtocol: in.IPProtocol, FromPort: in.FromPort, ToPort: in.ToPort}
	switch {
	case len(in.IPPermissions) > 0 || in.CidrIP != "" && in.SourceSecurityGroupName != "":
		return nil, combination("Give one of IpPermissions, CidrIp and SourceSecurityGroupName.")
	case in.SourceSecurityGroupName == "":
		p.IPRanges = []rangeInput{{CidrIP: cmp.Or(in.CidrIP, "0.0.0.0/0")}}
		return []permissionInput{p}, nil
	}
	p.Groups = []sourceGroup{{groupName: groupName{GroupName: in.SourceSecurityGroupName},
		UserID: in.SourceSecurityGroupOwnerID}}
	if p.IPProtocol != "" || p.FromPort != nil || p.ToPort != nil {
		return []permissionInput{p}, nil
	}
	return []permissionInput{{IPProtocol: "icmp", Groups: p.Groups},
		{IPProtocol: "tcp", FromPort: new(0), ToPort: new(65535), Groups: p.Groups},
		{IPProtocol: "udp", FromPort: new(0), ToPort: new(65535), Groups: p.Groups}}, nil
}

// grants returns the group of a request, and its grants.
func (in *permissionsInput) grants(c *call, egress bool) (group *networks.SecurityGroup, all []wantedGrant, err error) {
	if group, err = in.find(c); err != nil {
		return nil, nil, err
	}
	permissions, err := in.permissions()
	for _, p := range permissions {
		grants, failure := p.grants(c, group, egress)
		all, err = append(all, grants...), cmp.Or(err, failure)
	}
	if len(all) > maxGrants {
		err = invalid("A request can have %d rules.", maxGrants)
	}
	return group, all, err
}

// maxGrants bounds the work of one request.
const maxGrants = 200

func (p *permissionInput) grants(c *call, group *networks.SecurityGroup, egress bool) (all []wantedGrant, _ error) {
	common, err := parseGrant(egress, p.IPProtocol, p.FromPort, p.ToPort)
	if err != nil {
		return nil, err
	}
	for i, r := range slices.Concat(p.IPRanges, p.Ipv6Ranges) {
		g := common
		if r.CidrIP != "" && r.CidrIpv6 != "" {
			return nil, combination("Give CidrIp in IpRanges, and CidrIpv6 in Ipv6Ranges.")
		}
		if i < len(p.IPRanges) {
			g.cidr, err = parseCIDR("CidrIp", r.CidrIP, 4)
		} else {
			g.cidr, err = parseCIDR("CidrIpv6", r.CidrIpv6, 6)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, wantedGrant{g, r.Description})
	}
	for _, source := range p.Groups {
		other, err := source.findIn(c, groupVPC(c, group.ID))
		if err != nil {
			return nil, err
		}
		a, b := ec2s.GroupVPC(c.state(), group.ID), ec2s.GroupVPC(c.state(), other.ID)
		if a != b && a != "" && b != "" || !slices.Contains([]string{"", c.account(), string(c.project)},
			source.UserID) {
			return nil, refuse("InvalidGroup.NotFound",
				"You have specified two resources that belong to different networks.")
		}
		if source.GroupID == "" && source.VpcID != "" && b != "" && source.VpcID != shortID("vpc", b) {
			return nil, combination("A rule can name only groups of its own VPC, not of %s.", source.VpcID)
		}
		g := common
		g.group = other.ID
		all = append(all, wantedGrant{g, source.Description})
	}
	if len(all) == 0 {
		return nil, missing("IpRanges, Ipv6Ranges or Groups of each permission")
	}
	return all, nil
}

type authorizeInput struct {
	permissionsInput
	TagSpecification tagSpecifications
}

type ruleList struct {
	Return bool       `xml:"return,omitempty"`
	Rules  []ruleView `xml:"securityGroupRuleSet>item"`
	paged
}

func authorize(c *call, in *authorizeInput, egress bool) (ruleList, error) {
	out := ruleList{Return: true}
	group, grants, err := in.grants(c, egress)
	if err != nil || len(grants) == 0 {
		return out, cmp.Or(err, missing("IpPermissions"))
	}
	for _, g := range grants {
		r, err := addGrant(c, group.ID, g.grant, g.description, groupHasIPv6(c, group.ID))
		if err == nil {
			_, err = groupRules.created(c, r, in.TagSpecification)
		}
		if err != nil {
			return out, err
		}
		out.Rules = append(out.Rules, viewRule(c, r))
	}
	return out, nil
}

// ruleIn returns a rule of a group.
func ruleIn(c *call, group *networks.SecurityGroup, id string) (*networks.SecurityGroupRule, error) {
	r, err := groupRules.find(c, id)
	if err == nil && r.GroupID != group.ID {
		return nil, groupRules.notFound(id)
	}
	return r, err
}

// namedRule is a rule of a request by its id.
type namedRule struct {
	ID          string `form:"SecurityGroupRuleId,required"`
	Description string
}

// existing returns the group of a request, and the grants that it names by their contents or their ids.
func (in *permissionsInput) existing(c *call, egress bool, named []namedRule) (*networks.SecurityGroup, []wantedGrant,
	error) {
	group, grants, err := in.grants(c, egress)
	if err != nil || len(grants)+len(named) == 0 {
		return nil, nil, cmp.Or(err, missing("IpPermissions or the ids of rules"))
	}
	for _, one := range named {
		r, err := ruleIn(c, group, one.ID)
		if err != nil || r.Egress != egress {
			return nil, nil, cmp.Or(err, groupRules.notFound(one.ID))
		}
		grants = append(grants, wantedGrant{grantOf(c, r), one.Description})
	}
	return group, grants, nil
}

type revokeInput struct {
	permissionsInput
	SecurityGroupRuleID []string
}

type revokedList struct {
	done
	Rules []ruleView `xml:"revokedSecurityGroupRuleSet>item"`
}

func revoke(c *call, in *revokeInput, egress bool) (revokedList, error) {
	out, named := revokedList{done: done{true}}, []namedRule(nil)
	for _, id := range in.SecurityGroupRuleID {
		named = append(named, namedRule{ID: id})
	}
	group, grants, err := in.existing(c, egress, named)
	for _, g := range grants {
		rules := rulesOf(c, group.ID, g.grant)
		if len(rules) == 0 {
			return out, errNoPermission
		}
		out.Rules, err = append(out.Rules, viewRule(c, rules[0])), cmp.Or(err, removeRules(c, rules))
	}
	return out, err
}

type descriptionsInput struct {
	permissionsInput
	SecurityGroupRuleDescription []namedRule
}

func updateDescriptions(c *call, in *descriptionsInput, egress bool) (done, error) {
	group, grants, err := in.existing(c, egress, in.SecurityGroupRuleDescription)
	for _, g := range grants {
		if slices.ContainsFunc(grants, func(o wantedGrant) bool { return o.grant == g.grant && o != g }) {
			return done{}, combination("A rule is given two descriptions.")
		}
		rules := rulesOf(c, group.ID, g.grant)
		if len(rules) == 0 {
			return done{}, errNoPermission
		}
		err = cmp.Or(err, replaceGrant(c, rules[0], g.grant, g.description))
	}
	return result(err)
}

func modifyRules(c *call, in *struct {
	GroupID           string `form:",required"`
	SecurityGroupRule []struct {
		SecurityGroupRuleID string `form:",required"`
		Rule                struct {
			IPProtocol, CidrIpv4, CidrIpv6, ReferencedGroupID, Description string
			FromPort, ToPort                                               *int
		} `form:"SecurityGroupRule,required"`
	} `form:",required"`
}) (done, error) {
	group, err := groups.find(c, in.GroupID)
	if err != nil {
		return done{}, err
	}
	wanted := map[string]any{}
	for _, change := range in.SecurityGroupRule {
		if earlier, ok := wanted[change.SecurityGroupRuleID]; ok && !reflect.DeepEqual(earlier, change.Rule) {
			return done{}, combination("The rule %s is given two different changes.", change.SecurityGroupRuleID)
		}
		wanted[change.SecurityGroupRuleID] = change.Rule
		old, err := ruleIn(c, group, change.SecurityGroupRuleID)
		if err != nil {
			return done{}, err
		}
		r := change.Rule
		p := permissionInput{IPProtocol: r.IPProtocol, FromPort: r.FromPort, ToPort: r.ToPort}
		if r.CidrIpv4 != "" {
			p.IPRanges = []rangeInput{{CidrIP: r.CidrIpv4}}
		}
		if r.CidrIpv6 != "" {
			p.Ipv6Ranges = []rangeInput{{CidrIpv6: r.CidrIpv6}}
		}
		if r.ReferencedGroupID != "" {
			p.Groups = []sourceGroup{{groupName: groupName{GroupID: r.ReferencedGroupID}}}
		}
		if err := exactlyOne("CidrIpv4, CidrIpv6 or ReferencedGroupId", r.CidrIpv4 != "", r.CidrIpv6 != "",
			r.ReferencedGroupID != ""); err != nil {
			return done{}, err
		}
		grants, err := p.grants(c, group, old.Egress)
		if err == nil {
			err = replaceGrant(c, old, grants[0].grant, r.Description)
		}
		if err != nil {
			return done{}, err
		}
	}
	return result(nil)
}

// writeBoth registers an action for ingress, and one for egress.
func writeBoth[In, Out any](name string, rule *policy.Rule, change func(*call, *In, bool) (Out, error)) *action {
	one := func(suffix string, egress bool) *action {
		return write(name+suffix, rule, func(c *call, in *In) (Out, error) { return change(c, in, egress) }).
			on(structs.KindQuota, "RulesPerSecurityGroupLimitExceeded")
	}
	one("Egress", true)
	return one("Ingress", false)
}

func init() {
	// The rules for rules look at their group, and so are checked later.
	update := network.Rule("update_security_group")
	writeBoth("AuthorizeSecurityGroup", update, authorize).
		differs("No prefix lists. The quota of rules is the project's. With IPv6, a rule that names a group " +
			"counts twice.")
	writeBoth("RevokeSecurityGroup", update, revoke)
	writeBoth("UpdateSecurityGroupRuleDescriptions", update, updateDescriptions)
	write("ModifySecurityGroupRules", update, modifyRules).on(structs.KindQuota, "RulesPerSecurityGroupLimitExceeded")
	read("DescribeSecurityGroupRules", network.Rule("get_security_group"), func(c *call, in *struct {
		listing
		SecurityGroupRuleID []string
	}) (out ruleList, err error) {
		out.Rules, out.paged, err = describe(c, groupRules, in.SecurityGroupRuleID, in.listing, viewRule)
		return out, err
	}).differs("An address group is shown as a prefix list.")
}
