package network

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"time"
)

// fence silences an external address on this host once another host has taken it over.
//
// A gateway or floating IP can move away from a host whose agent is dead or cut off from the
// servers. The kernel of that host would go on answering for the address. A timer cannot stop it,
// because addresses must survive an outage of all servers. So the host that has an address announces
// it on the external network with its generation, and a rule in the kernel of the old host blocks
// the address when it sees a higher generation than its own. That needs no running agent.
type fence struct {
	uplink     string // device at which announcements arrive
	address    netip.Addr
	generation uint64
	mac        string // of the device to silence
}

func (b *planner) addFence(external *segment, a netip.Addr, generation uint64, macs ...string) {
	if external.uplink.device == "" {
		return
	}
	for _, mac := range macs {
		b.fences = append(b.fences, fence{external.uplink.device, a, generation, mac})
	}
}

// etherTakeover is the Ethernet type of the announcements that fences look for. IEEE 802 reserves
// it for local use. The payload is the address in 16 bytes and the generation in 8, big-endian.
const etherTakeover = 0x88b5

// announcements returns the frames that tell the physical network where a link is: a RARP request
// for switches, gratuitous ARP for neighbours, and the generation of each external address for
// other hosts.
func (l *link) announcements() [][]byte {
	mac := macBytes(l.mac)
	frame := func(etherType uint16, payload ...[]byte) []byte {
		return slices.Concat(macBytes("ff:ff:ff:ff:ff:ff"), mac, binary.BigEndian.AppendUint16(nil, etherType),
			slices.Concat(payload...))
	}
	header := func(operation byte) []byte { return []byte{0, 1, 8, 0, 6, 4, 0, operation} }
	var frames [][]byte
	if l.announce {
		frames = append(frames, frame(etherRARP, header(3), mac, make([]byte, 4), mac, make([]byte, 4)))
	}
	for _, prefix := range l.addresses {
		a := prefix.Addr()
		if l.generation == 0 || a == linkLocal(l.mac) {
			continue
		}
		long := a.As16()
		frames = append(frames, frame(etherTakeover, long[:], binary.BigEndian.AppendUint64(nil, l.generation)))
		if a.Is4() {
			frames = append(frames, frame(etherARP, header(1), mac, a.AsSlice(), make([]byte, 6), a.AsSlice()))
		}
	}
	return frames
}

// Fenced receives every few seconds while an external address of this host is silenced. The receiver
// should get a current view from the servers and call Resume, which either removes the address or
// lifts the fence. An announcement can be wrong: forged, or from before the restore of a backup.
func (a *Agent) Fenced() <-chan struct{} { return a.fenced }

func (a *Agent) watchFences(plane *dataplane) {
	for logged := false; ; {
		select {
		case <-a.stop:
			return
		case <-time.After(retryInterval):
		}
		if !a.locked(plane.isFenced) {
			logged = false
			continue
		}
		if !logged {
			a.cfg.Logger.Warn("another host announced an external address of this one, asking the servers")
			logged = true
		}
		select {
		case a.fenced <- struct{}{}:
		default: // the host is not connected; it calls Resume when it is
		}
	}
}
