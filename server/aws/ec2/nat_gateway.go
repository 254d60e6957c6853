package ec2

import (
	"cmp"
	"iter"
	"net/netip"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var nats = newKind(kind[ec2s.NAT]{prefix: "nat", resourceType: "natgateway", errorName: "NatGatewayID",
	table: "ec2_nat_gateways", tagRule: network.Rule("update_port"),
	uuid:    func(n *ec2s.NAT) string { return string(n.ID) },
	all:     func(c *call) iter.Seq[*ec2s.NAT] { return ec2s.NATs(c.state(), c.project) },
	visible: func(c *call, n *ec2s.NAT) bool { return n.ProjectID == c.project },
	rename:  func(c *call, n *ec2s.NAT, name string) error { return renamePort(c, n.ID, name) }})

// findNAT is nats.find with the code of NAT gateways, which has no form in common with the others.
func findNAT(c *call, id string) (*ec2s.NAT, error) {
	n, err := nats.find(c, id)
	if strings.HasSuffix(codeOf(err), ".NotFound") {
		return nil, refuse("NatGatewayNotFound", "The Nat Gateway %s was not found", id)
	}
	return n, err
}

type natView struct {
	ID           string       `xml:"natGatewayId" filter:"nat-gateway-id"`
	State        string       `xml:"state" filter:"state"`
	SubnetID     string       `xml:"subnetId" filter:"subnet-id"`
	VPCID        string       `xml:"vpcId" filter:"vpc-id"`
	CreateTime   string       `xml:"createTime"`
	Connectivity string       `xml:"connectivityType"`
	Availability string       `xml:"availabilityMode"`
	Addresses    []natAddress `xml:"natGatewayAddressSet>item"`
	FailureCode  string       `xml:"failureCode,omitempty"`
	Failure      string       `xml:"failureMessage,omitempty"`
	tagged
}

type natAddress struct {
	AllocationID  string `xml:"allocationId"`
	AssociationID string `xml:"associationId"`
	InterfaceID   string `xml:"networkInterfaceId"`
	PrivateIP     string `xml:"privateIp"`
	PublicIP      string `xml:"publicIp"`
	Primary       bool   `xml:"isPrimary"`
	Status        string `xml:"status"`
}

func viewNAT(c *call, n *ec2s.NAT) natView {
	p := networks.GetPort(c.state(), n.ID)
	v := natView{ID: nats.id(n), State: "available", CreateTime: timestamp(p.CreatedAt), Connectivity: "public",
		Availability: "zonal", tagged: nats.tagsOf(c, n)}
	if vpc, s := ec2s.PortVPC(c.state(), p); s != nil {
		v.VPCID, v.SubnetID = shortID("vpc", vpc), subnets.id(s)
	}
	for f := range networks.PortFloatingIPs(c.state(), p.ID) {
		v.Addresses = append(v.Addresses, natAddress{elasticIPs.id(f), addressAssociationID(f), shortID("eni", p.ID),
			f.FixedIP.String(), f.Address.String(), len(v.Addresses) == 0, "succeeded"})
	}
	if len(v.Addresses) == 0 {
		v.State, v.FailureCode = "failed", "InvalidAllocationID.NotFound"
		v.Failure = "The Network API has removed the elastic IP of the gateway."
	}
	return v
}

type createNATInput struct {
	SubnetID, AllocationID string // the types that are not supported lack them
	PrivateIPAddress       string
	ConnectivityType       string `only:"public" lacks:"private"`
	AvailabilityMode       string `only:"zonal" lacks:"regional"`
	TagSpecification       tagSpecifications
}

func createNAT(c *call, in *createNATInput) ([]string, error) {
	if in.SubnetID == "" || in.AllocationID == "" {
		return nil, missing("SubnetId and AllocationId")
	}
	s, err := subnets.find(c, in.SubnetID)
	if err != nil {
		return nil, err
	}
	f, err := elasticIPs.find(c, in.AllocationID)
	if err != nil || f.PortID != "" {
		return nil, cmp.Or(err, refuse("Resource.AlreadyAssociated", "Elastic IP address [%s] is already associated",
			in.AllocationID))
	}
	ips, err := (&addressInput{PrivateIPAddress: in.PrivateIPAddress, IPv6AddressCount: new(0)}).wishes(c, s)
	if err != nil {
		return nil, err
	}
	p, err := addPort(c, s, networks.Port{FixedIPs: ips, DeviceOwner: ec2s.OwnerNAT, DeviceID: ec2s.OwnerNAT,
		Resource: networks.Resource{Name: resourceName(in.TagSpecification.name("natgateway")),
			Description: "NAT gateway"}})
	if err != nil {
		return nil, err
	}
	n := &ec2s.NAT{ID: p.ID, ProjectID: c.project}
	// Without an address, the floating IP leads to the one that the commit chooses.
	if err := cmp.Or(leadAddress(c, f, p.ID, netip.Addr{}), submit(c, ec2s.NATCreate, n)); err != nil {
		return nil, err
	}
	return nats.created(c, n, in.TagSpecification)
}

type natID struct {
	NatGatewayID string `xml:"natGatewayId" form:",required"`
}

func deleteNAT(c *call, in *natID) (natID, error) {
	n, err := findNAT(c, in.NatGatewayID)
	if err != nil {
		return natID{}, err
	}
	return *in, c.Network.Ports.Delete(c.ctx, c.caller, n.ID, nil)
}

func init() {
	type one struct {
		NAT   natView `xml:"natGateway"`
		Token string  `xml:"clientToken,omitempty"`
	}
	type list struct {
		NATs []natView `xml:"natGatewaySet>item"`
		paged
	}
	create("CreateNatGateway", network.Rule("create_port"), createNAT,
		showCreated[createNATInput](nats,
			func(c *call, v *ec2s.NAT) one { return one{viewNAT(c, v), c.token} })).
		on(structs.KindQuota, "NatGatewayLimitExceeded").on(structs.KindConflict, "InsufficientFreeAddressesInSubnet").
		differs("It has one address, and is available at once.")
	write("DeleteNatGateway", network.Rule("delete_port"), deleteNAT).differs("It is gone at once.")
	read("DescribeNatGateways", network.Rule("get_port"), func(c *call, in *struct {
		listing
		NatGatewayID []string
	}) (out list, err error) {
		for _, id := range in.NatGatewayID {
			if _, err := findNAT(c, id); err != nil {
				return out, err
			}
		}
		out.NATs, out.paged, err = describe(c, nats, in.NatGatewayID, in.listing, viewNAT)
		return out, err
	})
}
