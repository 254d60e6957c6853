package network

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// restrict adds the chains that enforce egress modes and blackholes to a router's table of one IP version. They run
// before the translation, so that a floating IP of the same router counts as outside. They have no state: a change
// also ends the connections that exist.
func (t *transaction) restrict(table *nftables.Table, n *nat) {
	const beforeTranslation = -150
	ipv4 := table.Family == nftables.TableFamilyIPv4
	if len(n.egress.subnets) > 0 {
		t.hook(table, "egress", nftables.ChainHookPrerouting, beforeTranslation, n.egress.rules(ipv4)...)
	}
	if len(n.verdicts) > 0 {
		t.hook(table, "blackholes", nftables.ChainHookPrerouting, beforeTranslation, verdictRules(n.verdicts, ipv4)...)
	}
}

func verdictRules(verdicts []routeVerdict, ipv4 bool) [][]expr.Any {
	rules := destinationRules(ipv4, expr.VerdictAccept, onLink...)
	for _, v := range verdicts {
		kind := expr.VerdictAccept
		if v.drop {
			kind = expr.VerdictDrop
		}
		rules = append(rules, destinationRules(ipv4, kind, v.destination)...)
	}
	return rules
}

// destinationRules returns a rule with the verdict for each destination of one IP version.
func destinationRules(ipv4 bool, kind expr.VerdictKind, all ...destination) (rules [][]expr.Any) {
	_, target := addressOffsets(ipv4)
	for _, d := range all {
		if d.prefix.Addr().Is4() != ipv4 {
			continue
		}
		rule := slices.Concat(within(expr.PayloadBaseNetworkHeader, target, d.prefix), then(kind))
		if d.from != "" {
			rule = slices.Concat(deviceBegins(expr.MetaKeyIIFNAME, d.from), rule)
		}
		rules = append(rules, rule)
	}
	return rules
}

// addressOffsets returns where an IP header has its addresses.
func addressOffsets(ipv4 bool) (source, target uint32) {
	if ipv4 {
		return 12, 16
	}
	return 8, 24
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
	source, target := addressOffsets(ipv4)
	pass, refuse := then(expr.VerdictAccept), then(expr.VerdictDrop)
	by := func(device string) []expr.Any { return deviceBegins(expr.MetaKeyIIFNAME, device) }
	at := func(offset uint32, p netip.Prefix) []expr.Any {
		return within(expr.PayloadBaseNetworkHeader, offset, p)
	}
	toFixed, toFloating := floatingMaps()

	var arriving, allowed, others [][]expr.Any
	inside := destinationRules(ipv4, expr.VerdictAccept, slices.Concat(e.inside, onLink)...)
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
