package ec2

import (
	"cmp"
	"crypto/rand"
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

func projectRouters(c *call) iter.Seq[*networks.Router] {
	return networks.ProjectRouters(c.state(), c.project)
}

func routerUUID(v *networks.Router) string { return string(v.ID) }

func ownRouter(c *call, v *networks.Router) bool { return v.ProjectID == c.project }

var vpcs = newKind(kind[networks.Router]{prefix: "vpc", resourceType: "vpc", errorName: "VpcID", table: "routers",
	tagRule: network.Rule("update_router"), uuid: routerUUID, all: projectRouters, visible: ownRouter,
	ofDefaultVPC: true,
	rename: func(c *call, v *networks.Router, name string) error {
		return updateIn(c, c.Network.Routers, v.ID, func(s *networks.RouterSpec) { s.Router.Name = resourceName(name) })
	}})

func findVPC(c *call, id string) (*ec2s.VPC, error) {
	router, err := vpcs.find(c, id)
	if err != nil {
		return nil, err
	}
	return ec2s.GetVPC(c.state(), router.ID), nil
}

func changeVPC(c *call, r ec2s.VPCChangeRequest) error {
	r.Now = c.now()
	return submit(c, ec2s.VPCChange, &r)
}

// blockView is a block of addresses of a VPC or a subnet.
type blockView struct {
	ID        string `xml:"associationId" filter:"association-id"`
	CIDR      string `xml:"cidrBlock,omitempty" filter:"cidr-block"`
	State     string `xml:"cidrBlockState>state,omitempty" filter:"state"`
	IPv6      string `xml:"ipv6CidrBlock,omitempty" filter:"ipv6-cidr-block"`
	IPv6State string `xml:"ipv6CidrBlockState>state,omitempty" filter:"state"`
	Pool      string `xml:"ipv6Pool,omitempty" filter:"ipv6-pool"`
	Border    string `xml:"networkBorderGroup,omitempty"`
}

func viewVPCBlock(c *call, vpc structs.RouterID, block netip.Prefix, status string) *blockView {
	id := shortID("vpc-cidr-assoc", ec2s.DerivedUUID(string(vpc), block.String()))
	if block.Addr().Is4() {
		return &blockView{ID: id, CIDR: block.String(), State: status}
	}
	return &blockView{ID: id, IPv6: block.String(), IPv6State: status, Pool: "Amazon", Border: c.Region}
}

type vpcView struct {
	ID          string       `xml:"vpcId" filter:"vpc-id"`
	Owner       string       `xml:"ownerId" filter:"owner-id"`
	State       string       `xml:"state" filter:"state"`
	CIDR        string       `xml:"cidrBlock" filter:"cidr,cidr-block,cidrBlock"`
	Blocks      []*blockView `xml:"cidrBlockAssociationSet>item" filter:"cidr-block-association."`
	IPv6Blocks  []*blockView `xml:"ipv6CidrBlockAssociationSet>item" filter:"ipv6-cidr-block-association."`
	DHCPOptions string       `xml:"dhcpOptionsId" filter:"dhcp-options-id"`
	Tenancy     string       `xml:"instanceTenancy"`
	Default     bool         `xml:"isDefault" filter:"is-default,isDefault"`
	tagged
}

func viewVPC(c *call, router *networks.Router) vpcView {
	record := ec2s.GetVPC(c.state(), router.ID)
	v := vpcView{ID: vpcs.id(router), Owner: c.account(), State: "available", Tenancy: "default",
		DHCPOptions: cmp.Or(shortID("dopt", record.DHCPOptionsID), "default"),
		Default:     ec2s.DefaultVPC(c.state(), c.project) == router.ID, tagged: vpcs.tagsOf(c, router)}
	for _, block := range ec2s.BlocksOf(c.state(), record) {
		if b := viewVPCBlock(c, router.ID, block, "associated"); block.Addr().Is4() {
			v.Blocks = append(v.Blocks, b)
		} else {
			v.IPv6Blocks = append(v.IPv6Blocks, b)
		}
	}
	v.CIDR = v.Blocks[0].CIDR
	return v
}

// blocksInput has the parameters that ask for blocks of a VPC.
type blocksInput struct {
	CidrBlock, Ipv6CidrBlock        string
	AmazonProvidedIpv6CidrBlock     bool
	Ipv6CidrBlockNetworkBorderGroup string
}

// blocks returns the blocks, IPv4 first. The cloud has no pool of global prefixes, so it provides a unique local one.
func (in *blocksInput) blocks(c *call) (blocks []netip.Prefix, _ error) {
	if in.CidrBlock != "" {
		block, err := parseCIDR("CidrBlock", in.CidrBlock, 4)
		if err != nil {
			return nil, err
		}
		if block.Bits() < 16 || block.Bits() > 28 || !block.Addr().IsGlobalUnicast() {
			return nil, refuse("InvalidVpc.Range", "The CIDR '%s' is invalid (want unicast addresses, /16 to /28).",
				block)
		}
		blocks = append(blocks, block)
	}
	switch {
	case in.AmazonProvidedIpv6CidrBlock && in.Ipv6CidrBlock != "":
		return nil, combination("Give either AmazonProvidedIpv6CidrBlock or Ipv6CidrBlock.")
	case in.AmazonProvidedIpv6CidrBlock:
		local := [16]byte{0xfd}
		_, _ = rand.Read(local[1:7]) // it never fails
		blocks = append(blocks, netip.PrefixFrom(netip.AddrFrom16(local), 56))
	case in.Ipv6CidrBlock != "":
		block, err := parseCIDR("Ipv6CidrBlock", in.Ipv6CidrBlock, 6)
		if err != nil {
			return nil, err
		}
		if block.Bits() < 44 || block.Bits() > 64 || !block.Addr().IsGlobalUnicast() {
			return nil, refuse("InvalidVpc.Range", "The CIDR '%s' is invalid (want unicast addresses, /44 to /64).",
				block)
		}
		blocks = append(blocks, block)
	}
	return blocks, checkBorderGroup(c, in.Ipv6CidrBlockNetworkBorderGroup)
}

func checkBorderGroup(c *call, name string) error {
	if name != "" && name != c.Region {
		return invalid("Invalid network border group %q (want %q).", name, c.Region)
	}
	return nil
}

type createVPCInput struct {
	blocksInput
	InstanceTenancy  string `only:"default" lacks:"dedicated|host"`
	TagSpecification tagSpecifications
}

func createVPC(c *call, in *createVPCInput) ([]string, error) {
	if in.CidrBlock == "" {
		return nil, missing("CidrBlock")
	}
	blocks, err := in.blocks(c)
	if err != nil {
		return nil, err
	}
	var spec networks.RouterSpec
	spec.Router.Name = resourceName(in.TagSpecification.name("vpc"))
	router, err := createIn(c, c.Network.Routers, spec)
	if err != nil {
		return nil, err
	}
	ipv6 := len(blocks) > 1
	g, err := addGroup(c, "default-"+vpcs.id(router), "default VPC security group", ipv6)
	if err != nil {
		return nil, err
	}
	if _, err := addGrant(c, g.ID, grant{protocol: anyProtocol, group: g.ID}, "", ipv6); err != nil {
		return nil, err
	}
	if err := submit(c, ec2s.VPCCreate, &ec2s.VPCCreateRequest{Now: c.now(),
		VPC: ec2s.VPC{ID: router.ID, ProjectID: c.project, Blocks: blocks, GroupID: g.ID}}); err != nil {
		return nil, err
	}
	return vpcs.created(c, router, in.TagSpecification)
}

// deleteVPC leaves the VPC's records and its default group to the state machine.
func deleteVPC(c *call, in *struct {
	VpcID string `form:",required"`
}) (done, error) {
	v, err := findVPC(c, in.VpcID)
	if err != nil {
		return done{}, err
	}
	var has string
	switch r := c.state(); {
	case ec2s.GatewayOf(r, v.ID) != nil:
		has = "an internet gateway"
	case len(ec2s.Tables(r, v)) > 1:
		has = "route tables beside the main one"
	case slices.ContainsFunc(groups.list(c), func(g *networks.SecurityGroup) bool {
		return g.ID != v.GroupID && ec2s.GroupVPC(r, g.ID) == v.ID
	}):
		has = "security groups beside the default one"
	default:
		return result(c.Network.Routers.Delete(c.ctx, c.caller, v.ID, nil))
	}
	return done{}, refuse("DependencyViolation", "The VPC has %s.", has)
}

type vpcList struct {
	VPCs []vpcView `xml:"vpcSet>item"`
	paged
}

func describeVPCs(c *call, in *struct {
	listing
	VpcID []string
}) (out vpcList, err error) {
	out.VPCs, out.paged, err = describe(c, vpcs, in.VpcID, in.listing, viewVPC)
	return out, err
}

type vpcAttribute struct {
	ID        string         `xml:"vpcId"`
	DNS       *setting[bool] `xml:"enableDnsSupport"`
	Hostnames *setting[bool] `xml:"enableDnsHostnames"`
	Metrics   *setting[bool] `xml:"enableNetworkAddressUsageMetrics"`
}

func describeVPCAttribute(c *call, in *struct {
	VpcID, Attribute string `form:",required"`
}) (out vpcAttribute, _ error) {
	v, err := findVPC(c, in.VpcID)
	if err != nil {
		return out, err
	}
	switch out.ID = in.VpcID; in.Attribute {
	case "enableDnsSupport":
		out.DNS = &setting[bool]{true}
	case "enableDnsHostnames":
		out.Hostnames = &setting[bool]{v.DNSHostnames}
	case "enableNetworkAddressUsageMetrics":
		out.Metrics = &setting[bool]{false}
	default:
		return out, invalid("Invalid Attribute %q (want enableDnsSupport, enableDnsHostnames or "+
			"enableNetworkAddressUsageMetrics).", in.Attribute)
	}
	return out, nil
}

func modifyVPCAttribute(c *call, in *struct {
	VpcID              string `form:",required"`
	EnableDnsHostnames *setting[bool]
	EnableDnsSupport   struct {
		Value bool `only:"true"`
	}
	EnableNetworkAddressUsageMetrics alwaysOff
}) (done, error) {
	v, err := findVPC(c, in.VpcID)
	if err != nil || in.EnableDnsHostnames == nil {
		return result(err)
	}
	return result(changeVPC(c, ec2s.VPCChangeRequest{ID: v.ID, DNSHostnames: valueOf(in.EnableDnsHostnames)}))
}

// blockAnswer is the answer about one block of a VPC or a subnet.
type blockAnswer struct {
	VPCID    string     `xml:"vpcId,omitempty"`
	SubnetID string     `xml:"subnetId,omitempty"`
	IPv4     *blockView `xml:"cidrBlockAssociation"`
	IPv6     *blockView `xml:"ipv6CidrBlockAssociation"`
}

func answerVPCBlock(c *call, vpc structs.RouterID, block netip.Prefix, status string) blockAnswer {
	if block.Addr().Is4() {
		return blockAnswer{VPCID: shortID("vpc", vpc), IPv4: viewVPCBlock(c, vpc, block, status)}
	}
	return blockAnswer{VPCID: shortID("vpc", vpc), IPv6: viewVPCBlock(c, vpc, block, status)}
}

func associateVPCBlock(c *call, in *struct {
	VpcID string `form:",required"`
	blocksInput
}) (out blockAnswer, _ error) {
	v, err := findVPC(c, in.VpcID)
	if err != nil {
		return out, err
	}
	blocks, err := in.blocks(c)
	err = cmp.Or(err, exactlyOne("CidrBlock, Ipv6CidrBlock or AmazonProvidedIpv6CidrBlock", in.CidrBlock != "",
		in.Ipv6CidrBlock != "", in.AmazonProvidedIpv6CidrBlock))
	if err != nil {
		return out, err
	}
	if blocks[0].Addr().Is6() && !ec2s.HasIPv6(c.state(), v) {
		if err := extendGroupsToIPv6(c, v.ID); err != nil {
			return out, err
		}
	}
	return answerVPCBlock(c, v.ID, blocks[0], "associated"),
		changeVPC(c, ec2s.VPCChangeRequest{ID: v.ID, AddBlock: blocks[0]})
}

// associationInput names an association of any kind.
type associationInput struct {
	AssociationID string `form:",required"`
}

func (in *associationInput) notFound(code string) error {
	return refuse(code, "The association ID '%s' does not exist", in.AssociationID)
}

func disassociateVPCBlock(c *call, in *associationInput) (blockAnswer, error) {
	for router := range projectRouters(c) {
		for _, block := range ec2s.BlocksOf(c.state(), ec2s.GetVPC(c.state(), router.ID)) {
			if viewVPCBlock(c, router.ID, block, "").ID == in.AssociationID {
				return answerVPCBlock(c, router.ID, block, "disassociated"),
					changeVPC(c, ec2s.VPCChangeRequest{ID: router.ID, RemoveBlock: block})
			}
		}
	}
	return blockAnswer{}, in.notFound("InvalidVpcCidrBlockAssociationID.NotFound")
}

type vpcAnswer struct {
	VPC vpcView `xml:"vpc"`
}

func answerVPC(v vpcView) vpcAnswer { return vpcAnswer{v} }

func init() {
	get, update := network.Rule("get_router"), network.Rule("update_router")
	const local = "`AmazonProvidedIpv6CidrBlock` gives a unique local /56. `Ipv6CidrBlock` needs no pool."
	create("CreateVpc", network.Rule("create_router"), createVPC, shownAs[createVPCInput](vpcs, viewVPC, answerVPC)).
		on(structs.KindQuota, "VpcLimitExceeded").differs(local)
	write("DeleteVpc", network.Rule("delete_router"), deleteVPC)
	read("DescribeVpcs", get, describeVPCs).differs("Every router is a VPC. A list can make the " +
		"[default VPC](../aws.md#the-default-vpc).")
	read("DescribeVpcAttribute", get, describeVPCAttribute)
	write("ModifyVpcAttribute", update, modifyVPCAttribute).
		differs("With `EnableDnsHostnames`, the public DNS name of an instance is its address.")
	write("AssociateVpcCidrBlock", update, associateVPCBlock).differs(local)
	write("DisassociateVpcCidrBlock", update, disassociateVPCBlock)
}
