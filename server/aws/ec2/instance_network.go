package ec2

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// networkInput has the parameters of RunInstances that are about networks. Embed it in the action's own.
type networkInput struct {
	SubnetID                       string
	SecurityGroupID, SecurityGroup []string
	PrivateIPAddress               string
	IPv6AddressCount               *int          `form:"Ipv6AddressCount"`
	IPv6Address                    []ipv6Address `form:"Ipv6Address"`
	EnablePrimaryIpv6              bool          `only:"false"`
	NetworkInterface               []interfaceInput
	PrivateDnsNameOptions          struct {
		HostnameType                    string `only:"ip-name" lacks:"resource-name"`
		EnableResourceNameDnsARecord    bool   `only:"false"`
		EnableResourceNameDnsAAAARecord bool   `only:"false"`
	}
}

// interfaceInput is a network interface of a new instance: one that exists, or a new one.
type interfaceInput struct {
	DeviceIndex                                   int
	NetworkInterfaceID, SubnetID, Description     string
	SecurityGroupID                               []string
	AssociatePublicIPAddress, DeleteOnTermination *bool
	addressInput
	InterfaceType             string `only:"interface" lacks:"efa|efa-only|branch|trunk"`
	NetworkCardIndex          int    `only:"0"`
	AssociateCarrierIpAddress bool   `only:"false"`
	PrimaryIpv6               bool   `only:"false"`
}

// connection is what remains to be done for the interfaces of new instances, in their order.
type connection []pendingInterface

type pendingInterface struct {
	ec2s.InterfaceRequest      // without the id
	isNew, public         bool // public asks for an automatic address
}

// interfaces returns the interfaces of both forms of a request, in their order.
func (in *networkInput) interfaces() ([]interfaceInput, error) {
	if len(in.NetworkInterface) == 0 {
		return []interfaceInput{{SubnetID: in.SubnetID, SecurityGroupID: in.SecurityGroupID, addressInput: addressInput{
			PrivateIPAddress: in.PrivateIPAddress, IPv6AddressCount: in.IPv6AddressCount,
			IPv6Addresses: in.IPv6Address}}}, nil
	}
	if in.SubnetID != "" || in.PrivateIPAddress != "" || in.IPv6AddressCount != nil ||
		len(in.SecurityGroupID)+len(in.SecurityGroup)+len(in.IPv6Address) > 0 {
		return nil, combination("With NetworkInterface, give subnets, security groups and addresses there.")
	}
	all := slices.SortedFunc(slices.Values(in.NetworkInterface), func(a, b interfaceInput) int {
		return a.DeviceIndex - b.DeviceIndex
	})
	for i, one := range all {
		if i == 0 && one.DeviceIndex != 0 || i > 0 && one.DeviceIndex == all[i-1].DeviceIndex ||
			one.DeviceIndex > maxDeviceIndex {
			return nil, invalid("Each interface needs its own DeviceIndex up to %d, and one needs 0.", maxDeviceIndex)
		}
		if len(all) > 1 && one.AssociatePublicIPAddress != nil && *one.AssociatePublicIPAddress {
			return nil, combination("AssociatePublicIpAddress cannot be used with several interfaces.")
		}
	}
	return all, nil
}

// connect sets the networks, the security groups and the zone of spec, whose Zone and MaxCount must be those of
// the request. It must be called inside the batch, and makes the default VPC if that is needed.
func (in *networkInput) connect(c *call, spec *compute.CreateSpec) (*connection, error) {
	all, err := in.interfaces()
	if err != nil {
		return nil, err
	}
	var n connection
	spec.NetworkChoice, spec.Networks = compute.NetworksListed, nil
	for _, one := range all {
		var pending pendingInterface
		if one.NetworkInterfaceID != "" {
			err = one.useExisting(c, spec)
		} else {
			pending, err = one.planNew(c, spec, in.SecurityGroup)
		}
		if err = cmp.Or(err, checkDescription(one.Description)); err != nil {
			return nil, err
		}
		pending.Description, pending.OfInstance, pending.Order = one.Description, one.DeleteOnTermination,
			&one.DeviceIndex
		pending.public = pending.public && len(all) == 1
		n = append(n, pending)
	}
	return &n, nil
}

// useZone puts the instances into the zone of a subnet, if that has one.
func useZone(c *call, spec *compute.CreateSpec, s *networks.Subnet) error {
	zone := ec2s.SubnetOf(c.state(), s).Zone
	if zone != "" && spec.Zone != "" && zone != spec.Zone {
		return invalid("The subnet %s is in the availability zone %s, not %s.", subnets.id(s), zone, spec.Zone)
	}
	spec.Zone = cmp.Or(spec.Zone, zone)
	return nil
}

func (in *interfaceInput) useExisting(c *call, spec *compute.CreateSpec) error {
	p, err := interfaces.find(c, in.NetworkInterfaceID)
	switch {
	case err != nil:
		return err
	case p.DeviceID != "":
		return refuse("InvalidNetworkInterface.InUse", "Interface: [%s] in use.", in.NetworkInterfaceID)
	case spec.MaxCount > 1 || in.SubnetID != "" || in.PrivateIPAddress != "" ||
		*cmp.Or(in.AssociatePublicIPAddress, new(false)) ||
		len(in.SecurityGroupID)+len(in.PrivateIPAddresses)+len(in.IPv6Addresses) > 0 ||
		in.SecondaryPrivateIPAddressCount != 0 || *cmp.Or(in.IPv6AddressCount, new(0)) != 0:
		return combination("An interface that exists is for one instance, and keeps its subnet, groups and addresses.")
	}
	spec.Networks = append(spec.Networks, compute.NetworkRequest{PortID: string(p.ID)})
	if _, s := ec2s.PortVPC(c.state(), p); s != nil {
		return useZone(c, spec, s)
	}
	return nil
}

