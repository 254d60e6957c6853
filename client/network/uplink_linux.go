package network

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// vxlanPort is the registered port. The hosts of a cluster must agree on it.
const vxlanPort = 4789

// makeUplink makes the port of the bridge that leads to other hosts.
func (d *dataplane) makeUplink(s *segment) error {
	u, alias := &s.uplink, "uplink of network "+string(s.network.ID)
	flags := portFlags{flood: u.flood, suppress: s.suppress()}
	if old := d.devices[u.device]; old != nil && !u.like(old, d.devices[u.physical]) {
		if err := d.removeDevice(old); err != nil {
			return err
		}
	}
	attrs := netlink.LinkAttrs{Name: u.device, MTU: s.mtu}
	var l netlink.Link
	switch u.kind {
	case networks.TypeVXLAN:
		l = &netlink.Vxlan{LinkAttrs: attrs, VxlanId: u.id, SrcAddr: u.tunnel.AsSlice(), Port: vxlanPort}
	case networks.TypeVLAN, networks.TypeFlat:
		physical := d.devices[u.physical]
		if physical == nil {
			return fmt.Errorf("bridge %q of physical network %q does not exist", u.physical, s.network.PhysicalNetwork)
		}
		flags.learning = true
		if u.kind == networks.TypeVLAN {
			attrs.ParentIndex = physical.Attrs().Index
			l = &netlink.Vlan{LinkAttrs: attrs, VlanId: u.id, VlanProtocol: netlink.VLAN_PROTOCOL_8021Q}
			break
		}
		if err := d.makePatch(s, physical); err != nil {
			return err
		}
	}
	if d.devices[u.device] == nil {
		if err := d.add(l, alias); err != nil {
			return err
		}
	}
	made := d.devices[u.device]
	return errors.Join(d.setMTU(made, s.mtu), d.join(made, s.bridge, flags), d.host.LinkSetUp(made))
}

// like reports whether a device is the uplink, and not one with other settings.
func (u *uplink) like(l, physical netlink.Link) bool {
	switch l := l.(type) {
	case *netlink.Vxlan:
		return u.kind == networks.TypeVXLAN && l.VxlanId == u.id && l.Port == vxlanPort &&
			l.SrcAddr.Equal(net.IP(u.tunnel.AsSlice()))
	case *netlink.Vlan:
		return u.kind == networks.TypeVLAN && l.VlanId == u.id && physical != nil &&
			l.ParentIndex == physical.Attrs().Index
	case *netlink.Veth:
		return u.kind == networks.TypeFlat
	}
	return false
}

// highestMAC is the highest unicast MAC address.
const highestMAC = "fe:ff:ff:ff:ff:ff"

// makePatch connects the bridge of a flat network to the host's bridge of the physical network. A
// bridge takes the lowest MAC address and the lowest MTU of its ports, so the new port gets values
// that leave the host's bridge as it is.
func (d *dataplane) makePatch(s *segment, physical netlink.Link) error {
	far := deviceName(physicalPrefix, s.network.ID)
	if d.devices[s.uplink.device] == nil {
		l := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: s.uplink.device, MTU: s.mtu}, PeerName: far,
			PeerMTU: uint32(physical.Attrs().MTU), PeerHardwareAddr: macBytes(highestMAC)}
		alias := "uplink of network " + string(s.network.ID)
		if err := errors.Join(d.add(l, alias), d.adopt(far, alias)); err != nil {
			return err
		}
	}
	l := d.devices[far]
	if l == nil {
		return fmt.Errorf("device %s does not exist", far)
	}
	if l.Attrs().MasterIndex != physical.Attrs().Index {
		if err := d.host.LinkSetMaster(l, physical); err != nil {
			return err
		}
	}
	return errors.Join(d.host.sysctls(map[string]int{"ipv6/conf/" + far + "/disable_ipv6": 1}), d.host.LinkSetUp(l))
}
