package ec2

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var groups = newKind(kind[networks.SecurityGroup]{prefix: "sg", resourceType: "security-group", errorName: "Group",
	table: "security_groups", tagRule: network.Rule("update_security_group"), ofDefaultVPC: true,
	uuid: func(g *networks.SecurityGroup) string { return string(g.ID) },
	all: func(c *call) iter.Seq[*networks.SecurityGroup] {
		return networks.ProjectSecurityGroups(c.state(), c.project)
	},
	visible: func(c *call, g *networks.SecurityGroup) bool { return g.ProjectID == c.project }})

// groupVPC returns the VPC that a group is shown in, or "". That of a group from the Network API is the default one.
func groupVPC(c *call, id structs.SecurityGroupID) structs.RouterID {
	if vpc := ec2s.GroupVPC(c.state(), id); vpc != "" {
		return vpc
	}
	return ec2s.DefaultVPC(c.state(), c.project)
}

// groupByName returns a group of a VPC, or else one that the Network API has made.
func groupByName(c *call, vpc structs.RouterID, name string) (*networks.SecurityGroup, error) {
	for _, in := range []structs.RouterID{vpc, ""} {
		found := slices.DeleteFunc(groups.list(c), func(g *networks.SecurityGroup) bool {
			return ec2s.GroupVPC(c.state(), g.ID) != in || ec2s.GroupName(c.state(), g) != name
		})
		if len(found) > 1 {
			return nil, invalid("%d security groups have the name '%s': give an id.", len(found), name)
		} else if len(found) == 1 {
			return found[0], nil
		}
	}
	return nil, refuse("InvalidGroup.NotFound", "The security group '%s' does not exist in VPC '%s'", name,
		cmp.Or(shortID("vpc", vpc), "default"))
}

// groupName names a group by its id, or by its name in the default VPC.
type groupName struct{ GroupID, GroupName string }

func (in groupName) find(c *call) (*networks.SecurityGroup, error) {
	return in.findIn(c, ec2s.DefaultVPC(c.state(), c.project))
}

func (in groupName) findIn(c *call, vpc structs.RouterID) (*networks.SecurityGroup, error) {
	switch {
	case in.GroupID != "":
		g, err := groups.find(c, in.GroupID)
		if err == nil && in.GroupName != "" && !strings.EqualFold(in.GroupName, ec2s.GroupName(c.state(), g)) {
			return nil, combination("The security group '%s' has another name than '%s'.", in.GroupID, in.GroupName)
		}
		return g, err
	case in.GroupName == "":
		return nil, missing("GroupId or GroupName")
	case in.GroupName == networks.DefaultGroupName && c.batch != nil:
		if err := c.Network.EnsureDefaultGroup(c.ctx, c.caller); err != nil {
			return nil, err
		}
	}
	return groupByName(c, vpc, in.GroupName)
}

// groupsFor returns the groups with ids or names for an interface in a VPC. Without any it is the VPC's default group.
func groupsFor(c *call, vpc structs.RouterID, ids, names []string) (found []structs.SecurityGroupID, _ error) {
	var all []groupName
	for _, id := range ids {
		all = append(all, groupName{GroupID: id})
	}
	for _, name := range names {
		if strings.HasPrefix(name, "sg-") { // no name begins so
			all = append(all, groupName{GroupID: name})
		} else {
			all = append(all, groupName{GroupName: name})
		}
	}
	if len(all) == 0 {
		all = []groupName{{GroupName: networks.DefaultGroupName}}
	}
	for _, one := range all {
		g, err := one.findIn(c, vpc)
		if err != nil {
			return nil, err
		}
		if in := ec2s.GroupVPC(c.state(), g.ID); in != "" && in != vpc {
			return nil, refuse("InvalidParameter", "Security group %s and the subnet belong to different networks.",
				groups.id(g))
		}
		found = append(found, g.ID)
	}
	return found, nil
}

type groupView struct {
	ID          string           `xml:"groupId" filter:"group-id"`
	Name        string           `xml:"groupName" filter:"group-name"`
	Description string           `xml:"groupDescription" filter:"description"`
	ARN         string           `xml:"securityGroupArn"`
	Owner       string           `xml:"ownerId" filter:"owner-id"`
	VPCID       string           `xml:"vpcId,omitempty" filter:"vpc-id"`
	Ingress     []permissionView `xml:"ipPermissions>item" filter:"ip-permission."`
	Egress      []permissionView `xml:"ipPermissionsEgress>item" filter:"egress.ip-permission."`
	tagged
}

func viewGroup(c *call, g *networks.SecurityGroup) groupView {
	id := groups.id(g)
	return groupView{ID: id, Name: ec2s.GroupName(c.state(), g), Description: g.Description, Owner: c.account(),
		ARN: c.arn("security-group", id), VPCID: shortID("vpc", groupVPC(c, g.ID)),
		Ingress: viewPermissions(c, g.ID, false), Egress: viewPermissions(c, g.ID, true), tagged: groups.tagsOf(c, g)}
}

