package network

import (
	"encoding/binary"
	"net"
	"net/netip"
	"reflect"
	"slices"

	"github.com/google/nftables/expr"
)

// Bits of the packet mark that carry the state of a connection from the inet table, which can use
// conntrack, to the bridge table, which cannot in all kernels. They are cleared when the frame
// leaves the bridge.
const (
	markEstablished = 1 << 30
	markInvalid     = 1 << 31
	markBits        = markEstablished | markInvalid
)

// Marks of connections, see markConnection.
const (
	connectionAllowed = 1
	connectionCut     = 2
)

func equalRules(a, b []rule) bool {
	return slices.EqualFunc(a, b, func(a, b rule) bool { return reflect.DeepEqual(a, b) })
}

// expressions translates a rule for the bridge table.
func (r *rule) expressions() []expr.Any {
	all := r.match.expressions()
	if r.verdict == setDSCP {
		return append(all, writeDSCP(r.etherType, r.dscp)...)
	}
	kind := map[verdict]expr.VerdictKind{accept: expr.VerdictAccept, drop: expr.VerdictDrop, jump: expr.VerdictJump,
		jumpFor: expr.VerdictGoto}[r.verdict]
	return append(all, &expr.Verdict{Kind: kind, Chain: r.chain})
}

// version returns the Ethernet type that the match implies, or 0.
func (m *match) version() uint16 {
	for _, p := range []netip.Prefix{m.source, m.destination} {
		if p.IsValid() && p.Addr().Is4() {
			return etherIPv4
		}
		if p.IsValid() {
			return etherIPv6
		}
	}
	return m.etherType
}

func (m *match) expressions() []expr.Any {
	var all []expr.Any
	add := func(more ...expr.Any) { all = append(all, more...) }
	if m.from != "" {
		add(&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: deviceKey(m.from)})
	}
	if m.sourceMAC != "" {
		add(equal(expr.PayloadBaseLLHeader, 6, macBytes(m.sourceMAC))...)
	}
	if m.targetMAC != "" {
		add(equal(expr.PayloadBaseLLHeader, 0, macBytes(m.targetMAC))...)
	}
	if m.broadcast {
		add(masked(expr.PayloadBaseLLHeader, 0, []byte{1}, []byte{1})...)
	}
	if m.unicast {
		add(masked(expr.PayloadBaseLLHeader, 0, []byte{1}, []byte{0})...)
	}
	version := m.version()
	if version != 0 {
		add(equal(expr.PayloadBaseLLHeader, 12, binary.BigEndian.AppendUint16(nil, version))...)
	}
	sourceAt, destinationAt, length := uint32(12), uint32(16), uint32(4)
	if version == etherIPv6 {
		sourceAt, destinationAt, length = 8, 24, 16
	}
	add(within(expr.PayloadBaseNetworkHeader, sourceAt, m.source)...)
	add(within(expr.PayloadBaseNetworkHeader, destinationAt, m.destination)...)
	if m.sourceGroup != "" {
		add(load(expr.PayloadBaseNetworkHeader, sourceAt, length),
			&expr.Lookup{SourceRegister: 1, SetName: memberSetName(m.sourceGroup, version == etherIPv6)})
	}
	if m.destinationGroup != "" {
		add(load(expr.PayloadBaseNetworkHeader, destinationAt, length),
			&expr.Lookup{SourceRegister: 1, SetName: memberSetName(m.destinationGroup, version == etherIPv6)})
	}
	add(m.arpExpressions()...)
	add(m.transportExpressions()...)
	if m.above.PerSecond > 0 {
		add(overRate(m.above))
	}
	switch m.state {
	case established:
		add(markIs(markBits, markEstablished)...)
	case invalid:
		add(markIs(markInvalid, markInvalid)...)
	}
	return all
}

func (m *match) arpExpressions() []expr.Any {
	var all []expr.Any
	if m.arpRequest {
		all = append(all, equal(expr.PayloadBaseNetworkHeader, 6, []byte{0, 1})...)
	}
	all = append(all, within(expr.PayloadBaseNetworkHeader, 14, m.arpSender)...)
	if m.arpTarget.IsValid() {
		all = append(all, equal(expr.PayloadBaseNetworkHeader, 24, m.arpTarget.AsSlice())...)
	}
	return all
}

func (m *match) transportExpressions() []expr.Any {
	var all []expr.Any
	if m.protocol != 0 {
		all = append(all, &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{m.protocol}})
	}
	if m.icmpType != nil {
		all = append(all, equal(expr.PayloadBaseTransportHeader, 0, []byte{*m.icmpType})...)
	}
	if m.icmpCode != nil {
		all = append(all, equal(expr.PayloadBaseTransportHeader, 1, []byte{*m.icmpCode})...)
	}
	if m.sourcePort != 0 {
		all = append(all, equal(expr.PayloadBaseTransportHeader, 0,
			binary.BigEndian.AppendUint16(nil, m.sourcePort))...)
	}
	if m.ports != nil && m.ports.first == m.ports.last {
		all = append(all, equal(expr.PayloadBaseTransportHeader, 2,
			binary.BigEndian.AppendUint16(nil, m.ports.first))...)
	} else if m.ports != nil {
		all = append(all, load(expr.PayloadBaseTransportHeader, 2, 2),
			&expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: binary.BigEndian.AppendUint16(nil, m.ports.first)},
			&expr.Cmp{Op: expr.CmpOpLte, Register: 1, Data: binary.BigEndian.AppendUint16(nil, m.ports.last)})
	}
	return append(all, within(expr.PayloadBaseTransportHeader, 8, m.ndTarget)...)
}

