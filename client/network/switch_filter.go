package network

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// switchFilters computes the filters of the switch ports in one view.
type switchFilters struct {
	view   *networks.HostView
	groups ruleset
	// rules has the rules for each list of groups, and earlier those of the view before. Ports share
	// them, also across views, which makes it cheap to see that a filter has not changed.
	rules, earlier map[string][]driver.FilterRule
}

func newSwitchFilters(view *networks.HostView, earlier map[string][]driver.FilterRule) *switchFilters {
	return &switchFilters{view: view, groups: newRuleset(&networks.HostView{Groups: view.Groups}),
		rules: map[string][]driver.FilterRule{}, earlier: earlier}
}

// of returns the filter of a port, or nil if it has no port security.
func (f *switchFilters) of(p *networks.HostPort) *driver.PortFilter {
	if p.NoSecurity {
		return nil
	}
	filter := &driver.PortFilter{Addresses: []netip.Prefix{host(linkLocal(p.MAC))}}
	for _, pair := range allowedPairs(p) {
		filter.Addresses = append(filter.Addresses, pair.prefix)
		if pair.mac != p.MAC && !slices.Contains(filter.MACs, pair.mac) {
			filter.MACs = append(filter.MACs, pair.mac)
			filter.Addresses = append(filter.Addresses, host(linkLocal(pair.mac)))
		}
	}
	filter.Addresses = disjoint(filter.Addresses)
	key := fmt.Sprint(p.Groups)
	rules, known := f.rules[key]
	if !known {
		if rules = f.resolve(p.Groups); reflect.DeepEqual(rules, f.earlier[key]) {
			rules = f.earlier[key]
		}
		f.rules[key] = rules
	}
	filter.Rules = rules
	return filter
}

// resolve returns the rules of groups, with one for each member of a remote group.
func (f *switchFilters) resolve(groups []structs.SecurityGroupID) (rules []driver.FilterRule) {
	stateless := slices.ContainsFunc(groups, func(id structs.SecurityGroupID) bool {
		g := f.view.Group(id)
		return g != nil && g.Stateless
	})
	for _, id := range groups {
		for _, r := range f.groups.chains[groupIngress+string(id)] {
			rules = f.appendRules(rules, driver.FilterRule{Ingress: true, Stateless: stateless}, &r.match)
		}
		for _, r := range f.groups.chains[groupEgress+string(id)] {
			rules = f.appendRules(rules, driver.FilterRule{Stateless: stateless}, &r.match)
		}
	}
	// Groups often have the same rule, such as that for all egress.
	type value struct {
		rule               driver.FilterRule
		icmpType, icmpCode int
	}
	seen := map[value]bool{}
	return slices.DeleteFunc(rules, func(r driver.FilterRule) bool {
		v := value{r, *cmp.Or(r.ICMPType, new(-1)), *cmp.Or(r.ICMPCode, new(-1))}
		v.rule.ICMPType, v.rule.ICMPCode = nil, nil
		repeated := seen[v]
		seen[v] = true
		return repeated
	})
}

// appendRules completes r from a rule of a group, and appends it once for each remote prefix.
func (f *switchFilters) appendRules(rules []driver.FilterRule, r driver.FilterRule, m *match) []driver.FilterRule {
	r.Protocol = int(m.protocol)
	if m.ports != nil {
		if m.ports.last == 0 { // a driver would take port 0 for any
			return rules
		}
		r.PortMin, r.PortMax = int(m.ports.first), int(m.ports.last)
	}
	if m.icmpType != nil {
		r.ICMPType = new(int(*m.icmpType))
	}
	if m.icmpCode != nil {
		r.ICMPCode = new(int(*m.icmpCode))
	}
	family := netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	if m.etherType == etherIPv6 {
		family = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	}
	remotes := []netip.Prefix{cmp.Or(m.source, m.destination, family)}
	if group := cmp.Or(m.sourceGroup, m.destinationGroup); group != "" {
		remotes = f.groups.members[group]
	}
	for _, r.Remote = range remotes {
		if family.Overlaps(r.Remote) {
			rules = append(rules, r)
		}
	}
	return rules
}