func (in *interfaceInput) planNew(c *call, spec *compute.CreateSpec, groupNames []string) (p pendingInterface,
	err error) {
	var s *networks.Subnet
	if in.SubnetID == "" {
		s, err = defaultSubnet(c, spec.Zone)
	} else {
		s, err = subnets.find(c, in.SubnetID)
	}
	if err != nil {
		return p, err
	}
	ips, err := in.wishes(c, s)
	if err != nil {
		return p, err
	}
	if spec.MaxCount > 1 && slices.ContainsFunc(ips, func(ip networks.FixedIP) bool { return ip.Address.IsValid() }) {
		return p, combination("Addresses can be chosen for one instance only.")
	}
	ids, err := portGroups(c, s, in.SecurityGroupID, groupNames)
	if err != nil {
		return p, err
	}
	request := compute.NetworkRequest{NetworkID: string(s.NetworkID), Addresses: ips}
	for _, id := range ids {
		request.SecurityGroups = append(request.SecurityGroups, string(id))
	}
	spec.Networks = append(spec.Networks, request)
	p.isNew, p.public = true, *cmp.Or(in.AssociatePublicIPAddress, new(ec2s.SubnetOf(c.state(), s).MapPublic))
	if in.AssociatePublicIPAddress != nil && p.public &&
		ec2s.GatewayOf(c.state(), ec2s.SubnetVPC(c.state(), s)) == nil {
		_, err = externalNetwork(c) // with one, the address comes with the gateway
	}
	return p, cmp.Or(err, useZone(c, spec, s))
}

// finish completes the interfaces of the instances that were just created, in the same batch: automatic public
// addresses, deletion on termination, and the tags for "network-interface". It does not check the resource types
// of specs.
func (n *connection) finish(c *call, ids []structs.InstanceID, specs tagSpecifications) error {
	own := tagSpecifications{{ResourceType: interfaces.resourceType, Tag: specs.of(interfaces.resourceType)}}
	for _, id := range ids {
		for i, p := range interfacesOf(c, id) {
			pending, err := (*n)[i], error(nil)
			if pending.ID = p.ID; pending.Description != "" || pending.OfInstance != nil || *pending.Order != p.Order {
				err = changePort(c, pending.InterfaceRequest)
			}
			if err == nil && pending.isNew {
				_, err = interfaces.created(c, p, own)
			}
			if err == nil && pending.public {
				err = c.caller.Authorize(network.Rule("create_floatingip"), c.caller.Own())
				err = cmp.Or(err, submit(c, ec2s.PublicAddressGive,
					&ec2s.PublicAddressRequest{PortID: p.ID, Now: c.now()}))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// instanceNetwork has the fields of an instance that are about networks. Embed it in the instance's view.
type instanceNetwork struct {
	SubnetID        string          `xml:"subnetId,omitempty" filter:"subnet-id"`
	VPCID           string          `xml:"vpcId,omitempty" filter:"vpc-id"`
	PrivateIP       string          `xml:"privateIpAddress,omitempty" filter:"private-ip-address"`
	PublicIP        string          `xml:"ipAddress,omitempty" filter:"ip-address"`
	IPv6            string          `xml:"ipv6Address,omitempty" filter:"ipv6-address"`
	PrivateDNSName  string          `xml:"privateDnsName" filter:"private-dns-name"`
	PublicDNSName   string          `xml:"dnsName" filter:"dns-name"`
	Groups          []groupRef      `xml:"groupSet>item" filter:"instance.,"`
	SourceDestCheck bool            `xml:"sourceDestCheck" filter:"source-dest-check"`
	Interfaces      []interfaceView `xml:"networkInterfaceSet>item" filter:"network-interface."`
}

// viewInstanceNetwork describes the networks of an instance. Groups and SourceDestCheck are also the values of
// its attributes groupSet and sourceDestCheck.
func viewInstanceNetwork(c *call, ins *instances.Instance) instanceNetwork {
	var all []interfaceView
	for _, p := range interfacesOf(c, ins.ID) {
		v := viewInterface(c, p)
		if all = append(all, v); v.Attachment != nil {
			v.Attachment.InstanceID = ""
		}
	}
	if len(all) == 0 {
		return instanceNetwork{SourceDestCheck: true}
	}
	first := &all[0]
	v := instanceNetwork{SubnetID: first.SubnetID, VPCID: first.VPCID, PrivateIP: first.PrivateIP, Groups: first.Groups,
		PrivateDNSName: first.PrivateDNSName, SourceDestCheck: first.SourceDestCheck, Interfaces: all}
	if first.Association != nil {
		v.PublicIP, v.PublicDNSName = first.Association.Address, first.Association.DNSName
	}
	if len(first.IPv6) > 0 {
		v.IPv6 = first.IPv6[0].Address
	}
	return v
}
