package network

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// forwardingTable has the static entries of a bridge and of its VXLAN uplink.
type forwardingTable map[forwardingEntry]bool

// forwardingEntry leads a MAC address to a port of a bridge, or in a VXLAN device to a host.
type forwardingEntry struct {
	device int // index, so that a device that was made again gets its entries again
	mac    string
	tunnel netip.Addr // invalid in the table of the bridge
}

// everyMAC stands for all MAC addresses without an entry, and for broadcasts.
const everyMAC = "00:00:00:00:00:00"

// forwardingOf returns the entries that a segment needs.
func (d *dataplane) forwardingOf(s *segment) forwardingTable {
	table := forwardingTable{}
	for mac, h := range s.forwarding { // order-free
		l := d.devices[h.device]
		if l == nil || l.Attrs().MasterIndex == 0 {
			continue // it could not be made, which is reported elsewhere
		}
		table[forwardingEntry{device: l.Attrs().Index, mac: mac}] = true
		if h.tunnel.IsValid() {
			table[forwardingEntry{l.Attrs().Index, mac, h.tunnel}] = true
		}
	}
	if s.uplink.kind == networks.TypeVXLAN {
		for _, peer := range s.peers {
			table[forwardingEntry{d.devices[s.uplink.device].Attrs().Index, everyMAC, peer}] = true
		}
	}
	return table
}

// readForwarding returns the entries in the kernel, by the name of the bridge.
func (d *dataplane) readForwarding() (map[string]forwardingTable, error) {
	all, err := dump(func() ([]netlink.Neigh, error) { return d.host.NeighList(0, unix.AF_BRIDGE) })
	if err != nil {
		return nil, fmt.Errorf("read forwarding tables: %w", err)
	}
	names, masters := map[int]string{}, map[int]int{}
	for name, l := range d.devices { // order-free
		names[l.Attrs().Index], masters[l.Attrs().Index] = name, l.Attrs().MasterIndex
	}
	tables := map[string]forwardingTable{}
	for _, e := range all {
		entry := forwardingEntry{device: e.LinkIndex, mac: e.HardwareAddr.String()}
		switch {
		case e.Flags&unix.NTF_SELF == 0 && e.State&unix.NUD_NOARP != 0: // of the bridge, and not learned
		case e.Flags&unix.NTF_SELF != 0 && e.IP != nil:
			entry.tunnel = addressOf(e.IP)
		default:
			continue
		}
		bridge := names[masters[e.LinkIndex]]
		if tables[bridge] == nil {
			tables[bridge] = forwardingTable{}
		}
		tables[bridge][entry] = true
	}
	return tables, nil
}

// changeForwarding adds the new entries before it removes the old ones. A new entry replaces the
// old one for the same MAC address in the same table.
func (d *dataplane) changeForwarding(old, next forwardingTable) error {
	replaced := forwardingTable{}
	for e := range next { // order-free
		if old[e] {
			continue
		}
		set := d.host.NeighSet
		if e.mac == everyMAC {
			set = d.host.NeighAppend // one entry per peer
		}
		if err := set(e.neigh()); err != nil {
			return fmt.Errorf("add a forwarding entry for %s: %w", e.mac, err)
		}
		replaced[e.place()] = true
	}
	for e := range old { // order-free
		if next[e] || e.mac != everyMAC && replaced[e.place()] {
			continue
		}
		if err := d.host.NeighDel(e.neigh()); err != nil && !isGone(err) {
			return fmt.Errorf("remove the forwarding entry for %s: %w", e.mac, err)
		}
	}
	return nil
}

// place returns what two entries have in common if one replaces the other.
func (e *forwardingEntry) place() forwardingEntry {
	if !e.tunnel.IsValid() {
		return forwardingEntry{mac: e.mac}
	}
	return forwardingEntry{device: e.device, mac: e.mac}
}

// entrySticky is NTF_STICKY of the kernel.
const entrySticky = 1 << 6

func (e *forwardingEntry) neigh() *netlink.Neigh {
	mac, _ := net.ParseMAC(e.mac) // from the kernel, or checked by the servers
	n := &netlink.Neigh{LinkIndex: e.device, Family: unix.AF_BRIDGE, HardwareAddr: mac, Flags: unix.NTF_MASTER,
		State: unix.NUD_NOARP}
	if !e.tunnel.IsValid() {
		n.Flags |= entrySticky // frames that arrive elsewhere with the address do not move it
	} else {
		n.Flags, n.State, n.IP = unix.NTF_SELF, unix.NUD_PERMANENT, e.tunnel.AsSlice()
	}
	return n
}
