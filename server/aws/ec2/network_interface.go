package ec2

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var interfaces = newKind(kind[networks.Port]{prefix: "eni", resourceType: "network-interface",
	errorName: "NetworkInterfaceID", table: "ports", tagRule: network.Rule("update_port"),
	uuid: func(p *networks.Port) string { return string(p.ID) },
	all:  func(c *call) iter.Seq[*networks.Port] { return networks.ProjectPorts(c.state(), c.project) },
	visible: func(c *call, p *networks.Port) bool {
		return p.ProjectID == c.project && !p.Deleted && !p.Managed()
	},
	rename: func(c *call, p *networks.Port, name string) error { return renamePort(c, p.ID, name) }})

func updatePort(c *call, id structs.PortID, apply func(*networks.Port), given ...string) error {
	return updateIn(c, c.Network.Ports, id, func(s *networks.PortSpec) { apply(&s.Port) }, given...)
}

func renamePort(c *call, id structs.PortID, name string) error {
	return updatePort(c, id, func(p *networks.Port) { p.Name = resourceName(name) })
}

func changePort(c *call, r ec2s.InterfaceRequest) error {
	r.Now = c.now()
	return submit(c, ec2s.InterfaceChange, &r)
}

// ownInterface returns an interface that users may change, which that of a NAT gateway is not.
func ownInterface(c *call, id string) (*networks.Port, error) {
	p, err := interfaces.find(c, id)
	if err == nil && ec2s.GetNAT(c.state(), p.ID) != nil {
		return nil, refuse("OperationNotPermitted", "The interface %s belongs to a NAT gateway.", id)
	}
	return p, err
}

// interfacesOf returns the interfaces of an instance in their order.
func interfacesOf(c *call, id structs.InstanceID) []*networks.Port {
	return slices.DeleteFunc(networks.DevicePorts(c.state(), string(id)),
		func(p *networks.Port) bool { return !interfaces.visible(c, p) })
}

// namedInterface returns an interface by its id, or else the only one of an instance.
func namedInterface(c *call, id, instance string) (*networks.Port, error) {
	switch {
	case id == "" && instance == "":
		return nil, missing("NetworkInterfaceId or InstanceId")
	case id != "":
		p, err := ownInterface(c, id)
		if err == nil && instance != "" && instance != instanceID(c, structs.InstanceID(p.DeviceID)) {
			return nil, combination("The interface %s is not attached to %s.", id, instance)
		}
		return p, err
	}
	ins, err := liveInstance(c, instance)
	if err != nil {
		return nil, err
	}
	ports := interfacesOf(c, ins.ID)
	if len(ports) != 1 {
		return nil, refuse("InvalidInstanceID", "The instance %s has %d interfaces: give the id of one.", instance,
			len(ports))
	}
	return ports[0], nil
}

// groupRef names a security group.
type groupRef struct {
	ID   string `xml:"groupId" filter:"group-id"`
	Name string `xml:"groupName" filter:"group-name"`
}

type interfaceView struct {
	ID               string               `xml:"networkInterfaceId" filter:"network-interface-id"`
	SubnetID         string               `xml:"subnetId,omitempty" filter:"subnet-id"`
	VPCID            string               `xml:"vpcId,omitempty" filter:"vpc-id"`
	Zone             string               `xml:"availabilityZone,omitempty" filter:"availability-zone"`
	ZoneID           string               `xml:"availabilityZoneId,omitempty" filter:"availability-zone-id"`
	Description      string               `xml:"description" filter:"description"`
	Owner            string               `xml:"ownerId" filter:"owner-id"`
	RequesterID      string               `xml:"requesterId,omitempty" filter:"requester-id"`
	RequesterManaged bool                 `xml:"requesterManaged" filter:"requester-managed"`
	Type             string               `xml:"interfaceType" filter:"interface-type"`
	Status           string               `xml:"status" filter:"status"`
	MAC              string               `xml:"macAddress" filter:"mac-address"`
	PrivateIP        string               `xml:"privateIpAddress,omitempty"`
	PrivateDNSName   string               `xml:"privateDnsName,omitempty" filter:"private-dns-name"`
	SourceDestCheck  bool                 `xml:"sourceDestCheck" filter:"source-dest-check"`
	Groups           []groupRef           `xml:"groupSet>item"`
	Attachment       *interfaceAttachment `xml:"attachment" filter:"attachment."`
	Association      *publicView          `xml:"association" filter:"-"`
	Addresses        []privateView        `xml:"privateIpAddressesSet>item"`
	IPv6             []ipv6Address        `xml:"ipv6AddressesSet>item"`
	tagged
}

