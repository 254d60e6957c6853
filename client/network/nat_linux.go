package network

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// cutTranslations ends the connections that the router would now translate differently. The kernel
// would translate their packets as before.
func cutTranslations(ns netns.NsHandle, n *nat) error {
	floatingOf := map[netip.Addr]netip.Addr{}
	for floating, fixed := range n.floating { // order-free
		floatingOf[fixed] = floating
	}
	c, err := conntrack.Dial(&netlink.Config{NetNS: int(ns)})
	if err != nil {
		return fmt.Errorf("open conntrack: %w", err)
	}
	defer func() { _ = c.Close() }()
	flows, err := c.Dump(nil)
	if err != nil {
		return fmt.Errorf("read connections: %w", err)
	}
	translated := n.egress.translated()
	for i := range flows {
		f := &flows[i]
		from := f.TupleOrig.IP.SourceAddress
		floating := floatingOf[from]
		if i := slices.IndexFunc(translated, func(s egressSubnet) bool { return s.Subnet.Contains(from) }); i >= 0 {
			floating = translated[i].Address
		}
		if n.agrees(f, floating) {
			continue
		}
		err := c.Delete(conntrack.Flow{TupleOrig: f.TupleOrig, TupleReply: f.TupleReply})
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("end connection %s: %w", f.TupleOrig, err)
		}
	}
	return nil
}