func load(header expr.PayloadBase, offset, length uint32) expr.Any {
	return &expr.Payload{DestRegister: 1, Base: header, Offset: offset, Len: length}
}

func equal(header expr.PayloadBase, offset uint32, value []byte) []expr.Any {
	return []expr.Any{load(header, offset, uint32(len(value))), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value}}
}

func masked(header expr.PayloadBase, offset uint32, mask, value []byte) []expr.Any {
	n := uint32(len(value))
	return []expr.Any{load(header, offset, n),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: n, Mask: mask, Xor: make([]byte, n)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value}}
}

// within compares an address in a header with a prefix. An invalid prefix matches every packet.
func within(header expr.PayloadBase, offset uint32, p netip.Prefix) []expr.Any {
	value := p.Addr().AsSlice()
	if !p.IsValid() || p.Bits() == 0 {
		return nil
	}
	if p.IsSingleIP() {
		return equal(header, offset, value)
	}
	return masked(header, offset, net.CIDRMask(p.Bits(), len(value)*8), value)
}

func native(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }

func then(verdict expr.VerdictKind) []expr.Any { return []expr.Any{&expr.Verdict{Kind: verdict}} }

// connectionHas matches packets whose connection has one of the bits in its state or status.
func connectionHas(key expr.CtKey, bits uint32) []expr.Any {
	return []expr.Any{&expr.Ct{Key: key, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: native(bits), Xor: native(0)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: native(0)}}
}

// markIs compares some bits of the packet mark.
func markIs(mask, value uint32) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: native(mask), Xor: native(0)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: native(value)}}
}

// setMark keeps the bits of the packet mark in mask, and inverts those in xor.
func setMark(mask, xor uint32) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: native(mask), Xor: native(xor)},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true}}
}

// deviceBegins matches devices by the beginning of their name.
func deviceBegins(key expr.MetaKey, prefix string) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte(prefix)}}
}

// lookupDevice goes to the chain that a map has for the device.
func lookupDevice(key expr.MetaKey, name string) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: 1},
		&expr.Lookup{SourceRegister: 1, DestRegister: 0, IsDestRegSet: true, SetName: name}}
}

// write replaces a MAC address in the Ethernet header.
func write(offset uint32, mac string) []expr.Any {
	return []expr.Any{&expr.Immediate{Register: 1, Data: macBytes(mac)}, &expr.Payload{OperationType: expr.PayloadWrite,
		SourceRegister: 1, Base: expr.PayloadBaseLLHeader, Offset: offset, Len: 6}}
}

// hideRouter replaces the source of frames from routers that leave for a physical network.
func hideRouter(uplink, mac string) []expr.Any {
	return slices.Concat(deviceBegins(expr.MetaKeyOIFNAME, uplink), []expr.Any{load(expr.PayloadBaseLLHeader, 6, 6),
		&expr.Lookup{SourceRegister: 1, SetName: routerSet}}, write(6, mac))
}

// answersToAll sends the answers of neighbours to a router of gatewaySet to the routers of all
// hosts. The lookup comes last, because it costs most.
func answersToAll() [][]expr.Any {
	toGateway := []expr.Any{load(expr.PayloadBaseLLHeader, 0, 6), &expr.Lookup{SourceRegister: 1, SetName: gatewaySet}}
	advert := icmpv6(neighbourAdvert)
	return [][]expr.Any{
		slices.Concat(equal(expr.PayloadBaseLLHeader, 12, []byte{8, 6}),
			equal(expr.PayloadBaseNetworkHeader, 6, []byte{0, 2}), toGateway, write(0, "ff:ff:ff:ff:ff:ff")),
		slices.Concat(advert.expressions(), toGateway, write(0, "33:33:00:00:00:01")),
	}
}

// zoneOfBridge gives every bridge its own connections, as networks may use the same addresses.
func zoneOfBridge() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
		&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: zonesMap},
		&expr.Ct{Key: expr.CtKeyZONE, Register: 1, SourceRegister: true}}
}

// strayRules drop IP packets that reach the host from a port of a bridge, and not from the bridge.
// That happens when another program removes the bridge, and with it the filters of its ports.
func strayRules() [][]expr.Any {
	from := &expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}
	pass, refuse := &expr.Verdict{Kind: expr.VerdictAccept}, &expr.Verdict{Kind: expr.VerdictDrop}
	rules := [][]expr.Any{append(deviceBegins(expr.MetaKeyIIFNAME, bridgePrefix), pass),
		{from, &expr.Lookup{SourceRegister: 1, SetName: tapSet}, refuse},
		{from, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte("kn")}, pass}}
	for _, prefix := range without(devicePrefixes, []string{bridgePrefix, queuePrefix}) {
		rules = append(rules, append(deviceBegins(expr.MetaKeyIIFNAME, prefix), refuse))
	}
	return rules
}

// stateRules store the state of the connection in the mark of packets that cross a bridge of the
// agent.
func stateRules() [][]expr.Any {
	stateIs := func(bits uint32) []expr.Any { return connectionHas(expr.CtKeySTATE, bits) }
	cut := []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: native(connectionCut)}}
	rule := func(condition []expr.Any, bit uint32) []expr.Any { return append(condition, setMark(^bit, bit)...) }
	return [][]expr.Any{
		append([]expr.Any{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte(bridgePrefix)}}, then(expr.VerdictAccept)...),
		rule(stateIs(expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED), markEstablished),
		rule(stateIs(expr.CtStateBitINVALID), markInvalid),
		rule(cut, markInvalid),
	}
}
