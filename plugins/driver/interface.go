package driver

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/netip"
)

// InterfaceKind names a way to connect a guest to a network.
type InterfaceKind string

const (
	InterfaceTap        InterfaceKind = "tap"
	InterfaceVhostUser  InterfaceKind = "vhost-user"
	InterfaceHostDevice InterfaceKind = "host-device"
	InterfaceMacvtap    InterfaceKind = "macvtap"
	InterfaceSwitchPort InterfaceKind = "switch-port"
)

// Interface is one network interface of a guest. Exactly one of Tap, VhostUser, HostDevice, Macvtap
// and SwitchPort is set. The SDK refuses any other interface before the driver sees it.
//
// The agent makes the host's side before the call: it creates the tap, joins it to its bridge, and
// loads its filters; after the guest has let go, it removes them. The driver only connects the
// guest to what is named here. SwitchPort is the exception: there the driver makes the port, as
// part of the guest.
//
// MAC is the address of the network port. The driver uses it as it is and never makes one up.
type Interface struct {
	ID    string // of the network port
	MAC   string
	Model string // virtio, e1000, ...; "" leaves it to the image's hw_vif_model and the driver
	MTU   int    // 0 leaves it to the hypervisor

	Tap        *TapInterface
	VhostUser  *VhostUserInterface
	HostDevice *HostDeviceInterface
	Macvtap    *MacvtapInterface
	SwitchPort *SwitchPortInterface
}

// TapInterface is a tap device that the agent made.
type TapInterface struct {
	Device string // name on the host
	Queues int    // 0 is 1
}

// VhostUserInterface is a unix socket that a switch in user space shares with the hypervisor.
type VhostUserInterface struct {
	Socket string // path
	Server bool   // the hypervisor listens on Socket; otherwise it connects
	Queues int    // 0 is 1
}

// HostDeviceInterface hands a network function of the host to the guest, in most cases an SR-IOV
// virtual function.
type HostDeviceInterface struct {
	Address string // on the PCI bus, such as 0000:03:10.1
	VLAN    int    // that the function tags the guest's frames with; 0 is none
}

// MacvtapInterface connects the guest to a network device of the host without a bridge. The
// hypervisor makes the macvtap device.
type MacvtapInterface struct {
	Device string // of the host, such as eth1
	Mode   string // bridge, vepa, private or passthrough
}

// SwitchPortInterface is a port on a virtual switch of the hypervisor. The driver makes the port
// and returns its id as AttachedDevice.Name, so that the network service can find it.
type SwitchPortInterface struct {
	Switch string // name or id
	VLAN   int    // 0 is untagged
	// Down and Filter are sent only to a driver that is an InterfaceUpdater.
	Down   bool        // the port passes no frame
	Filter *PortFilter // nil: the port passes every frame, with any source address
}

// PortFilter is the port security of a switch port. The guest may send only from the interface's MAC
// and from Addresses, and may act neither as a DHCP server nor as an IPv6 router. ARP and neighbour
// discovery pass. Other packets need a rule, or must answer a packet that a stateful rule has passed.
// A driver that cannot express a rule lets less pass, never more.
type PortFilter struct {
	Addresses []netip.Prefix
	MACs      []string // from which the guest may send too
	Rules     []FilterRule
}

// FilterRule lets packets pass a switch port.
type FilterRule struct {
	Ingress   bool         // to the guest
	Remote    netip.Prefix // the other end; 0.0.0.0/0 or ::/0 for any of that family
	Protocol  int          // IP protocol number; 0 is any
	Stateless bool
	// PortMin and PortMax bound the destination port; 0 and 0 is any.
	PortMin, PortMax int
	// ICMPType and ICMPCode narrow a rule for ICMP; nil is any.
	ICMPType, ICMPCode *int
}

// InterfaceUpdater is a Driver that filters its switch ports itself. It names UpdateInterface in
// Capabilities.Methods.
type InterfaceUpdater interface {
	// UpdateInterface gives an attached switch port the Down and Filter of the request, whether or not the
	// guest runs. The port passes at no moment what neither the old nor the new filter passes. The call
	// belongs to no operation, and changes nothing if the port has these settings. A guest or an interface
	// that is missing is ErrNotFound. Of the rest of req.Interface only the ID counts, and may be set.
	UpdateInterface(ctx context.Context, req *InterfaceRequest) error
}

// LinkResetter is a Driver that can make a guest lose the links of its interfaces. It names ResetLinks in
// Capabilities.Methods.
type LinkResetter interface {
	// ResetLinks takes the links of all interfaces down for a few seconds and then up, so that the guest asks
	// DHCP again. It brings them up also if ctx ends. The call belongs to no operation, and changes nothing for a
	// guest that is off. A missing guest is ErrNotFound.
	ResetLinks(ctx context.Context, instanceID string) error
}

