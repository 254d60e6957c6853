package network

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// restrict adds the chain that enforces the egress modes to a router's table of one IP version. It runs before
// the translation, so that a floating IP of the same router counts as outside. It has no state: a change also
// ends the connections that exist.
func (t *transaction) restrict(table *nftables.Table, e *egress) {
	const beforeTranslation = -150
	if len(e.subnets) > 0 {
		t.hook(table, "egress", nftables.ChainHookPrerouting, beforeTranslation,
			e.rules(table.Family == nftables.TableFamilyIPv4)...)
	}
}

// guardTransits drops the frames that instances send to an address of transitSet.
func guardTransits() []expr.Any {
	return slices.Concat(deviceBegins(expr.MetaKeyIIFNAME, "tap"), []expr.Any{load(expr.PayloadBaseLLHeader, 0, 6),
		&expr.Lookup{SourceRegister: 1, SetName: transitSet}}, then(expr.VerdictDrop))
}

// onLink has the IPv6 destinations that no router forwards.
var onLink = []destination{{prefix: netip.MustParsePrefix("fe80::/10")}, {prefix: netip.MustParsePrefix("ff00::/8")}}

// rules accepts a packet for the outside only if both its source and the device that it came by allow that: a
// port with an address pair can send from the addresses of other subnets.
func (e *egress) rules(ipv4 bool) [][]expr.Any {
	source, target := uint32(8), uint32(24)
	if ipv4 {
		source, target = 12, 16
	}
	pass, refuse := then(expr.VerdictAccept), then(expr.VerdictDrop)
	by := func(device string) []expr.Any { return deviceBegins(expr.MetaKeyIIFNAME, device) }
	at := func(offset uint32, p netip.Prefix) []expr.Any {
		return within(expr.PayloadBaseNetworkHeader, offset, p)
	}
	toFixed, toFloating := floatingMaps()

	var arriving, inside, allowed, others [][]expr.Any
	for _, d := range slices.Concat(e.inside, onLink) {
		if d.prefix.Addr().Is4() != ipv4 {
			continue
		}
		rule := slices.Concat(at(target, d.prefix), pass)
		if d.from != "" {
			rule = slices.Concat(by(d.from), rule)
		}
		inside = append(inside, rule)
	}
	anyOpen := false
	for _, s := range e.subnets {
		if s.Subnet.Addr().Is4() != ipv4 {
			continue
		}
		from := at(source, s.Subnet)
		if s.Mode == networks.EgressOpen {
			anyOpen = true
		} else {
			arriving = append(arriving, slices.Concat(by(gatewayPrefix), at(target, s.Subnet), refuse))
			others = append(others, slices.Concat(from, refuse), slices.Concat(by(s.device), refuse))
		}
		allow := func(condition []expr.Any) {
			allowed = append(allowed, slices.Concat(by(s.device), from, condition, pass),
				slices.Concat(by(transitPrefix), from, condition, pass))
		}
		switch s.Mode {
		case networks.EgressOpen, networks.EgressNAT:
			allow(nil)
		case networks.EgressFloating:
			if e.forwards {
				allow(isTranslatedReply())
			}
			if allow(isKey(source, toFloating)); !e.last {
				allowed = append(allowed, slices.Concat(from, isKey(target, toFixed), refuse))
				allow(nil)
			}
		}
	}
	if !anyOpen {
		others = append(others, slices.Concat(by(transitPrefix), refuse))
	}
	return slices.Concat(arriving, inside, allowed, others)
}

// isKey matches packets whose IPv4 address at an offset of the header is a key of a map.
func isKey(offset uint32, m *nftables.Set) []expr.Any {
	return []expr.Any{load(expr.PayloadBaseNetworkHeader, offset, 4),
		&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: m.Name}}
}
