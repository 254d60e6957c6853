package ec2

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

func projectTables(c *call) iter.Seq[*ec2s.RouteTable] {
	var all []*ec2s.RouteTable
	for router := range projectRouters(c) {
		all = append(all, ec2s.Tables(c.state(), ec2s.GetVPC(c.state(), router.ID))...)
	}
	return slices.Values(all)
}

func tableUUID(t *ec2s.RouteTable) string { return t.ID }

var routeTables = &kind[ec2s.RouteTable]{prefix: "rtb", resourceType: "route-table", errorName: "RouteTableID",
	table: "ec2_route_tables", tagRule: network.Rule("update_router"), uuid: tableUUID, all: projectTables,
	lookup: among("rtb", projectTables, tableUUID), ofDefaultVPC: true,
	visible: func(c *call, t *ec2s.RouteTable) bool { return t.ProjectID == c.project }}

type tableView struct {
	ID           string             `xml:"routeTableId" filter:"route-table-id"`
	VPCID        string             `xml:"vpcId" filter:"vpc-id"`
	Owner        string             `xml:"ownerId" filter:"owner-id"`
	Routes       []routeView        `xml:"routeSet>item" filter:"route."`
	Associations []tableAssociation `xml:"associationSet>item" filter:"association."`
	Propagating  []string           `xml:"propagatingVgwSet>item"`
	tagged
}

type routeView struct {
	IPv4      string `xml:"destinationCidrBlock,omitempty" filter:"destination-cidr-block"`
	IPv6      string `xml:"destinationIpv6CidrBlock,omitempty" filter:"destination-ipv6-cidr-block"`
	Gateway   string `xml:"gatewayId,omitempty" filter:"gateway-id"`
	NAT       string `xml:"natGatewayId,omitempty" filter:"nat-gateway-id"`
	Interface string `xml:"networkInterfaceId,omitempty"`
	Instance  string `xml:"instanceId,omitempty" filter:"instance-id"`
	Owner     string `xml:"instanceOwnerId,omitempty"`
	State     string `xml:"state" filter:"state"`
	Origin    string `xml:"origin" filter:"origin"`
}

func (v routeView) to(destination netip.Prefix) routeView {
	if destination.Addr().Is4() {
		v.IPv4 = destination.String()
	} else {
		v.IPv6 = destination.String()
	}
	return v
}

type tableAssociation struct {
	ID       string `xml:"routeTableAssociationId" filter:"route-table-association-id"`
	TableID  string `xml:"routeTableId" filter:"route-table-id"`
	SubnetID string `xml:"subnetId,omitempty" filter:"subnet-id"`
	Main     bool   `xml:"main" filter:"main"`
	State    string `xml:"associationState>state"`
}

// tableUses returns the subnets that are associated with a table, and "" if it is the main one.
func tableUses(c *call, t *ec2s.RouteTable) []structs.SubnetID {
	if ec2s.GetVPC(c.state(), t.VPCID).MainTableID == t.ID {
		return append([]structs.SubnetID{""}, t.Subnets(c.state())...)
	}
	return t.Subnets(c.state())
}

func tableAssociationID(t *ec2s.RouteTable, subnet structs.SubnetID) string {
	return shortID("rtbassoc", ec2s.DerivedUUID(t.ID, string(subnet)))
}

func viewTable(c *call, t *ec2s.RouteTable) tableView {
	r := c.state()
	v := tableView{ID: routeTables.id(t), VPCID: shortID("vpc", t.VPCID), Owner: c.account(),
		tagged: routeTables.tagsOf(c, t)}
	for _, block := range ec2s.BlocksOf(r, ec2s.GetVPC(r, t.VPCID)) {
		v.Routes = append(v.Routes, routeView{Gateway: "local", State: "active", Origin: "CreateRouteTable"}.to(block))
	}
	for _, route := range t.Shown(r) {
		one := routeView{Gateway: shortID("igw", route.Target.GatewayID), NAT: shortID("nat", route.Target.NATID),
			Interface: shortID("eni", route.Target.PortID), State: "blackhole", Origin: "CreateRoute"}
		if route.Active(r, t.VPCID) {
			one.State = "active"
		}
		if p := networks.GetPort(r, route.Target.PortID); p != nil && ec2s.InstanceOf(r, p) != nil {
			one.Instance, one.Owner = vms.id(ec2s.InstanceOf(r, p)), v.Owner
		}
		v.Routes = append(v.Routes, one.to(route.Destination))
	}
	for _, subnet := range tableUses(c, t) {
		v.Associations = append(v.Associations, tableAssociation{tableAssociationID(t, subnet), v.ID,
			shortID("subnet", subnet), subnet == "", "associated"})
	}
	return v
}

