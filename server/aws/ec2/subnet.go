package ec2

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var subnets = newKind(kind[networks.Subnet]{prefix: "subnet", resourceType: "subnet", errorName: "SubnetID",
	table: "subnets", tagRule: network.Rule("update_subnet"), ofDefaultVPC: true,
	uuid: func(s *networks.Subnet) string { return string(s.ID) },
	all:  func(c *call) iter.Seq[*networks.Subnet] { return networks.ProjectSubnets(c.state(), c.project) },
	visible: func(c *call, s *networks.Subnet) bool {
		return s.ProjectID == c.project && s.IPVersion() == 4 && ec2s.SubnetVPC(c.state(), s) != ""
	},
	rename: func(c *call, s *networks.Subnet, name string) error {
		name = resourceName(name)
		err := updateIn(c, c.Network.Subnets, s.ID, func(s *network.SubnetSpec) { s.Subnet.Name = name })
		if err != nil || !ec2s.SubnetOf(c.state(), s).Made {
			return err
		}
		return updateIn(c, c.Network.Networks, s.NetworkID, func(n *networks.Network) { n.Name = name })
	}})

type subnetView struct {
	ID         string       `xml:"subnetId" filter:"subnet-id"`
	ARN        string       `xml:"subnetArn" filter:"subnet-arn"`
	Owner      string       `xml:"ownerId" filter:"owner-id"`
	State      string       `xml:"state" filter:"state"`
	VPCID      string       `xml:"vpcId" filter:"vpc-id"`
	CIDR       string       `xml:"cidrBlock" filter:"cidr-block,cidr,cidrBlock"`
	IPv6Blocks []*blockView `xml:"ipv6CidrBlockAssociationSet>item" filter:"ipv6-cidr-block-association."`
	Free       int          `xml:"availableIpAddressCount" filter:"available-ip-address-count"`
	Zone       string       `xml:"availabilityZone" filter:"availability-zone,availabilityZone"`
	ZoneID     string       `xml:"availabilityZoneId" filter:"availability-zone-id,availabilityZoneId"`
	Default    bool         `xml:"defaultForAz" filter:"default-for-az,defaultForAz"`
	MapPublic  bool         `xml:"mapPublicIpOnLaunch" filter:"map-public-ip-on-launch"`
	AssignIPv6 bool         `xml:"assignIpv6AddressOnCreation"`
	DNS64      bool         `xml:"enableDns64" filter:"enable-dns64"`
	CustomerIP bool         `xml:"mapCustomerOwnedIpOnLaunch" filter:"map-customer-owned-ip-on-launch"`
	IPv6Native bool         `xml:"ipv6Native" filter:"ipv6-native"`
	Names      nameOptions  `xml:"privateDnsNameOptionsOnLaunch" filter:"private-dns-name-options-on-launch."`
	tagged
}

type nameOptions struct {
	Type string `xml:"hostnameType" filter:"hostname-type"`
	A    bool   `xml:"enableResourceNameDnsARecord" filter:"enable-resource-name-dns-a-record"`
	AAAA bool   `xml:"enableResourceNameDnsAAAARecord" filter:"enable-resource-name-dns-aaaa-record"`
}

// subnetZone returns the zone that a subnet is shown in. One that the Network API has made serves all zones.
func subnetZone(c *call, s *networks.Subnet) string {
	if zone := ec2s.SubnetOf(c.state(), s).Zone; zone != "" {
		return zone
	}
	return append(zoneNames(c), "")[0]
}

func viewSubnetBlock(s *networks.Subnet, status string) *blockView {
	return &blockView{ID: shortID("subnet-cidr-assoc", s.ID), IPv6: s.CIDR.String(), IPv6State: status}
}

func viewSubnet(c *call, s *networks.Subnet) subnetView {
	r, id, zone := c.state(), subnets.id(s), subnetZone(c, s)
	record, vpc := ec2s.SubnetOf(r, s), ec2s.SubnetVPC(r, s)
	v := subnetView{ID: id, ARN: c.arn("subnet", id), Owner: c.account(), State: "available",
		VPCID: shortID("vpc", vpc),
		CIDR:  s.CIDR.String(), Free: networks.FreeIPv4(r, s.ID), Zone: zone, ZoneID: zone, MapPublic: record.MapPublic,
		tagged: subnets.tagsOf(c, s)}
	v.Names.Type = "ip-name"
	v.Default = vpc == ec2s.DefaultVPC(r, c.project) &&
		slices.ContainsFunc(defaultSubnets(c, ec2s.GetVPC(r, vpc)),
			func(o *networks.Subnet) bool { return o.ID == s.ID })
	if ipv6 := ec2s.IPv6Of(r, s); ipv6 != nil {
		v.IPv6Blocks, v.AssignIPv6 = []*blockView{viewSubnetBlock(ipv6, "associated")}, record.AssignIPv6
	}
	return v
}

