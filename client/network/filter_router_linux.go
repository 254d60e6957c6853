package network

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// guardRouter filters the packets between a router and its external network. floating is a map of the
// router's IPv4 table that has the floating IPs as its keys.
func (t *transaction) guardRouter(n *nat, floating *nftables.Set) {
	const afterTranslation = 200
	t.hook(floating.Table, "arrivals", nftables.ChainHookForward, 0, n.arrivalRules()...)
	t.hook(floating.Table, "departures", nftables.ChainHookPostrouting, afterTranslation,
		n.departureRules(floating)...)
	t.restrict(floating.Table, n)
	t.separateScopes(floating.Table, n.scopes4, transitNextHop)
	if !hasIPv6() {
		return
	}
	table := &nftables.Table{Name: tableName, Family: nftables.TableFamilyIPv6}
	t.replaceTable(table)
	t.restrict(table, n)
	t.separateScopes(table, n.scopes6, n.transit6)
	t.hook(table, "arrivals", nftables.ChainHookForward, 0, slices.Concat(dropSources(gatewayPrefix, 8, n.inside6),
		dropSources(floatingPrefix, 8, []netip.Prefix{everyIPv6}))...) // floating IPs are IPv4 only
	t.hook(table, "departures", nftables.ChainHookPostrouting, afterTranslation,
		slices.Concat(deviceBegins(expr.MetaKeyOIFNAME, gatewayPrefix), isVXLAN(), then(expr.VerdictDrop)))
}

// separateScopes drops the packets between interfaces of different address scopes. scopes has the
// devices of each. As in Neutron, a floating IP is reachable from all scopes.
func (t *transaction) separateScopes(table *nftables.Table, scopes [][]string, transit netip.Addr) {
	if scopes == nil {
		return
	}
	nextHop := &expr.Rt{Register: 1, Key: expr.RtNexthop6}
	if transit.Is4() {
		nextHop.Key = expr.RtNexthop4
	}
	pass := then(expr.VerdictAccept)
	rules := [][]expr.Any{slices.Concat(connectionHas(expr.CtKeySTATUS, statusDestinationNAT), pass),
		// The way to the gateway host leads through one of the interfaces, whatever its scope.
		slices.Concat([]expr.Any{nextHop, &expr.Cmp{Register: 1, Data: transit.AsSlice()}}, pass)}
	for i, devices := range scopes {
		chain := t.AddChain(&nftables.Chain{Name: fmt.Sprint("scope-", i), Table: table})
		for _, other := range without(slices.Concat(scopes...), devices) {
			t.AddRule(&nftables.Rule{Table: table, Chain: chain,
				Exprs: slices.Concat(deviceBegins(expr.MetaKeyOIFNAME, other), then(expr.VerdictDrop))})
		}
		for _, device := range devices {
			rules = append(rules, append(deviceBegins(expr.MetaKeyIIFNAME, device),
				&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain.Name}))
		}
	}
	t.hook(table, "scopes", nftables.ChainHookForward, 0, rules...)
}

// dropSources drops packets that arrive at a kind of device with a source in one of the router's own
// subnets. Security groups would take them for packets of their members.
func dropSources(device string, offset uint32, subnets []netip.Prefix) (rules [][]expr.Any) {
	for _, p := range subnets {
		rules = append(rules, slices.Concat(deviceBegins(expr.MetaKeyIIFNAME, device),
			within(expr.PayloadBaseNetworkHeader, offset, p), then(expr.VerdictDrop)))
	}
	return rules
}

// arrivalRules returns the rules for IPv4 packets from the external network. With SNAT, only
// translated connections pass: a neighbour could otherwise route packets to private addresses.
func (n *nat) arrivalRules() [][]expr.Any {
	rules, devices := dropSources(gatewayPrefix, 12, n.inside), []string{floatingPrefix}
	if n.snat { // without it, instances reach floating IPs on other hosts with their own addresses
		hidden := slices.DeleteFunc(slices.Clone(n.inside),
			func(p netip.Prefix) bool { return slices.Contains(n.routed, p) })
		rules, devices = append(rules, dropSources(floatingPrefix, 12, hidden)...), append(devices, gatewayPrefix)
	}
	for _, p := range n.routed {
		rules = append(rules, slices.Concat(deviceBegins(expr.MetaKeyIIFNAME, gatewayPrefix),
			within(expr.PayloadBaseNetworkHeader, 16, p), then(expr.VerdictAccept)))
	}
	translated := connectionHas(expr.CtKeySTATUS, statusSourceNAT|statusDestinationNAT)
	for _, device := range devices {
		from := deviceBegins(expr.MetaKeyIIFNAME, device)
		rules = append(rules, slices.Concat(from, translated, then(expr.VerdictAccept)),
			slices.Concat(from, then(expr.VerdictDrop)))
	}
	return rules
}

// departureRules checks IPv4 packets after their translation. DHCP answers never pass, because security
// groups always accept them.
//
// With SNAT, only the router's own addresses may leave for the external network. The kernel translates
// neither invalid packets nor replies, and an instance can make any packet look like a reply. Without
// SNAT a project chooses its source addresses. Then only VXLAN packets are dropped, which hosts accept
// by their source.
func (n *nat) departureRules(floating *nftables.Set) [][]expr.Any {
	pass, refuse := then(expr.VerdictAccept), then(expr.VerdictDrop)
	dhcp := match{protocol: protoUDP, sourcePort: 67, ports: &portRange{68, 68}}
	rules := [][]expr.Any{slices.Concat(dhcp.transportExpressions(), refuse), slices.Concat(isKey(12, floating), pass)}
	for _, own := range n.gateway {
		if own.Addr().Is4() {
			rules = append(rules, slices.Concat(equal(expr.PayloadBaseNetworkHeader, 12, own.Addr().AsSlice()), pass))
		}
	}
	local := []expr.Any{&expr.Meta{Key: expr.MetaKeyIIF, Register: 1}, &expr.Cmp{Register: 1, Data: native(0)}}
	for _, own := range n.forwarded {
		from := equal(expr.PayloadBaseNetworkHeader, 12, own.AsSlice())
		rules = append(rules, slices.Concat(from, isTranslatedReply(), pass), slices.Concat(from, local, pass))
	}
	for _, p := range n.routed { // as without SNAT
		for _, device := range []string{floatingPrefix, gatewayPrefix} {
			out := slices.Concat(deviceBegins(expr.MetaKeyOIFNAME, device),
				within(expr.PayloadBaseNetworkHeader, 12, p))
			rules = append(rules, slices.Concat(out, isVXLAN(), refuse), slices.Concat(out, pass))
		}
	}
	if !n.snat {
		refuse = slices.Concat(isVXLAN(), refuse)
	}
	return append(rules, slices.Concat(deviceBegins(expr.MetaKeyOIFNAME, floatingPrefix), refuse),
		slices.Concat(deviceBegins(expr.MetaKeyOIFNAME, gatewayPrefix), refuse))
}