type createTableInput struct {
	VpcID            string `form:",required"`
	TagSpecification tagSpecifications
}

func createTable(c *call, in *createTableInput) ([]string, error) {
	v, err := findVPC(c, in.VpcID)
	if err != nil {
		return nil, err
	}
	t := &ec2s.RouteTable{ID: nomadlike.NewUUID()}
	if err := submit(c, ec2s.TableCreate, &ec2s.TableRequest{VPCID: v.ID, ID: t.ID}); err != nil {
		return nil, err
	}
	return routeTables.created(c, t, in.TagSpecification)
}

func deleteTable(c *call, in *struct {
	RouteTableID string `form:",required"`
}) (done, error) {
	t, err := routeTables.find(c, in.RouteTableID)
	if err != nil {
		return done{}, err
	}
	return result(submit(c, ec2s.TableDelete, &ec2s.TableRequest{VPCID: t.VPCID, ID: t.ID, Now: c.now()}))
}

// routeInput names a route.
type routeInput struct {
	RouteTableID                                   string `form:",required"`
	DestinationCidrBlock, DestinationIpv6CidrBlock string
}

// find returns the table, the destination, and the block of the VPC that covers the destination, if there is one.
func (in *routeInput) find(c *call) (t *ec2s.RouteTable, destination, block netip.Prefix, err error) {
	destination, err = eitherCIDR("DestinationCidrBlock", in.DestinationCidrBlock, "DestinationIpv6CidrBlock",
		in.DestinationIpv6CidrBlock)
	if err == nil {
		t, err = routeTables.find(c, in.RouteTableID)
	}
	if err != nil {
		return nil, destination, block, err
	}
	for _, b := range ec2s.BlocksOf(c.state(), ec2s.GetVPC(c.state(), t.VPCID)) {
		if ec2s.Covers(b, destination) {
			block = b
		}
	}
	return t, destination, block, nil
}

// change gives the route a target, or removes it if that is zero.
func (in *routeInput) change(c *call, target ec2s.Target, replace bool) (done, error) {
	t, destination, block, err := in.find(c)
	if err != nil {
		return done{}, err
	}
	if block.IsValid() && block != destination && (replace || target == ec2s.Target{}) {
		return done{}, refuse("InvalidRoute.NotFound", "There is no route to %s in %s.", destination, in.RouteTableID)
	}
	route := ec2s.Route{Destination: destination, Target: target}
	return result(submit(c, ec2s.RouteChange, &ec2s.RouteRequest{VPCID: t.VPCID, TableID: t.ID, Route: route,
		Replace: replace, Now: c.now()}))
}

// targetInput is a route with its target.
type targetInput struct {
	routeInput
	GatewayID, NatGatewayID, NetworkInterfaceID, InstanceID string
	LocalTarget                                             bool
}

func (in *targetInput) set(c *call, replace bool) (done, error) {
	err := exactlyOne("GatewayId, NatGatewayId, NetworkInterfaceId or InstanceId", in.GatewayID != "",
		in.NatGatewayID != "", in.NetworkInterfaceID+in.InstanceID != "", in.LocalTarget)
	switch {
	case err != nil:
		return done{}, err
	case in.LocalTarget || in.GatewayID == "local":
		_, destination, block, err := in.find(c)
		if err == nil && (destination != block || !replace) {
			err = invalid("Only the blocks of the VPC have the target local, and their routes always exist.")
		}
		return result(err)
	case in.NatGatewayID != "" || strings.HasPrefix(in.GatewayID, "nat-"): // AWS takes it there, too
		n, err := findNAT(c, cmp.Or(in.NatGatewayID, in.GatewayID))
		if err != nil {
			return done{}, err
		}
		return in.change(c, ec2s.Target{NATID: n.ID}, replace)
	case in.GatewayID != "":
		g, err := gateways.find(c, in.GatewayID)
		if err != nil {
			return done{}, err
		}
		return in.change(c, ec2s.Target{GatewayID: g.ID}, replace)
	}
	p, err := namedInterface(c, in.NetworkInterfaceID, in.InstanceID)
	if err != nil {
		return done{}, err
	}
	return in.change(c, ec2s.Target{PortID: p.ID}, replace)
}