// addSubnet makes a network with an IPv4 subnet in a VPC.
func addSubnet(c *call, vpc structs.RouterID, cidr netip.Prefix, name string, record ec2s.Subnet) (*networks.Subnet,
	error) {
	n, err := createIn(c, c.Network.Networks, networks.Network{Resource: networks.Resource{Name: name}})
	if err != nil {
		return nil, err
	}
	record.Made = true
	return joinSubnet(c, vpc, networks.Subnet{Resource: networks.Resource{Name: name}, NetworkID: n.ID, CIDR: cidr},
		record)
}

// joinSubnet makes a subnet with AWS's addresses: the gateway is the first, and the fourth is the first for
// interfaces. DHCP and DNS take the second, because it is the first of the pools.
func joinSubnet(c *call, vpc structs.RouterID, s networks.Subnet, record ec2s.Subnet) (*networks.Subnet, error) {
	s.Gateway = s.CIDR.Addr().Next()
	services := s.Gateway.Next()
	s.Pools = []networks.AddressRange{{First: services, Last: services},
		{First: services.Next().Next(), Last: networks.HostAddresses(s.CIDR).Last}}
	made, err := createIn(c, c.Network.Subnets, network.SubnetSpec{Subnet: s})
	if err != nil {
		return nil, err
	}
	record.ID = made.ID
	if err := submit(c, ec2s.SubnetJoin, &ec2s.SubnetJoinRequest{VPCID: vpc, Subnet: record,
		Now: c.now()}); err != nil {
		return nil, err
	}
	_, err = c.Network.AddInterface(c.ctx, c.caller, vpc, made.ID, "")
	return made, err
}

// addIPv6 gives a subnet an IPv6 block. Its addresses come by DHCP, so that only chosen interfaces have one.
func addIPv6(c *call, s *networks.Subnet, text string) (*networks.Subnet, error) {
	cidr, err := parseCIDR("Ipv6CidrBlock", text, 6)
	if err != nil || cidr.Bits() != 64 {
		return nil, cmp.Or(err, refuse("InvalidSubnet.Range", "The IPv6 CIDR '%s' is invalid (want a /64).", text))
	}
	return joinSubnet(c, ec2s.SubnetVPC(c.state(), s), networks.Subnet{Resource: networks.Resource{Name: s.Name},
		NetworkID: s.NetworkID, CIDR: cidr, RAMode: networks.ModeStateful, AddressMode: networks.ModeStateful},
		ec2s.Subnet{})
}

type createSubnetInput struct {
	VpcID                                               string `form:",required"`
	CidrBlock                                           string // a request for Ipv6Native lacks it
	AvailabilityZone, AvailabilityZoneID, Ipv6CidrBlock string
	Ipv6Native                                          bool `only:"false"`
	TagSpecification                                    tagSpecifications
}

func createSubnet(c *call, in *createSubnetInput) ([]string, error) {
	if in.CidrBlock == "" {
		return nil, missing("CidrBlock")
	}
	v, err := findVPC(c, in.VpcID)
	if err != nil {
		return nil, err
	}
	cidr, err := parseCIDR("CidrBlock", in.CidrBlock, 4)
	if err != nil || cidr.Bits() < 16 || cidr.Bits() > 28 {
		return nil, cmp.Or(err, refuse("InvalidSubnet.Range", "The CIDR '%s' is invalid (want /16 to /28).", cidr))
	}
	zone, err := namedZone(in.AvailabilityZone, in.AvailabilityZoneID)
	if err != nil {
		return nil, err
	}
	zone = cmp.Or(zone, append(zoneNames(c), "")[0])
	if err := checkZone(c, zone); err != nil && zone != "" {
		return nil, err
	}
	s, err := addSubnet(c, v.ID, cidr, resourceName(in.TagSpecification.name("subnet")), ec2s.Subnet{Zone: zone})
	if err == nil && in.Ipv6CidrBlock != "" {
		_, err = addIPv6(c, s, in.Ipv6CidrBlock)
	}
	if err != nil {
		return nil, err
	}
	return subnets.created(c, s, in.TagSpecification)
}

// removeSubnet deletes a subnet of either IP version, with its interface to a VPC's router if it has one.
func removeSubnet(c *call, s *networks.Subnet) error {
	if vpc := ec2s.SubnetVPC(c.state(), s); vpc != "" {
		if _, err := c.Network.RemoveInterface(c.ctx, c.caller, vpc, s.ID, ""); err != nil {
			return err
		}
	}
	return c.Network.Subnets.Delete(c.ctx, c.caller, s.ID, nil)
}