type interfaceAttachment struct {
	ID                  string `xml:"attachmentId" filter:"attachment-id"`
	InstanceID          string `xml:"instanceId,omitempty"` // as in AWS, not in the view of the instance
	InstanceFilter      string `xml:"-" filter:"instance-id"`
	Owner               string `xml:"instanceOwnerId" filter:"instance-owner-id"`
	Index               int    `xml:"deviceIndex" filter:"device-index"`
	Card                int    `xml:"networkCardIndex" filter:"network-card-index"`
	Status              string `xml:"status" filter:"status"`
	Time                string `xml:"attachTime" filter:"attach-time"`
	DeleteOnTermination bool   `xml:"deleteOnTermination" filter:"delete-on-termination"`
}

type privateView struct {
	Address     string      `xml:"privateIpAddress" filter:"private-ip-address,addresses.private-ip-address"`
	Primary     bool        `xml:"primary" filter:"addresses.primary"`
	Association *publicView `xml:"association" filter:"addresses.,"`
	DNSName     string      `xml:"privateDnsName,omitempty" filter:"addresses.private-dns-name"`
}

type publicView struct {
	Address       string `xml:"publicIp" filter:"association.public-ip"`
	DNSName       string `xml:"publicDnsName" filter:"association.public-dns-name,public-dns-name"`
	Owner         string `xml:"ipOwnerId" filter:"association.ip-owner-id,addresses.association.owner-id"`
	AllocationID  string `xml:"allocationId,omitempty" filter:"association.allocation-id"`
	AssociationID string `xml:"associationId,omitempty" filter:"association.association-id"`
}

func attachmentID(p *networks.Port) string {
	return shortID("eni-attach", ec2s.DerivedUUID(string(p.ID), p.DeviceID))
}

// checksSource reports whether a port can send only from its own addresses, and some chosen ones.
func checksSource(p *networks.Port) bool {
	return !p.NoSecurity && !slices.ContainsFunc(p.AddressPairs, isWildcard)
}

func isWildcard(pair networks.AddressPair) bool { return pair.Prefix.Bits() == 0 }

func viewInterface(c *call, p *networks.Port) interfaceView {
	r := c.state()
	v := interfaceView{ID: interfaces.id(p), Description: p.Description, Owner: c.account(), Type: "interface",
		Status: "available", MAC: p.MAC, SourceDestCheck: checksSource(p), tagged: interfaces.tagsOf(c, p)}
	vpc, s := ec2s.PortVPC(r, p)
	if s != nil {
		v.VPCID, v.SubnetID = shortID("vpc", vpc), subnets.id(s)
	}
	if p.DeviceID != "" {
		v.Status = "in-use"
	}
	if ec2s.GetNAT(r, p.ID) != nil {
		v.Type, v.RequesterManaged = "nat_gateway", true
	}
	if ins := ec2s.InstanceOf(r, p); ins != nil {
		v.PrivateDNSName, v.Zone = p.Hostname+"."+guestdata.DefaultDomain, ins.Zone
		v.Attachment = &interfaceAttachment{ID: attachmentID(p), InstanceID: vms.id(ins), Owner: v.Owner,
			Index: p.Order, Status: "attached", Time: timestamp(max(p.CreatedAt, ins.CreatedAt)),
			DeleteOnTermination: p.OfInstance}
		v.Attachment.InstanceFilter = v.Attachment.InstanceID
		if op := instances.GetOperation(r, ins.OperationID); op != nil && op.Args.PortID == p.ID {
			if v.Attachment.Status = "detaching"; op.Kind == instances.OpAttachInterface {
				v.Attachment.Status = "attaching"
			}
		}
	}
	if s != nil && v.Zone == "" { // not for each instance of a list: it may read all hosts
		v.Zone = subnetZone(c, s)
	}
	v.ZoneID = v.Zone
	for _, id := range p.Groups {
		v.Groups = append(v.Groups, groupRef{shortID("sg", id), ec2s.GroupName(r, networks.GetSecurityGroup(r, id))})
	}
	for _, ip := range p.FixedIPs {
		if ip.Address.Is6() {
			v.IPv6 = append(v.IPv6, ipv6Address{Address: ip.Address.String()})
			continue
		}
		v.Addresses = append(v.Addresses, privateView{ip.Address.String(), len(v.Addresses) == 0,
			viewPublic(c, p, ip.Address), v.PrivateDNSName})
	}
	if len(v.Addresses) > 0 {
		v.PrivateIP, v.Association = v.Addresses[0].Address, v.Addresses[0].Association
	}
	return v
}

