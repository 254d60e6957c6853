package network

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// tunnelSets returns the sets for ruleset.tunnels, and for ruleset.peers by IP version.
func (t *transaction) tunnelSets() (tunnels, peers4, peers6 *nftables.Set) {
	return &nftables.Set{Table: t.inet, Name: "tunnels", KeyType: nftables.TypeInteger,
			KeyByteOrder: binaryutil.BigEndian},
		&nftables.Set{Table: t.inet, Name: "peers4", KeyType: nftables.TypeIPAddr},
		&nftables.Set{Table: t.inet, Name: "peers6", KeyType: nftables.TypeIP6Addr}
}

// guardTunnels drops VXLAN packets for the agent's networks unless they come from a peer. The kernel
// accepts them at every address of the host, so an instance that reaches the host through its router
// could otherwise send frames into the networks of other projects. VXLAN devices of other programs
// are not affected.
func (t *transaction) guardTunnels() {
	tunnels, peers4, peers6 := t.tunnelSets()
	for _, set := range []*nftables.Set{tunnels, peers4, peers6} {
		t.addSet(set)
	}
	dropStrangers := func(family byte, source expr.Any, peers *nftables.Set) []expr.Any {
		return slices.Concat(isVXLAN(), []expr.Any{
			&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{family}},
			source, &expr.Lookup{SourceRegister: 1, SetName: peers.Name, Invert: true},
			// The network identifier with the reserved byte before it. The kernel refuses packets in
			// which that is not 0.
			load(expr.PayloadBaseTransportHeader, 11, 4), &expr.Lookup{SourceRegister: 1, SetName: tunnels.Name},
			&expr.Verdict{Kind: expr.VerdictDrop}})
	}
	t.hook(t.inet, "tunnels", nftables.ChainHookInput, 0,
		dropStrangers(unix.NFPROTO_IPV4, load(expr.PayloadBaseNetworkHeader, 12, 4), peers4),
		dropStrangers(unix.NFPROTO_IPV6, load(expr.PayloadBaseNetworkHeader, 8, 16), peers6))
}

func (t *transaction) changeTunnels(old, r *ruleset) error {
	tunnels, peers4, peers6 := t.tunnelSets()
	changePeers := func(set *nftables.Set, otherVersion func(netip.Addr) bool) error {
		return changeKeys(t, set, slices.DeleteFunc(slices.Clone(old.peers), otherVersion),
			slices.DeleteFunc(slices.Clone(r.peers), otherVersion), netip.Addr.AsSlice)
	}
	identifier := func(id int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(id)) }
	return errors.Join(changeKeys(t, tunnels, old.tunnels, r.tunnels, identifier),
		changePeers(peers4, netip.Addr.Is6), changePeers(peers6, netip.Addr.Is4))
}

// isVXLAN matches packets to the port of tunnels.
func isVXLAN() []expr.Any {
	vxlan := match{protocol: protoUDP, ports: &portRange{vxlanPort, vxlanPort}}
	return vxlan.transportExpressions()
}
