package ec2

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// portChange has the attributes of an interface that the Network service changes.
type portChange struct {
	Description     *textAttribute
	SourceDestCheck *setting[bool]
	SecurityGroupID []string
}

func (in *portChange) apply(c *call, p *networks.Port) error {
	next, given := p.Copy(), []string(nil)
	if in.Description == nil && in.SourceDestCheck == nil && len(in.SecurityGroupID) == 0 {
		if in.SecurityGroupID != nil && len(p.Groups) > 0 {
			return invalid("The list of security groups is empty (want at least one).")
		}
		return nil
	}
	if in.Description != nil {
		next.Description = in.Description.Value
	}
	if len(in.SecurityGroupID) > 0 {
		vpc, _ := ec2s.PortVPC(c.state(), p)
		var err error
		if next.Groups, err = groupsFor(c, vpc, in.SecurityGroupID, nil); err != nil {
			return err
		}
	}
	if check := valueOf(in.SourceDestCheck); check != nil && *check != checksSource(p) {
		if p.NoSecurity {
			return unsupported("The interface has no port security, which only the Network API can turn on.")
		}
		next.AddressPairs, given = slices.DeleteFunc(slices.Clone(p.AddressPairs), isWildcard),
			[]string{"allowed_address_pairs"}
		if !*check {
			next.AddressPairs = append(next.AddressPairs,
				networks.AddressPair{Prefix: everyAddress(4), NotMember: true},
				networks.AddressPair{Prefix: everyAddress(6), NotMember: true})
		}
	}
	return cmp.Or(checkDescription(next.Description),
		updatePort(c, p.ID, func(p *networks.Port) { *p = *next }, given...))
}

func hasAutomaticAddress(c *call, p *networks.Port) bool {
	return slices.ContainsFunc(slices.Collect(networks.PortFloatingIPs(c.state(), p.ID)),
		func(f *networks.FloatingIP) bool { return ec2s.Automatic(c.state(), f) })
}

func modifyInterface(c *call, in *struct {
	interfaceName
	portChange
	AssociatePublicIPAddress *bool
	EnablePrimaryIpv6        bool `only:"false"`
	Attachment               *struct {
		AttachmentID         string `form:",required"`
		DeleteOnTermination  bool   `form:",required"`
		DefaultEnaQueueCount bool   // there is no other count
	}
}) (done, error) {
	p, err := ownInterface(c, in.NetworkInterfaceID)
	if err == nil && in.AssociatePublicIPAddress != nil && *in.AssociatePublicIPAddress != hasAutomaticAddress(c, p) {
		err = unsupported("The launch decides on an automatic public address. Use an elastic IP.")
	}
	if err == nil {
		err = in.apply(c, p)
	}
	if err != nil || in.Attachment == nil {
		return result(err)
	}
	if in.Attachment.AttachmentID != attachmentID(p) {
		return done{}, refuse("InvalidAttachmentID.NotFound", "The attachment ID '%s' does not exist",
			in.Attachment.AttachmentID)
	}
	return result(changePort(c, ec2s.InterfaceRequest{ID: p.ID, OfInstance: &in.Attachment.DeleteOnTermination}))
}

func resetInterface(c *call, in *struct {
	interfaceName
	SourceDestCheck string // it is the only attribute
}) (done, error) {
	p, err := ownInterface(c, in.NetworkInterfaceID)
	if err != nil {
		return done{}, err
	}
	return result((&portChange{SourceDestCheck: &setting[bool]{true}}).apply(c, p))
}

type interfaceAttribute struct {
	ID              string               `xml:"networkInterfaceId"`
	Description     *setting[string]     `xml:"description"`
	SourceDestCheck *setting[bool]       `xml:"sourceDestCheck"`
	Groups          *[]groupRef          `xml:"groupSet>item"`
	Attachment      *interfaceAttachment `xml:"attachment"`
	Public          *bool                `xml:"associatePublicIpAddress"`
}

func describeInterfaceAttribute(c *call, in *struct {
	NetworkInterfaceID, Attribute string `form:",required"`
}) (out interfaceAttribute, _ error) {
	p, err := interfaces.find(c, in.NetworkInterfaceID)
	if err != nil {
		return out, err
	}
	v := viewInterface(c, p)
	switch out.ID = v.ID; in.Attribute {
	case "description":
		out.Description = &setting[string]{v.Description}
	case "sourceDestCheck":
		out.SourceDestCheck = &setting[bool]{v.SourceDestCheck}
	case "groupSet":
		out.Groups = &v.Groups
	case "attachment":
		out.Attachment = v.Attachment
	case "associatePublicIpAddress":
		out.Public = new(hasAutomaticAddress(c, p))
	default:
		return out, unknownAttribute(in.Attribute)
	}
	return out, nil
}

func init() {
	write("ModifyNetworkInterfaceAttribute", network.Rule("update_port"), modifyInterface)
	write("ResetNetworkInterfaceAttribute", network.Rule("update_port"), resetInterface)
	read("DescribeNetworkInterfaceAttribute", network.Rule("get_port"), describeInterfaceAttribute)
}
