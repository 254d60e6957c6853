package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/ndp"
	rawsocket "github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// A guest has pingRounds chances to answer, each for pingInterval.
const (
	pingRounds   = 4
	pingInterval = 250 * time.Millisecond
)

// Offsets in Ethernet frames of the sender's address in ARP, and of the target in a neighbour advertisement.
const (
	arpSenderOffset = 28
	ndpTargetOffset = 62
)

// answerFilter passes ARP replies and neighbour advertisements that the guest sends.
var answerFilter, _ = bpf.Assemble([]bpf.Instruction{
	bpf.LoadExtension{Num: bpf.ExtType}, bpf.JumpIf{Val: unix.PACKET_OUTGOING, SkipTrue: 10},
	bpf.LoadAbsolute{Off: 12, Size: 2}, bpf.JumpIf{Val: unix.ETH_P_ARP, SkipFalse: 2},
	bpf.LoadAbsolute{Off: 20, Size: 2}, bpf.JumpIf{Val: 2, SkipTrue: 5, SkipFalse: 6},
	bpf.JumpIf{Val: unix.ETH_P_IPV6, SkipFalse: 5},
	bpf.LoadAbsolute{Off: 20, Size: 1}, bpf.JumpIf{Val: unix.IPPROTO_ICMPV6, SkipFalse: 3},
	bpf.LoadAbsolute{Off: 54, Size: 1}, bpf.JumpIf{Val: 136, SkipFalse: 1},
	bpf.RetConstant{Val: ndpTargetOffset + 16}, bpf.RetConstant{Val: 0},
})

// ping reports whether the guest of a port answers for one of the addresses.
func (d *dataplane) ping(ctx context.Context, p *PortStatus, addresses []netip.Addr) (bool, error) {
	l, err := d.host.LinkByName(p.Device)
	if err != nil {
		return false, nil // the port has just left
	}
	var c *rawsocket.Conn
	if err := d.host.inside(func() (err error) {
		c, err = rawsocket.Listen(&net.Interface{Index: l.Attrs().Index}, rawsocket.Raw, unix.ETH_P_ALL,
			&rawsocket.Config{Filter: answerFilter})
		return err
	}); err != nil {
		return false, fmt.Errorf("listen on %s: %w", p.Device, err)
	}
	defer func() { _ = c.Close() }()
	guest, frame := macBytes(p.MAC), make([]byte, ndpTargetOffset+16)
	for round := 0; round < pingRounds && ctx.Err() == nil; round++ {
		for _, a := range addresses {
			// The kernel drops the frame while no guest has the device.
			_, _ = c.WriteTo(question(l.Attrs().HardwareAddr, guest, a), &rawsocket.Addr{HardwareAddr: guest})
		}
		err := c.SetReadDeadline(time.Now().Add(pingInterval))
		for n := 0; err == nil; {
			if n, _, err = c.ReadFrom(frame); err == nil && slices.Contains(addresses, answeredFor(frame[:n])) {
				return true, nil
			}
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			break // the device is down or gone
		}
	}
	return false, ctx.Err()
}

// question returns a frame that asks a guest for an address. The ARP request has no sender address, so that
// the guest needs no route and learns no neighbour.
func question(own, guest net.HardwareAddr, a netip.Addr) []byte {
	if a.Is4() {
		return slices.Concat(guest, own, []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 1}, own, make([]byte, 10), a.AsSlice())
	}
	source := networks.EUI64(netip.MustParsePrefix("fe80::/64"), own.String())
	message, _ := ndp.MarshalMessageChecksum(&ndp.NeighborSolicitation{TargetAddress: a, // valid for any IPv6 address
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: own}}}, source, a)
	return slices.Concat(guest, own, []byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, byte(len(message)), unix.IPPROTO_ICMPV6, 255},
		source.AsSlice(), a.AsSlice(), message)
}

// answeredFor returns the address that a frame of answerFilter claims.
func answeredFor(frame []byte) netip.Addr {
	switch {
	case len(frame) >= arpSenderOffset+4 && frame[13] == unix.ETH_P_ARP&0xff:
		return netip.AddrFrom4([4]byte(frame[arpSenderOffset:]))
	case len(frame) >= ndpTargetOffset+16:
		return netip.AddrFrom16([16]byte(frame[ndpTargetOffset:]))
	}
	return netip.Addr{}
}