// addGroup makes a group that allows all egress: over IPv6 only with ipv6.
func addGroup(c *call, name, description string, ipv6 bool) (*networks.SecurityGroup, error) {
	g, err := createIn(c, c.Network.SecurityGroups, networks.SecurityGroup{
		Resource: networks.Resource{Name: name, Description: description}})
	if err != nil || ipv6 {
		return g, err
	}
	return g, removeRules(c, rulesOf(c, g.ID, grant{egress: true, protocol: anyProtocol, cidr: everyAddress(6)}))
}

// groupText is what the name and the description of a group may be.
var groupText = lazyregexp.New(`^[ -~]{1,255}$`)

type createGroupInput struct {
	GroupName, GroupDescription string `form:",required"`
	VpcID                       string
	TagSpecification            tagSpecifications
}

func createGroup(c *call, in *createGroupInput) (_ []string, err error) {
	switch {
	case !groupText.MatchString(in.GroupName) || !groupText.MatchString(in.GroupDescription):
		return nil, invalid("The name and the description of a group have up to 255 printable ASCII characters.")
	case strings.EqualFold(in.GroupName, networks.DefaultGroupName):
		return nil, refuse("InvalidGroup.Reserved", "The security group '%s' is reserved", in.GroupName)
	case strings.HasPrefix(in.GroupName, "sg-"):
		return nil, invalid("Group names may not be in the format sg-*.")
	}
	var v *ec2s.VPC
	if in.VpcID == "" {
		v, err = defaultVPC(c)
	} else {
		v, err = findVPC(c, in.VpcID)
	}
	if err != nil {
		return nil, err
	}
	g, err := addGroup(c, in.GroupName, in.GroupDescription, ec2s.HasIPv6(c.state(), v))
	if err != nil {
		return nil, err
	}
	if err := submit(c, ec2s.GroupJoin, &ec2s.Group{ID: g.ID, VPCID: v.ID}); err != nil {
		return nil, err
	}
	return groups.created(c, g, in.TagSpecification)
}

type groupAnswer struct {
	done
	ID  string `xml:"groupId"`
	ARN string `xml:"securityGroupArn,omitempty"`
	tagged
}

func deleteGroup(c *call, in *groupName) (out groupAnswer, _ error) {
	g, err := in.find(c)
	if err != nil {
		return out, err
	}
	if ec2s.GroupName(c.state(), g) == networks.DefaultGroupName {
		return out, refuse("CannotDelete", "the specified group: %q name: \"default\" cannot be deleted by a user",
			groups.id(g))
	}
	for rule := range networks.ProjectSecurityGroupRules(c.state(), c.project) {
		if rule.RemoteGroupID == g.ID && rule.GroupID != g.ID { // the Network service would remove the rule
			return out, refuse("DependencyViolation", "resource %s has a dependent object: a rule of %s", groups.id(g),
				shortID("sg", rule.GroupID))
		}
	}
	return groupAnswer{done: done{true}, ID: groups.id(g)}, c.Network.SecurityGroups.Delete(c.ctx, c.caller, g.ID, nil)
}

type groupList struct {
	Groups []groupView `xml:"securityGroupInfo>item"`
	paged
}

func describeGroups(c *call, in *struct {
	listing
	GroupID, GroupName []string
}) (out groupList, err error) {
	if slices.Contains(in.GroupName, networks.DefaultGroupName) {
		found := func() bool {
			return !slices.ContainsFunc(in.GroupName, func(name string) bool {
				_, err := groupName{GroupName: name}.find(c)
				return err != nil
			})
		}
		if err := provideDefaultVPC(c, !found(), found); err != nil {
			return out, err
		}
	}
	for _, name := range in.GroupName {
		g, err := groupName{GroupName: name}.find(c)
		if err != nil {
			return out, err
		}
		in.GroupID = append(in.GroupID, groups.id(g))
	}
	out.Groups, out.paged, err = describe(c, groups, in.GroupID, in.listing, viewGroup)
	return out, err
}

func init() {
	create("CreateSecurityGroup", network.Rule("create_security_group"), createGroup,
		shownAs[createGroupInput](groups, viewGroup, func(v groupView) groupAnswer {
			return groupAnswer{done{true}, v.ID, v.ARN, v.tagged}
		})).on(structs.KindQuota, "SecurityGroupLimitExceeded")
	write("DeleteSecurityGroup", network.Rule("delete_security_group"), deleteGroup)
	read("DescribeSecurityGroups", network.Rule("get_security_group"), describeGroups).
		differs("A group that the Network API has made is shown in the default VPC, and works in any.")
}