// AttachedDevice is how a guest sees one of its volumes or interfaces. The Compute API shows it to
// users, and the guest reads it in its metadata.
type AttachedDevice struct {
	ID      string // of the volume or the network port
	Name    string // of a volume in the guest, such as vdb; of an interface on the host, such as its tap
	Bus     string // of Address: pci, scsi, usb, ide, vmbus; "" when not known
	Address string // such as 0000:00:05.0 on pci and 0:0:0:1 on scsi; "" when not known
}

// Kind returns the kind of a valid interface, and "" when none or several are set.
func (i *Interface) Kind() InterfaceKind {
	return only([]kindOf[InterfaceKind]{
		{InterfaceTap, i.Tap != nil}, {InterfaceVhostUser, i.VhostUser != nil},
		{InterfaceHostDevice, i.HostDevice != nil},
		{InterfaceMacvtap, i.Macvtap != nil}, {InterfaceSwitchPort, i.SwitchPort != nil},
	})
}

// Validate returns an ErrInvalid that names the field that is wrong.
func (i *Interface) Validate() error {
	what := "interface " + i.ID
	if err := checkDeviceID("interface", i.ID); err != nil {
		return err
	}
	if !isMAC(i.MAC) {
		return wrong(what, "MAC", i.MAC, "an address such as fa:16:3e:00:00:01")
	}
	if i.MTU < 0 {
		return wrong(what, "MTU", i.MTU, "0 or more")
	}
	switch i.Kind() {
	case InterfaceTap:
		if i.Tap.Device == "" || i.Tap.Queues < 0 {
			return Errorf(KindInvalid, "%s: Tap needs a Device, and Queues of 0 or more", what)
		}
	case InterfaceVhostUser:
		return needPath(what, "VhostUser.Socket", i.VhostUser.Socket)
	case InterfaceHostDevice:
		if !isPCIAddress(i.HostDevice.Address) {
			return wrong(what, "HostDevice.Address", i.HostDevice.Address, "a PCI address such as 0000:03:10.1")
		}
		return needVLAN(what, "HostDevice.VLAN", i.HostDevice.VLAN)
	case InterfaceMacvtap:
		switch i.Macvtap.Mode {
		case "bridge", "vepa", "private", "passthrough":
		default:
			return wrong(what, "Macvtap.Mode", i.Macvtap.Mode, "bridge, vepa, private or passthrough")
		}
		if i.Macvtap.Device == "" {
			return wrong(what, "Macvtap.Device", "", "a network device of the host")
		}
	case InterfaceSwitchPort:
		if i.SwitchPort.Switch == "" {
			return wrong(what, "SwitchPort.Switch", "", "the name or id of a virtual switch")
		}
		if err := i.SwitchPort.Filter.validate(what); err != nil {
			return err
		}
		return needVLAN(what, "SwitchPort.VLAN", i.SwitchPort.VLAN)
	default:
		return Errorf(KindInvalid, "%s: exactly one of Tap, VhostUser, HostDevice, Macvtap and SwitchPort must be set",
			what)
	}
	return nil
}

func isMAC(s string) bool {
	mac, err := net.ParseMAC(s)
	return err == nil && len(mac) == 6
}

// validate accepts a nil filter.
func (f *PortFilter) validate(what string) error {
	if f == nil {
		return nil
	}
	for _, address := range f.Addresses {
		if !address.IsValid() {
			return wrong(what, "Filter.Addresses", address, "prefixes such as 192.0.2.7/32")
		}
	}
	for _, mac := range f.MACs {
		if !isMAC(mac) {
			return wrong(what, "Filter.MACs", mac, "addresses such as fa:16:3e:00:00:01")
		}
	}
	isByte := func(n int) bool { return n >= 0 && n <= math.MaxUint8 }
	for i, r := range f.Rules {
		field := func(name string) string { return fmt.Sprintf("Filter.Rules[%d].%s", i, name) }
		switch {
		case !r.Remote.IsValid():
			return wrong(what, field("Remote"), r.Remote, "a prefix such as 0.0.0.0/0")
		case !isByte(r.Protocol):
			return wrong(what, field("Protocol"), r.Protocol, "0 to 255")
		case r.PortMin < 0 || r.PortMin > r.PortMax:
			return wrong(what, field("PortMin"), r.PortMin, "0 to PortMax")
		case r.PortMax > math.MaxUint16:
			return wrong(what, field("PortMax"), r.PortMax, "at most 65535")
		case !isByte(value(r.ICMPType)):
			return wrong(what, field("ICMPType"), *r.ICMPType, "0 to 255")
		case !isByte(value(r.ICMPCode)):
			return wrong(what, field("ICMPCode"), *r.ICMPCode, "0 to 255")
		}
	}
	return nil
}

// InterfaceRequest plugs, unplugs or updates one interface.
type InterfaceRequest struct {
	InstanceRef
	Interface Interface
}