// viewPublic returns the public address of one of a port's, or nil.
func viewPublic(c *call, p *networks.Port, fixed netip.Addr) *publicView {
	for f := range networks.PortFloatingIPs(c.state(), p.ID) {
		if f.FixedIP != fixed {
			continue
		}
		v := &publicView{Address: f.Address.String(), Owner: "amazon"}
		if ec2s.GetVPC(c.state(), f.RouterID).DNSHostnames {
			v.DNSName = v.Address // there are no public names, and clients connect to this one
		}
		if elasticIPs.visible(c, f) {
			v.Owner, v.AllocationID, v.AssociationID = c.account(), elasticIPs.id(f), addressAssociationID(f)
		}
		return v
	}
	return nil
}

// addPort makes a port in a subnet.
func addPort(c *call, s *networks.Subnet, p networks.Port) (*networks.Port, error) {
	p.NetworkID = s.NetworkID
	return createIn(c, c.Network.Ports, networks.PortSpec{Port: p}, fixedIPRules(p.FixedIPs)...)
}

type createInterfaceInput struct {
	SubnetID        string `form:",required"`
	Description     string
	SecurityGroupID []string
	addressInput
	InterfaceType     string `only:"interface" lacks:"efa|efa-only|branch|trunk"`
	EnablePrimaryIpv6 bool   `only:"false"`
	TagSpecification  tagSpecifications
}

func createInterface(c *call, in *createInterfaceInput) ([]string, error) {
	s, err := subnets.find(c, in.SubnetID)
	if err = cmp.Or(err, checkDescription(in.Description)); err != nil {
		return nil, err
	}
	p := networks.Port{Resource: networks.Resource{Description: in.Description,
		Name: resourceName(in.TagSpecification.name("network-interface"))}}
	if p.FixedIPs, err = in.wishes(c, s); err != nil {
		return nil, err
	}
	if p.Groups, err = portGroups(c, s, in.SecurityGroupID, nil); err != nil {
		return nil, err
	}
	made, err := addPort(c, s, p)
	if err != nil {
		return nil, err
	}
	return interfaces.created(c, made, in.TagSpecification)
}

// portGroups returns the groups of a new port. On a network without port security it has none by default.
func portGroups(c *call, s *networks.Subnet, ids, names []string) ([]structs.SecurityGroupID, error) {
	if len(ids)+len(names) == 0 && networks.GetNetwork(c.state(), s.NetworkID).NoSecurity {
		return nil, nil
	}
	return groupsFor(c, ec2s.SubnetVPC(c.state(), s), ids, names)
}

type interfaceName struct {
	NetworkInterfaceID string `form:",required"`
}

func deleteInterface(c *call, in *interfaceName) (done, error) {
	p, err := interfaces.find(c, in.NetworkInterfaceID)
	if err != nil || p.DeviceID != "" {
		return done{}, cmp.Or(err, refuse("InvalidNetworkInterface.InUse", "Interface: [%s] in use.",
			in.NetworkInterfaceID))
	}
	return result(c.Network.Ports.Delete(c.ctx, c.caller, p.ID, &p.Revision))
}

