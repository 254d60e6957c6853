package network

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// isGone reports whether an error means that a device or an entry does not exist.
func isGone(err error) bool {
	return errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH) ||
		errors.Is(err, unix.EINVAL) || errors.As(err, &netlink.LinkNotFoundError{})
}

// makeBridge makes the bridge of a network and its uplink.
func (d *dataplane) makeBridge(s *segment) error {
	bridge := d.devices[s.bridge]
	if bridge == nil {
		snooping := false // groups that nobody queries would lose their frames
		made := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: s.bridge}, MulticastSnooping: &snooping}
		if err := d.add(made, "network "+string(s.network.ID)); err != nil {
			return err
		}
		bridge = d.devices[s.bridge]
	}
	if err := errors.Join(d.filterBridge(bridge), d.fixMAC(bridge)); err != nil {
		return err
	}
	// The host has no address on the bridge. Without IPv6 the bridge could not answer neighbour
	// solicitations.
	err := d.host.sysctls(map[string]int{"ipv6/conf/" + s.bridge + "/addr_gen_mode": 1,
		"ipv6/conf/" + s.bridge + "/disable_ipv6": 0,
		"ipv6/conf/" + s.bridge + "/accept_ra":    0})
	if err != nil {
		return err
	}
	// Below minIPv6MTU the kernel would forget these settings. The MTU of the ports limits the frames.
	if err := errors.Join(d.setMTU(bridge, max(s.mtu, minIPv6MTU)), d.host.LinkSetUp(bridge)); err != nil {
		return fmt.Errorf("bridge %s: %w", s.bridge, err)
	}
	if s.uplink.device == "" {
		return nil
	}
	if err := d.makeUplink(s); err != nil {
		return fmt.Errorf("uplink %s: %w", s.uplink.device, err)
	}
	return nil
}

// fixMAC gives a bridge a MAC address of its own. Otherwise the address changes when ports come and
// go, and each time the kernel forgets the neighbours of the bridge.
func (d *dataplane) fixMAC(bridge netlink.Link) error {
	sum := sha256.Sum256([]byte(bridge.Attrs().Name))
	mac := localMAC(sum[:])
	if bridge.Attrs().HardwareAddr.String() == mac {
		return nil
	}
	bridge.Attrs().HardwareAddr = macBytes(mac)
	return d.host.LinkSetHardwareAddr(bridge, macBytes(mac))
}

// filterBridge makes the frames of a bridge pass the inet tables, which know connections, whatever
// the host's own setting is. It also makes the bridge forward frames for 01:80:c2:00:00:0e, the
// address of LLDP. Otherwise the kernel hands them to the host past all filters, even IP packets.
func (d *dataplane) filterBridge(bridge netlink.Link) error {
	err := d.host.inside(func() error {
		req := nl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_ACK)
		msg := nl.NewIfInfomsg(unix.AF_UNSPEC)
		msg.Index = int32(bridge.Attrs().Index)
		req.AddData(msg)
		info := nl.NewRtAttr(unix.IFLA_LINKINFO, nil)
		info.AddRtAttr(nl.IFLA_INFO_KIND, nl.NonZeroTerminated("bridge"))
		data := info.AddRtAttr(nl.IFLA_INFO_DATA, nil)
		data.AddRtAttr(nl.IFLA_BR_NF_CALL_IPTABLES, []byte{1})
		data.AddRtAttr(nl.IFLA_BR_NF_CALL_IP6TABLES, []byte{1})
		data.AddRtAttr(nl.IFLA_BR_GROUP_FWD_MASK, nl.Uint16Attr(1<<0x0e))
		req.AddData(info)
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		return err
	})
	if err != nil {
		return fmt.Errorf("filter connections on bridge %s: %w", bridge.Attrs().Name, err)
	}
	return nil
}

// add creates a device of the agent, and adds it to devices.
func (d *dataplane) add(l netlink.Link, alias string) error {
	name := l.Attrs().Name
	if err := d.host.LinkAdd(l); err != nil {
		return fmt.Errorf("create device %s: %w", name, err)
	}
	return d.adopt(name, alias)
}

// adopt marks a device as one of the agent's.
func (d *dataplane) adopt(name, alias string) error {
	made, err := d.host.LinkByName(name)
	if err != nil {
		return err
	}
	made.Attrs().Alias = aliasPrefix + alias
	d.devices[name] = made
	return d.host.LinkSetAlias(made, made.Attrs().Alias)
}

func (d *dataplane) setMTU(l netlink.Link, mtu int) error {
	if l.Attrs().MTU == mtu || mtu == 0 {
		return nil
	}
	l.Attrs().MTU = mtu
	return d.host.LinkSetMTU(l, mtu)
}

// portFlags are the settings of a bridge port.
type portFlags struct {
	learning bool // MAC addresses from the frames that arrive
	flood    bool // send frames for unknown MAC addresses there
	suppress bool // answer requests for known neighbours instead of sending them there
}

// join makes a device a port of the bridge.
func (d *dataplane) join(l netlink.Link, bridge string, f portFlags) error {
	name, master := l.Attrs().Name, d.devices[bridge]
	if master == nil {
		return fmt.Errorf("bridge %s does not exist", bridge)
	}
	// The kernel must not send own packets from the port, such as router solicitations.
	if err := d.host.sysctls(map[string]int{"ipv6/conf/" + name + "/disable_ipv6": 1}); err != nil {
		return err
	}
	if l.Attrs().MasterIndex != master.Attrs().Index {
		if err := d.host.LinkSetMaster(l, master); err != nil {
			return fmt.Errorf("join %s to bridge %s: %w", name, bridge, err)
		}
		l.Attrs().MasterIndex = master.Attrs().Index
	}
	err := d.host.inside(func() error {
		req := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
		msg := nl.NewIfInfomsg(unix.AF_BRIDGE)
		msg.Index = int32(l.Attrs().Index)
		req.AddData(msg)
		info := nl.NewRtAttr(unix.IFLA_PROTINFO|unix.NLA_F_NESTED, nil)
		for attr, on := range map[int]bool{nl.IFLA_BRPORT_LEARNING: f.learning, nl.IFLA_BRPORT_UNICAST_FLOOD: f.flood,
			nl.IFLA_BRPORT_NEIGH_SUPPRESS: f.suppress} { // order-free
			value := []byte{0}
			if on {
				value[0] = 1
			}
			info.AddRtAttr(attr, value)
		}
		req.AddData(info)
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		return err
	})
	if err != nil {
		return fmt.Errorf("configure port %s of bridge %s: %w", name, bridge, err)
	}
	return nil
}

// connectSegment tells the bridge where the MAC and IP addresses are. old may be nil. forwarding has
// the entries of the bridge so far.
func (d *dataplane) connectSegment(old, s *segment, forwarding forwardingTable) error {
	if err := d.changeForwarding(forwarding, d.forwardingOf(s)); err != nil {
		return err
	}
	if s.sameBridge(old) {
		return changeNeighbours(d.host, d.devices[s.bridge], old.bridgeNeighbours(), s.bridgeNeighbours())
	}
	return syncNeighbours(d.host, d.devices[s.bridge], s.bridgeNeighbours())
}

// bridgeNeighbours returns the neighbours that the bridge answers for.
func (s *segment) bridgeNeighbours() map[netip.Addr]string {
	if !s.suppress() {
		return nil
	}
	return s.neighbours
}