// agrees reports whether a connection is translated as a new one would be. floating is the floating
// IP of its source or of the source's subnet, if there is one.
func (n *nat) agrees(f *conntrack.Flow, floating netip.Addr) bool {
	from, to := f.TupleOrig.IP.SourceAddress, f.TupleOrig.IP.DestinationAddress
	seenFrom, sentTo := f.TupleReply.IP.DestinationAddress, f.TupleReply.IP.SourceAddress
	inside := func(a netip.Addr) bool {
		return slices.ContainsFunc(n.inside, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	source := cmp.Or(floating, n.external)
	target := n.target(f.TupleOrig.Proto.Protocol, netip.AddrPortFrom(to, f.TupleOrig.Proto.DestinationPort))
	if sentTo == to && slices.ContainsFunc(n.routed, func(p netip.Prefix) bool { return p.Contains(from) }) {
		source = floating
	}
	switch {
	case sentTo != target.Addr(), sentTo != to && f.TupleReply.Proto.SourcePort != target.Port():
		return false
	case seenFrom == from:
		return !source.IsValid() || !inside(from) || inside(to)
	case source.IsValid():
		return seenFrom == source
	}
	return inside(seenFrom) // to a floating IP from inside, with the router's own address
}

// Bits in the conntrack status of translated connections.
const (
	statusSourceNAT      = 1 << 4
	statusDestinationNAT = 1 << 5
)

// loadedNAT is what the namespace of a router has while nftables has this generation there.
type loadedNAT struct {
	nat
	generation uint32
}

// changeNAT makes the translations in the namespace of a router those of n, in one transaction.
// Connections keep theirs, see cutTranslations.
func (d *dataplane) changeNAT(in *space, name string, n *nat) (err error) {
	old, known := d.translations[name]
	delete(d.translations, name)
	if len(n.floating) == 0 && len(n.gateway) == 0 && len(n.egress.subnets) == 0 && len(n.verdicts) == 0 &&
		n.scopes4 == nil && n.scopes6 == nil {
		return deleteTables(in.ns, tableName)
	}
	now := generation(in.ns)
	rest := old.nat
	rest.floating = n.floating
	switch {
	case !known || old.generation != now || !reflect.DeepEqual(&rest, n):
		now, err = syncTables(in.ns, n.addTables)
	case !maps.Equal(old.floating, n.floating):
		now++
		err = transact(in.ns, func(c *nftables.Conn) error {
			return (&transaction{Conn: c}).changeFloating(old.floating, n.floating)
		})
	}
	if err != nil {
		return fmt.Errorf("load address translations: %w", err)
	}
	d.translations[name] = loadedNAT{*n, now}
	return nil
}

// floatingMaps returns the maps from floating to fixed IPs, and back.
func floatingMaps() (toFixed, toFloating *nftables.Set) {
	table := &nftables.Table{Name: tableName, Family: nftables.TableFamilyIPv4}
	addresses := func(name string) *nftables.Set {
		return &nftables.Set{Table: table, Name: name, IsMap: true, KeyType: nftables.TypeIPAddr,
			DataType: nftables.TypeIPAddr}
	}
	return addresses("fixed"), addresses("floating")
}

func (t *transaction) changeFloating(old, next map[netip.Addr]netip.Addr) error {
	only := func(a, b map[netip.Addr]netip.Addr) (forth, back []nftables.SetElement) {
		for floating, fixed := range a { // order-free
			if b[floating] != fixed {
				forth = append(forth, nftables.SetElement{Key: floating.AsSlice(), Val: fixed.AsSlice()})
				back = append(back, nftables.SetElement{Key: fixed.AsSlice(), Val: floating.AsSlice()})
			}
		}
		return forth, back
	}
	toFixed, toFloating := floatingMaps()
	gone, goneBack := only(old, next)
	added, addedBack := only(next, old)
	return errors.Join(t.changeElements(toFixed, gone, added), t.changeElements(toFloating, goneBack, addedBack))
}

// addTables adds the tables of a router to a transaction.
func (n *nat) addTables(c *nftables.Conn) error {
	toFixed, toFloating := floatingMaps()
	t, table := transaction{Conn: c}, toFixed.Table
	t.replaceTable(table)
	t.addSet(toFixed)
	t.addSet(toFloating)
	chain := func(name string, hook *nftables.ChainHook, priority *nftables.ChainPriority, rules [][]expr.Any) {
		made := c.AddChain(&nftables.Chain{Name: name, Table: table, Type: nftables.ChainTypeNAT, Hooknum: hook,
			Priority: priority})
		for _, exprs := range rules {
			c.AddRule(&nftables.Rule{Table: table, Chain: made, Exprs: exprs})
		}
	}
	forwards, err := t.addForwards(table, n.forwards)
	chain("prerouting", nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest,
		append(forwards, translate(16, toFixed.Name, expr.NATTypeDestNAT)))
	chain("postrouting", nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, n.sourceRules(toFloating.Name))
	t.guardRouter(n, toFixed)
	return errors.Join(err, t.changeFloating(nil, n.floating))
}

// sourceRules returns the translations of source addresses: to the floating IP of the sender if it
// has one, or to that of its subnet, otherwise to the external address of the router. They concern packets
// that leave by the external network, and those that reach a floating IP from inside: the receiver must
// answer by the router.
func (n *nat) sourceRules(floating string) [][]expr.Any {
	out := func(prefix string) []expr.Any { return deviceBegins(expr.MetaKeyOIFNAME, prefix) }
	hairpin := func(p netip.Prefix) []expr.Any {
		return slices.Concat(connectionHas(expr.CtKeySTATUS, statusDestinationNAT),
			within(expr.PayloadBaseNetworkHeader, 12, p))
	}
	toFloating := translate(12, floating, expr.NATTypeSourceNAT)
	rules := [][]expr.Any{slices.Concat(out(floatingPrefix), toFloating), slices.Concat(out(gatewayPrefix), toFloating)}
	for _, p := range n.inside {
		rules = append(rules, slices.Concat(hairpin(p), toFloating))
	}
	for _, s := range n.egress.translated() {
		rules = append(rules, slices.Concat(hairpin(s.Subnet), toSource(s.Address)),
			slices.Concat(out(floatingPrefix), within(expr.PayloadBaseNetworkHeader, 12, s.Subnet),
				toSource(s.Address)))
	}
	if !n.external.IsValid() {
		for _, p := range n.inside { // the floating IP leads to an instance on this host
			rules = append(rules, append(hairpin(p), &expr.Masq{}))
		}
		return rules
	}
	for _, p := range n.routed {
		rules = append(rules, slices.Concat(out(gatewayPrefix), within(expr.PayloadBaseNetworkHeader, 12, p),
			then(expr.VerdictAccept)))
	}
	toExternal := toSource(n.external)
	rules = append(rules, slices.Concat(out(gatewayPrefix), toExternal))
	for _, p := range n.inside {
		rules = append(rules, slices.Concat(hairpin(p), toExternal))
	}
	return rules
}

// toSource replaces the source address.
func toSource(a netip.Addr) []expr.Any {
	return []expr.Any{&expr.Immediate{Register: 1, Data: a.AsSlice()},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1}}
}

// translate replaces the address at an offset of the IP header by the one that a map has for it.
func translate(offset uint32, name string, kind expr.NATType) []expr.Any {
	return []expr.Any{load(expr.PayloadBaseNetworkHeader, offset, 4),
		&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: name},
		&expr.NAT{Type: kind, Family: unix.NFPROTO_IPV4, RegAddrMin: 1}}
}
