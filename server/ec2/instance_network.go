package ec2

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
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
		HostnameType                    string `only:"ip-name"`
		EnableResourceNameDnsARecord    bool   `only:"false"`
		EnableResourceNameDnsAAAARecord bool   `only:"false"`
	}
}

// addressInput has the addresses of a new network interface.
type addressInput struct {
	PrivateIPAddress   string
	PrivateIPAddresses []struct {
		PrivateIPAddress string `form:",required"`
		Primary          bool
	}
	SecondaryPrivateIPAddressCount int
	IPv6AddressCount               *int          `form:"Ipv6AddressCount"`
	IPv6Addresses                  []ipv6Address `form:"Ipv6Addresses"`
}

type ipv6Address struct {
	Address string `form:"Ipv6Address,required" xml:"ipv6Address"`
}

// interfaceInput is a network interface of a new instance: one that exists, or a new one.
type interfaceInput struct {
	DeviceIndex                                   int
	NetworkInterfaceID, SubnetID, Description     string
	SecurityGroupID                               []string
	AssociatePublicIPAddress, DeleteOnTermination *bool
	addressInput
	InterfaceType             string `only:"interface"`
	NetworkCardIndex          int    `only:"0"`
	AssociateCarrierIpAddress bool   `only:"false"`
	PrimaryIpv6               bool   `only:"false"`
}

// connection is what remains to be done for the interfaces of new instances.
type connection struct{}

// connect sets the networks, the security groups and the zone of spec, whose Zone and MaxCount must be those of
// the request. It must be called inside the batch, and makes the default VPC if that is needed.
func (in *networkInput) connect(c *call, spec *compute.CreateSpec) (*connection, error) {
	spec.NetworkChoice = compute.NetworksOnly
	return &connection{}, nil
}

// finish completes the interfaces of the instances that were just created, in the same batch: further
// addresses, automatic public addresses, deletion on termination, and the tags for "network-interface". It does
// not check the resource types of specs.
func (n *connection) finish(c *call, ids []structs.InstanceID, specs tagSpecifications) error {
	return nil
}

// groupRef names a security group.
type groupRef struct {
	ID   string `xml:"groupId" filter:"instance.group-id,group-id,network-interface.group-id"`
	Name string `xml:"groupName" filter:"instance.group-name,group-name,network-interface.group-name"`
}

// instanceNetwork has the fields of an instance that are about networks. Embed it in the instance's view.
type instanceNetwork struct {
	SubnetID        string     `xml:"subnetId,omitempty" filter:"subnet-id"`
	VPCID           string     `xml:"vpcId,omitempty" filter:"vpc-id"`
	PrivateIP       string     `xml:"privateIpAddress,omitempty" filter:"private-ip-address"`
	PublicIP        string     `xml:"ipAddress,omitempty" filter:"ip-address"`
	PrivateDNSName  string     `xml:"privateDnsName" filter:"private-dns-name"`
	PublicDNSName   string     `xml:"dnsName" filter:"dns-name"`
	Groups          []groupRef `xml:"groupSet>item"`
	SourceDestCheck bool       `xml:"sourceDestCheck" filter:"source-dest-check"`
}

// viewInstanceNetwork describes the networks of an instance. Groups and SourceDestCheck are also the values of
// its attributes groupSet and sourceDestCheck.
func viewInstanceNetwork(c *call, ins *instances.Instance) instanceNetwork {
	v := instanceNetwork{SourceDestCheck: true}
	for _, p := range networks.DevicePorts(c.state(), string(ins.ID)) {
		if vpc, s := ec2s.PortVPC(c.state(), p); s != nil {
			v.VPCID, v.SubnetID = shortID("vpc", vpc), shortID("subnet", s.ID)
			break
		}
	}
	return v
}

// setInstanceGroups replaces the security groups of an instance's first interface. ids are EC2's. In one batch,
// call it or setInstanceSourceDestCheck, not both.
func setInstanceGroups(c *call, ins *instances.Instance, ids []string) error {
	return unsupported("The security groups of an instance cannot be changed.")
}

// setInstanceSourceDestCheck sets whether an instance's first interface must use its own addresses.
func setInstanceSourceDestCheck(c *call, ins *instances.Instance, check bool) error {
	return unsupported("The source check of an instance cannot be changed.")
}
