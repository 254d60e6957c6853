package ec2

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

var placementGroups = newKind(kind[instances.ServerGroup]{prefix: "pg", resourceType: "placement-group",
	errorName: "PlacementGroupId", table: "server_groups",
	uuid:    func(g *instances.ServerGroup) string { return string(g.ID) },
	all:     func(c *call) iter.Seq[*instances.ServerGroup] { return instances.ServerGroups(c.state(), c.project) },
	visible: func(c *call, g *instances.ServerGroup) bool { return g.ProjectID == c.project }})

// findPlacementGroup returns the group with an id, or else the oldest with a name.
func findPlacementGroup(c *call, name, id string) (*instances.ServerGroup, error) {
	if id != "" {
		g, err := placementGroups.find(c, id)
		if err == nil && name != "" && name != g.Name {
			return nil, combination("The placement group '%s' has another name than '%s'.", id, name)
		}
		return g, err
	}
	for g := range placementGroups.all(c) {
		if g.Name == name {
			return g, nil
		}
	}
	return nil, refuse("InvalidPlacementGroup.Unknown", "The placement group '%s' is unknown.", name)
}

type placementGroupView struct {
	ID          string `xml:"groupId" filter:"group-id"`
	Name        string `xml:"groupName" filter:"group-name"`
	ARN         string `xml:"groupArn" filter:"group-arn"`
	State       string `xml:"state" filter:"state"`
	Strategy    string `xml:"strategy" filter:"strategy"`
	SpreadLevel string `xml:"spreadLevel,omitempty" filter:"spread-level"`
	tagged
}

func viewPlacementGroup(c *call, g *instances.ServerGroup) placementGroupView {
	v := placementGroupView{ID: placementGroups.id(g), Name: g.Name, ARN: c.arn("placement-group", g.Name),
		State: "available", Strategy: "cluster", tagged: placementGroups.tagsOf(c, g)}
	if g.Policy == instances.PolicyAntiAffinity || g.Policy == instances.PolicySoftAntiAffinity {
		v.Strategy, v.SpreadLevel = "spread", "host"
	}
	return v
}

type createPlacementGroupInput struct {
	GroupName        string `form:",required"`
	Strategy         string `form:",required" lacks:"partition|precision-time"`
	SpreadLevel      string `only:"host" lacks:"rack"`
	TagSpecification tagSpecifications
}

func createPlacementGroup(c *call, in *createPlacementGroupInput) ([]string, error) {
	strategy, ok := map[string]instances.ServerGroupPolicy{"cluster": instances.PolicySoftAffinity,
		"spread": instances.PolicyAntiAffinity}[in.Strategy]
	switch {
	case !ok:
		return nil, invalid("Invalid Strategy %q (want cluster or spread).", in.Strategy)
	case in.SpreadLevel != "" && in.Strategy != "spread":
		return nil, combination("SpreadLevel needs the Strategy spread.")
	case !keyName.MatchString(in.GroupName):
		return nil, invalid("Invalid GroupName %q (want up to 255 printable ASCII characters).", in.GroupName)
	}
	g, err := c.Compute.CreateServerGroup(c.ctx, c.caller, compute.ServerGroupSpec{Name: in.GroupName,
		Policy: strategy})
	if err == nil {
		_, err = ec2s.PlacementGroupCheck.Propose(c.ctx, c.Core, &ec2s.PlacementGroupRequest{ID: g.ID})
	}
	if err != nil {
		return nil, err
	}
	return placementGroups.created(c, g, in.TagSpecification)
}

func deletePlacementGroup(c *call, in *struct {
	GroupName string `form:",required"`
}) (done, error) {
	g, err := findPlacementGroup(c, in.GroupName, "")
	if err != nil {
		return done{}, err
	}
	for other := range placementGroups.all(c) {
		if other.Name == g.Name && other.ID != g.ID {
			return done{}, invalid("Several server groups have the name '%s': delete one by its id in Compute.", g.Name)
		}
	}
	for ins := range instances.GroupMembers(c.state(), g.ID) {
		if ins.Counts() {
			return done{}, refuse("InvalidPlacementGroup.InUse", "The placement group '%s' is in use and may not be "+
				"deleted.", g.Name)
		}
	}
	return result(c.Compute.DeleteServerGroup(c.ctx, c.caller, g.ID))
}

type placementGroupList struct {
	Groups []placementGroupView `xml:"placementGroupSet>item"`
	paged
}

func describePlacementGroups(c *call, in *struct {
	listing
	GroupName, GroupID []string
}) (out placementGroupList, err error) {
	for _, name := range in.GroupName {
		g, err := findPlacementGroup(c, name, "")
		if err != nil {
			return out, err
		}
		in.GroupID = append(in.GroupID, placementGroups.id(g))
	}
	out.Groups, out.paged, err = describe(c, placementGroups, in.GroupID, in.listing, viewPlacementGroup)
	return out, err
}

func init() {
	type answer struct {
		Group placementGroupView `xml:"placementGroup"`
	}
	create("CreatePlacementGroup", compute.RuleCreateServerGroup, createPlacementGroup,
		showCreated[createPlacementGroupInput](placementGroups,
			func(c *call, g *instances.ServerGroup) answer { return answer{viewPlacementGroup(c, g)} })).
		on(structs.KindQuota, "PlacementGroupLimitExceeded").
		differs("A placement group is a server group: `spread` is anti-affinity of hosts, and `cluster` soft affinity.")
	write("DeletePlacementGroup", compute.RuleDeleteServerGroup, deletePlacementGroup)
	read("DescribePlacementGroups", compute.RuleShowServerGroup, describePlacementGroups)
}