type interfaceAttached struct {
	ID   string `xml:"attachmentId"`
	Card int    `xml:"networkCardIndex"`
}

func attachInterface(c *call, in *struct {
	NetworkInterfaceID, InstanceID string `form:",required"`
	DeviceIndex                    int    `form:",required"`
	NetworkCardIndex               int    `only:"0"`
}) (out interfaceAttached, _ error) {
	p, err := interfaces.find(c, in.NetworkInterfaceID)
	if err != nil || p.DeviceID != "" {
		return out, cmp.Or(err, refuse("InvalidNetworkInterface.InUse", "Interface: [%s] in use.",
			in.NetworkInterfaceID))
	}
	ins, err := liveInstance(c, in.InstanceID)
	if err != nil {
		return out, err
	}
	if in.DeviceIndex < 0 || in.DeviceIndex > maxDeviceIndex ||
		slices.ContainsFunc(interfacesOf(c, ins.ID), func(o *networks.Port) bool { return o.Order == in.DeviceIndex }) {
		return out, invalid("Invalid DeviceIndex %d (want one from 0 to %d that the instance does not have).",
			in.DeviceIndex, maxDeviceIndex)
	}
	if _, err := c.Compute.AttachInterface(c.ctx, c.caller, ins.ID,
		compute.InterfaceSpec{PortID: string(p.ID)}); err != nil {
		return out, err
	}
	return interfaceAttached{ID: attachmentID(networks.GetPort(c.state(), p.ID))},
		changePort(c, ec2s.InterfaceRequest{ID: p.ID, Order: &in.DeviceIndex})
}

// maxDeviceIndex is the highest position of an interface.
const maxDeviceIndex = 63

func detachInterface(c *call, in *struct {
	AttachmentID string `form:",required"`
	Force        bool   // the guest is always asked
}) (done, error) {
	for _, p := range interfaces.list(c) {
		if attachmentID(p) != in.AttachmentID || ec2s.InstanceOf(c.state(), p) == nil {
			continue
		}
		if p.Order == 0 {
			return done{}, refuse("OperationNotPermitted",
				"The network interface at device index 0 cannot be detached.")
		}
		// Compute would delete a port that goes with its instance.
		return result(cmp.Or(changePort(c, ec2s.InterfaceRequest{ID: p.ID, OfInstance: new(false)}),
			c.Compute.DetachInterface(c.ctx, c.caller, structs.InstanceID(p.DeviceID), string(p.ID))))
	}
	return done{}, refuse("InvalidAttachmentID.NotFound", "The attachment ID '%s' does not exist", in.AttachmentID)
}

func init() {
	type one struct {
		Interface interfaceView `xml:"networkInterface"`
		Token     string        `xml:"clientToken,omitempty"`
	}
	type list struct {
		Interfaces []interfaceView `xml:"networkInterfaceSet>item"`
		paged
	}
	create("CreateNetworkInterface", network.Rule("create_port"), createInterface,
		showCreated[createInterfaceInput](interfaces,
			func(c *call, v *networks.Port) one { return one{viewInterface(c, v), c.token} })).
		on(structs.KindQuota, "NetworkInterfaceLimitExceeded").
		on(structs.KindConflict, "InsufficientFreeAddressesInSubnet")
	write("DeleteNetworkInterface", network.Rule("delete_port"), deleteInterface)
	write("AttachNetworkInterface", compute.RuleAttachInterface, attachInterface).
		on(structs.KindConflict, "IncorrectInstanceState").differs("The interface may be in any zone and VPC.")
	write("DetachNetworkInterface", compute.RuleDetachInterface, detachInterface).
		on(structs.KindConflict, "IncorrectInstanceState")
	read("DescribeNetworkInterfaces", network.Rule("get_port"), func(c *call, in *struct {
		listing
		NetworkInterfaceID []string
	}) (out list, err error) {
		out.Interfaces, out.paged, err = describe(c, interfaces, in.NetworkInterfaceID, in.listing, viewInterface)
		return out, err
	})
}
