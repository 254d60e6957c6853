package ec2

import (
	"cmp"
	"iter"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var elasticIPs = newKind(kind[networks.FloatingIP]{prefix: "eipalloc", resourceType: "elastic-ip",
	errorName: "AllocationID", table: "floating_ips", tagRule: network.Rule("update_floatingip"),
	uuid: func(f *networks.FloatingIP) string { return string(f.ID) },
	all:  func(c *call) iter.Seq[*networks.FloatingIP] { return networks.ProjectFloatingIPs(c.state(), c.project) },
	visible: func(c *call, f *networks.FloatingIP) bool {
		return f.ProjectID == c.project && !ec2s.Automatic(c.state(), f)
	}})

// addressAssociationID returns the id of an elastic IP's association, or "" if it has none.
func addressAssociationID(f *networks.FloatingIP) string {
	if f.PortID == "" {
		return ""
	}
	return shortID("eipassoc", ec2s.DerivedUUID(string(f.ID), string(f.PortID), f.FixedIP.String()))
}

type addressView struct {
	PublicIP       string `xml:"publicIp" filter:"public-ip"`
	ID             string `xml:"allocationId" filter:"allocation-id"`
	Domain         string `xml:"domain" filter:"domain"`
	Pool           string `xml:"publicIpv4Pool" filter:"public-ipv4-pool"`
	Border         string `xml:"networkBorderGroup" filter:"network-border-group"`
	AssociationID  string `xml:"associationId,omitempty" filter:"association-id"`
	InstanceID     string `xml:"instanceId,omitempty" filter:"instance-id"`
	InterfaceID    string `xml:"networkInterfaceId,omitempty" filter:"network-interface-id"`
	InterfaceOwner string `xml:"networkInterfaceOwnerId,omitempty" filter:"network-interface-owner-id"`
	PrivateIP      string `xml:"privateIpAddress,omitempty" filter:"private-ip-address"`
	tagged
}

func viewAddress(c *call, f *networks.FloatingIP) addressView {
	v := addressView{PublicIP: f.Address.String(), ID: elasticIPs.id(f), Domain: "vpc", Pool: "amazon",
		Border:        c.Region,
		AssociationID: addressAssociationID(f), PrivateIP: addressText(f.FixedIP), tagged: elasticIPs.tagsOf(c, f)}
	if p := networks.GetPort(c.state(), f.PortID); p != nil && p.ProjectID == c.project {
		v.InterfaceID, v.InterfaceOwner = shortID("eni", p.ID), c.account()
		v.InstanceID = instanceID(c, structs.InstanceID(p.DeviceID))
	}
	return v
}

// addressName names an elastic IP by its id, or by its address as in 2013.
type addressName struct{ AllocationID, PublicIP string }

func (in addressName) find(c *call) (*networks.FloatingIP, error) {
	if err := exactlyOne("AllocationId or PublicIp", in.AllocationID != "", in.PublicIP != ""); err != nil {
		return nil, err
	}
	if in.AllocationID != "" {
		return elasticIPs.find(c, in.AllocationID)
	}
	for _, f := range elasticIPs.list(c) {
		if f.Address.String() == in.PublicIP {
			return f, nil
		}
	}
	return nil, refuse("InvalidAddress.NotFound", "Address '%s' not found.", in.PublicIP)
}

type allocateInput struct {
	Domain                      string `only:"vpc|standard" lacks:""`
	PublicIpv4Pool              string `only:"amazon"`
	Address, NetworkBorderGroup string
	TagSpecification            tagSpecifications
}

func allocateAddress(c *call, in *allocateInput) ([]string, error) {
	var spec networks.FloatingIPSpec
	var given []string
	external, err := externalNetwork(c)
	if err = cmp.Or(checkBorderGroup(c, in.NetworkBorderGroup), err); err != nil {
		return nil, err
	}
	if spec.FloatingIP.NetworkID = external; in.Address != "" {
		if spec.FloatingIP.Address, err = parseAddress(in.Address, 4); err != nil {
			return nil, err
		}
		given = []string{"floating_ip_address"}
	}
	f, err := createIn(c, c.Network.FloatingIPs, spec, given...)
	if err != nil {
		return nil, err
	}
	return elasticIPs.created(c, f, in.TagSpecification)
}

func releaseAddress(c *call, in *struct {
	addressName
	NetworkBorderGroup string
}) (done, error) {
	f, err := in.find(c)
	if err = cmp.Or(err, checkBorderGroup(c, in.NetworkBorderGroup)); err != nil {
		return done{}, err
	}
	if f.PortID != "" {
		return done{}, refuse("InvalidIPAddress.InUse", "Address %s is in use.", f.Address)
	}
	return result(c.Network.FloatingIPs.Delete(c.ctx, c.caller, f.ID, &f.Revision))
}

// leadAddress leads an elastic IP to an address of a port, or to none.
func leadAddress(c *call, f *networks.FloatingIP, port structs.PortID, fixed netip.Addr) error {
	if ec2s.GetNAT(c.state(), f.PortID) != nil {
		return refuse("OperationNotPermitted", "The address %s belongs to the NAT gateway %s.", f.Address,
			shortID("nat", f.PortID))
	}
	return updateIn(c, c.Network.FloatingIPs, f.ID, func(s *networks.FloatingIPSpec) {
		s.FloatingIP.PortID, s.FloatingIP.FixedIP = port, fixed
	})
}

// renewPublicAddress gives a port, which may be "", the automatic address that an elastic IP had replaced.
func renewPublicAddress(c *call, port structs.PortID) error {
	return submit(c, ec2s.PublicAddressGive, &ec2s.PublicAddressRequest{PortID: port, Again: true, Now: c.now()})
}

type addressAssociated struct {
	done
	ID string `xml:"associationId"`
}

func associateAddress(c *call, in *struct {
	addressName
	InstanceID, NetworkInterfaceID, PrivateIPAddress string
	AllowReassociation                               *bool
}) (out addressAssociated, _ error) {
	f, err := in.find(c)
	if err != nil {
		return out, err
	}
	p, err := namedInterface(c, in.NetworkInterfaceID, in.InstanceID)
	if err != nil {
		return out, err
	}
	next := *f
	next.PortID, next.FixedIP = p.ID, ec2s.PrimaryAddress(p)
	if in.PrivateIPAddress != "" {
		if next.FixedIP, err = parseAddress(in.PrivateIPAddress, 4); err != nil {
			return out, err
		}
	}
	switch out = (addressAssociated{done{true}, addressAssociationID(&next)}); {
	case out.ID == addressAssociationID(f):
		return out, nil
	case f.PortID != "" && in.AllowReassociation != nil && !*in.AllowReassociation:
		return out, refuse("Resource.AlreadyAssociated", "resource %s is already associated with associate-id %s",
			elasticIPs.id(f), addressAssociationID(f))
	}
	for other := range networks.PortFloatingIPs(c.state(), p.ID) {
		switch {
		case other.FixedIP != next.FixedIP:
		case ec2s.Automatic(c.state(), other):
			err = cmp.Or(err, c.Network.FloatingIPs.Delete(c.ctx, c.caller, other.ID, nil))
		default:
			err = cmp.Or(err, leadAddress(c, other, "", netip.Addr{}))
		}
	}
	return out, cmp.Or(err, leadAddress(c, f, p.ID, next.FixedIP), renewPublicAddress(c, f.PortID))
}

func disassociateAddress(c *call, in *struct{ AssociationID, PublicIP string }) (done, error) {
	if err := exactlyOne("AssociationId or PublicIp", in.AssociationID != "", in.PublicIP != ""); err != nil {
		return done{}, err
	}
	for _, f := range elasticIPs.list(c) {
		if f.Address.String() == in.PublicIP || f.PortID != "" && addressAssociationID(f) == in.AssociationID {
			return result(cmp.Or(leadAddress(c, f, "", netip.Addr{}), renewPublicAddress(c, f.PortID)))
		}
	}
	if in.PublicIP != "" {
		return done{}, refuse("InvalidAddress.NotFound", "Address '%s' not found.", in.PublicIP)
	}
	return done{}, (&associationInput{in.AssociationID}).notFound("InvalidAssociationID.NotFound")
}

type addressList struct {
	Addresses []addressView `xml:"addressesSet>item"`
	paged
}

func describeAddresses(c *call, in *struct {
	listing
	AllocationID, PublicIP []string
}) (out addressList, err error) {
	for _, text := range in.PublicIP {
		f, err := addressName{PublicIP: text}.find(c)
		if err != nil {
			return out, err
		}
		in.AllocationID = append(in.AllocationID, elasticIPs.id(f))
	}
	out.Addresses, out.paged, err = describe(c, elasticIPs, in.AllocationID, in.listing, viewAddress)
	return out, err
}

type addressAttribute struct {
	PublicIP string `xml:"publicIp"`
	ID       string `xml:"allocationId"`
}

type addressAttributes struct {
	Addresses []addressAttribute `xml:"addressSet>item"`
	paged
}

func describeAddressAttributes(c *call, in *struct {
	listing
	AllocationID []string
	Attribute    string `only:"domain-name" lacks:""`
}) (out addressAttributes, err error) {
	in.anyPageSize = true
	out.Addresses, out.paged, err = describe(c, elasticIPs, in.AllocationID, in.listing,
		func(_ *call, f *networks.FloatingIP) addressAttribute {
			return addressAttribute{f.Address.String(), elasticIPs.id(f)}
		})
	return out, err
}

func init() {
	get, update := network.Rule("get_floatingip"), network.Rule("update_floatingip")
	create("AllocateAddress", network.Rule("create_floatingip"), allocateAddress,
		showCreated[allocateInput](elasticIPs, viewAddress)).
		on(structs.KindQuota, "AddressLimitExceeded").on(structs.KindConflict, "InsufficientAddressCapacity")
	write("ReleaseAddress", network.Rule("delete_floatingip"), releaseAddress)
	write("AssociateAddress", update, associateAddress)
	write("DisassociateAddress", update, disassociateAddress)
	read("DescribeAddresses", get, describeAddresses)
	read("DescribeAddressesAttribute", get, describeAddressAttributes).differs("Addresses have no names in DNS.")
}