type tableAssociated struct {
	ID    string `xml:"associationId,omitempty"`
	NewID string `xml:"newAssociationId,omitempty"`
	State string `xml:"associationState>state"`
}

func associateTable(c *call, in *struct {
	RouteTableID, SubnetID string `form:",required"`
}) (out tableAssociated, _ error) {
	t, err := routeTables.find(c, in.RouteTableID)
	if err != nil {
		return out, err
	}
	s, err := subnets.find(c, in.SubnetID)
	if err != nil {
		return out, err
	}
	return tableAssociated{ID: tableAssociationID(t, s.ID), State: "associated"},
		submit(c, ec2s.TableAssociate, &ec2s.AssociationRequest{VPCID: t.VPCID, SubnetID: s.ID, To: t.ID, Now: c.now()})
}

// findTableAssociation returns the request that ends an association.
func findTableAssociation(c *call, in *associationInput) (*ec2s.AssociationRequest, error) {
	for t := range projectTables(c) {
		for _, subnet := range tableUses(c, t) {
			if tableAssociationID(t, subnet) == in.AssociationID {
				return &ec2s.AssociationRequest{VPCID: t.VPCID, SubnetID: subnet, From: t.ID, Now: c.now()}, nil
			}
		}
	}
	return nil, in.notFound("InvalidAssociationID.NotFound")
}

func disassociateTable(c *call, in *associationInput) (done, error) {
	r, err := findTableAssociation(c, in)
	if err != nil || r.SubnetID == "" {
		return done{}, cmp.Or(err, invalid("cannot disassociate the main route table association %s", in.AssociationID))
	}
	return result(submit(c, ec2s.TableAssociate, r))
}

func replaceTableAssociation(c *call, in *struct {
	associationInput
	RouteTableID string `form:",required"`
}) (out tableAssociated, _ error) {
	r, err := findTableAssociation(c, &in.associationInput)
	if err != nil {
		return out, err
	}
	t, err := routeTables.find(c, in.RouteTableID)
	if err != nil || t.VPCID != r.VPCID {
		return out, cmp.Or(err, invalid("The route table and the association belong to different VPCs."))
	}
	r.To = t.ID
	return tableAssociated{NewID: tableAssociationID(t, r.SubnetID), State: "associated"},
		submit(c, ec2s.TableAssociate, r)
}

func init() {
	kinds["rtb"] = madeUp[ec2s.RouteTable]{routeTables, func(c *call, t *ec2s.RouteTable) error {
		return changeVPC(c, ec2s.VPCChangeRequest{ID: t.VPCID})
	}}
	type one struct {
		Table tableView `xml:"routeTable"`
		Token string    `xml:"clientToken,omitempty"`
	}
	type list struct {
		Tables []tableView `xml:"routeTableSet>item"`
		paged
	}
	update := network.Rule("update_router")
	create("CreateRouteTable", update, createTable,
		showCreated[createTableInput](routeTables,
			func(c *call, v *ec2s.RouteTable) one { return one{viewTable(c, v), c.token} }))
	write("DeleteRouteTable", update, deleteTable)
	read("DescribeRouteTables", network.Rule("get_router"), func(c *call, in *struct {
		listing
		RouteTableID []string
	}) (out list, err error) {
		out.Tables, out.paged, err = describe(c, routeTables, in.RouteTableID, in.listing, viewTable)
		return out, err
	}).differs("If the Network API has made the router, the default route of the main table also lets instances " +
		"without a public address out, until it is replaced. Extra routes from that API are not shown.")
	write("CreateRoute", update, func(c *call, in *targetInput) (done, error) { return in.set(c, false) }).
		differs("A route to a gateway must be a default route. A route to an interface applies to the whole " +
			"VPC, and is refused if another table has another target for its destination. One in the state " +
			"`blackhole` drops the packets of its own table's subnets.")
	write("ReplaceRoute", update, func(c *call, in *targetInput) (done, error) { return in.set(c, true) })
	write("DeleteRoute", update,
		func(c *call, in *routeInput) (done, error) { return in.change(c, ec2s.Target{}, false) })
	write("AssociateRouteTable", update, associateTable)
	write("DisassociateRouteTable", update, disassociateTable)
	write("ReplaceRouteTableAssociation", update, replaceTableAssociation)
}