func deleteSubnet(c *call, in *struct {
	SubnetID string `form:",required"`
}) (done, error) {
	s, err := subnets.find(c, in.SubnetID)
	if err != nil {
		return done{}, err
	}
	if !ec2s.SubnetOf(c.state(), s).Made { // the network is not EC2's
		return result(removeSubnet(c, s))
	}
	if ipv6 := ec2s.IPv6Of(c.state(), s); ipv6 != nil {
		err = removeSubnet(c, ipv6)
	}
	if err = cmp.Or(err, removeSubnet(c, s)); err != nil || len(networks.SubnetsOf(c.state(), s.NetworkID)) > 0 {
		return result(err)
	}
	return result(c.Network.Networks.Delete(c.ctx, c.caller, s.NetworkID, nil))
}

type subnetList struct {
	Subnets []subnetView `xml:"subnetSet>item"`
	paged
}

func describeSubnets(c *call, in *struct {
	listing
	SubnetID []string
}) (out subnetList, err error) {
	out.Subnets, out.paged, err = describe(c, subnets, in.SubnetID, in.listing, viewSubnet)
	return out, err
}

func modifySubnetAttribute(c *call, in *struct {
	SubnetID                                         string `form:",required"`
	MapPublicIPOnLaunch, AssignIpv6AddressOnCreation *setting[bool]
	PrivateDnsHostnameTypeOnLaunch                   string `only:"ip-name" lacks:"resource-name"`

	EnableDns64, DisableLniAtDeviceIndex, MapCustomerOwnedIpOnLaunch              alwaysOff
	EnableResourceNameDnsARecordOnLaunch, EnableResourceNameDnsAAAARecordOnLaunch alwaysOff
}) (done, error) {
	s, err := subnets.find(c, in.SubnetID)
	if err != nil {
		return done{}, err
	}
	if ipv6 := ec2s.IPv6Of(c.state(), s); ipv6 != nil && ipv6.Automatic() && in.AssignIpv6AddressOnCreation != nil &&
		!in.AssignIpv6AddressOnCreation.Value {
		return done{}, unsupported("The subnet has SLAAC, which gives every interface an IPv6 address.")
	}
	return result(submit(c, ec2s.SubnetChange, &ec2s.SubnetChangeRequest{ID: s.ID,
		MapPublic: valueOf(in.MapPublicIPOnLaunch), AssignIPv6: valueOf(in.AssignIpv6AddressOnCreation)}))
}

func associateSubnetBlock(c *call, in *struct {
	SubnetID, Ipv6CidrBlock string `form:",required"`
}) (blockAnswer, error) {
	s, err := subnets.find(c, in.SubnetID)
	if err == nil {
		s, err = addIPv6(c, s, in.Ipv6CidrBlock)
	}
	if err != nil {
		return blockAnswer{}, err
	}
	return blockAnswer{SubnetID: in.SubnetID, IPv6: viewSubnetBlock(s, "associated")}, nil
}

func disassociateSubnetBlock(c *call, in *associationInput) (blockAnswer, error) {
	for _, s := range subnets.list(c) {
		if ipv6 := ec2s.IPv6Of(c.state(), s); ipv6 != nil && viewSubnetBlock(ipv6, "").ID == in.AssociationID {
			return blockAnswer{SubnetID: subnets.id(s), IPv6: viewSubnetBlock(ipv6, "disassociated")},
				removeSubnet(c, ipv6)
		}
	}
	return blockAnswer{}, in.notFound("InvalidSubnetCidrBlockAssociationID.NotFound")
}

type subnetAnswer struct {
	Subnet subnetView `xml:"subnet"`
}

func answerSubnet(v subnetView) subnetAnswer { return subnetAnswer{v} }

func init() {
	create("CreateSubnet", network.Rule("create_network"), createSubnet,
		shownAs[createSubnetInput](subnets, viewSubnet, answerSubnet)).on(structs.KindQuota, "SubnetLimitExceeded")
	write("DeleteSubnet", network.Rule("delete_subnet"), deleteSubnet)
	read("DescribeSubnets", network.Rule("get_subnet"), describeSubnets).differs("Lists the IPv4 subnets of the " +
		"project's routers. One that the Network API has made is shown in the first zone, and serves all.")
	write("ModifySubnetAttribute", network.Rule("update_subnet"), modifySubnetAttribute)
	write("AssociateSubnetCidrBlock", network.Rule("add_router_interface"), associateSubnetBlock).
		on(structs.KindQuota, "SubnetLimitExceeded")
	write("DisassociateSubnetCidrBlock", network.Rule("delete_subnet"), disassociateSubnetBlock)
}
