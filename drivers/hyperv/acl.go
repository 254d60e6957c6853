package hyperv

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const aclClass = "Msvm_EthernetSwitchPortExtendedAclSettingData"

// acl is an extended ACL of a switch port without its weight. Local is the guest's side.
type acl struct {
	Direction, Action               uint8
	Protocol, LocalPort, RemotePort string
	LocalIPAddress, RemoteIPAddress string
	Stateful                        bool
}

const (
	inbound, outbound = 1, 2
	allow, deny       = 1, 2
	anything          = "ANY"
	tcp, udp          = 6, 17
	icmp, icmpv6      = 1, 58
)

// Seconds after which Hyper-V forgets an idle flow of a stateful ACL, and drops its answers.
const (
	idleTCP = uint16(65535) // the most that it takes
	idleUDP = uint16(300)   // as RFC 4787 recommends
)

// maxACLs limits the ACLs of one port. Each needs a weight of its own, of which there are 65535.
const maxACLs = 10000

// lowestWeight returns where the weights for an ACL begin. The highest weight that matches decides, so a
// stateless ACL must not come before a stateful one. There is room for an old and a new set.
func (a *acl) lowestWeight() uint16 {
	switch {
	case a.Action == deny:
		return 1
	case a.Stateful:
		return 100 + 3*maxACLs
	}
	return 100
}

// canonical returns the ACL as the driver writes it. Hyper-V may return another letter case, or nothing for ANY.
func (a acl) canonical() acl {
	for _, text := range []*string{&a.Protocol, &a.LocalPort, &a.RemotePort, &a.LocalIPAddress, &a.RemoteIPAddress} {
		*text = strings.ToUpper(cmp.Or(*text, anything))
	}
	a.LocalIPAddress, a.RemoteIPAddress = bare(a.LocalIPAddress), bare(a.RemoteIPAddress)
	return a
}

// bare removes the length from the prefix of a single address, because Hyper-V refuses /128.
func bare(prefix string) string {
	if p, err := netip.ParsePrefix(prefix); err == nil && p.IsSingleIP() {
		prefix, _, _ = strings.Cut(prefix, "/")
	}
	return prefix
}

// tooLong reports whether a prefix exceeds the 40 characters of an ACL's address, as /113 to /127 can.
func tooLong(p netip.Prefix) bool { return len(bare(p.String())) > 40 }

func (a *acl) idleTimeout() uint16 {
	if a.Protocol == "TCP" {
		return idleTCP
	}
	return idleUDP
}

func (a *acl) settings(weight uint16) wmi.Settings {
	values := wmi.Values{"Direction": a.Direction, "Action": a.Action, "Protocol": a.Protocol, "Weight": weight,
		"LocalIPAddress": a.LocalIPAddress, "RemoteIPAddress": a.RemoteIPAddress, "Stateful": a.Stateful,
		"LocalPort": a.LocalPort, "RemotePort": a.RemotePort}
	if a.Protocol == strconv.Itoa(icmp) || a.Protocol == strconv.Itoa(icmpv6) { // as networking-hyperv sends it
		values["LocalPort"] = ""
	}
	if a.Stateful {
		values["IdleSessionTimeout"] = a.idleTimeout()
	}
	return wmi.Settings{Class: aclClass, Values: values}
}

// aclsOf translates a filter, and stops after one ACL more than maxACLs. It also returns how many rules
// Hyper-V cannot express; they pass nothing.
func aclsOf(f *driver.PortFilter) (all []acl, omitted int) {
	if f == nil {
		return nil, 0
	}
	addresses := slices.DeleteFunc(slices.Clone(f.Addresses), tooLong)
	omitted = len(f.MACs) + len(f.Addresses) - len(addresses)
	seen := map[acl]bool{}
	add := func(a acl) {
		if a = a.canonical(); !seen[a] && len(all) <= maxACLs {
			seen[a], all = true, append(all, a)
		}
	}
	add(acl{Direction: inbound, Action: deny})
	add(acl{Direction: outbound, Action: deny})
	for _, r := range slices.Concat(neighbourRules(addresses), f.Rules) {
		if len(all) > maxACLs {
			break
		}
		hasPorts := r.PortMin != 0 || r.PortMax != 0
		otherPorts := hasPorts && r.Protocol != tcp && r.Protocol != udp
		if r.ICMPType != nil || r.ICMPCode != nil || otherPorts || tooLong(r.Remote) {
			omitted++
			continue
		}
		protocols := []int{r.Protocol}
		if r.Protocol == 0 && !r.Stateless { // Hyper-V follows the connections of these two only
			protocols = []int{tcp, udp, 0}
		}
		for _, protocol := range protocols {
			a := aclOf(&r, protocol)
			if r.Ingress && !a.Stateful { // it may be for a broadcast or a multicast group
				add(a)
				continue
			}
			for _, own := range addresses { // so the guest can send, and answer, from no other address
				if a.LocalIPAddress = own.String(); own.Addr().Is4() == r.Remote.Addr().Is4() {
					add(a)
				}
			}
		}
	}
	return all, omitted
}

func aclOf(r *driver.FilterRule, protocol int) acl {
	a := acl{Direction: outbound, Action: allow, RemoteIPAddress: r.Remote.String(),
		Stateful: !r.Stateless && (protocol == tcp || protocol == udp),
		Protocol: cmp.Or(map[int]string{0: anything, tcp: "TCP", udp: "UDP"}[protocol], strconv.Itoa(protocol))}
	destination := &a.RemotePort
	if r.Ingress {
		a.Direction, destination = inbound, &a.LocalPort
	}
	if r.PortMin != 0 || r.PortMax != 0 {
		*destination = strconv.Itoa(r.PortMin)
	}
	if r.PortMax > r.PortMin {
		*destination = fmt.Sprintf("%d-%d", r.PortMin, r.PortMax)
	}
	return a
}

// neighbourRules lets neighbour discovery pass for a port with IPv6 addresses. ACLs know no ICMP types, so
// that is all ICMPv6 on the link.
func neighbourRules(addresses []netip.Prefix) (rules []driver.FilterRule) {
	for _, own := range addresses {
		if own.Addr().Is4() || own.Addr().IsLinkLocalUnicast() {
			continue
		}
		link := netip.PrefixFrom(own.Addr(), 64).Masked()
		for _, remote := range []netip.Prefix{link, netip.MustParsePrefix("fe80::/64")} {
			rules = append(rules, driver.FilterRule{Protocol: icmpv6, Remote: remote},
				driver.FilterRule{Protocol: icmpv6, Remote: remote, Ingress: true})
		}
		rules = append(rules, driver.FilterRule{Protocol: icmpv6, Remote: netip.MustParsePrefix("ff02::/16")})
	}
	return rules
}

// defineACLs gives a port the ACLs of its filter. It adds before it removes, and leaves those alone that
// stay, so that no connection that both filters allow is disturbed.
func (g *guest) defineACLs(ctx context.Context, port *nic, i *driver.Interface) error {
	wanted, omitted := aclsOf(i.SwitchPort.Filter)
	var tooMany error
	if len(wanted) > maxACLs { // those that were revoked must go all the same
		tooMany = driver.Errorf(driver.KindExhausted, "the security groups of port %s need more than %d ACLs; "+
			"use prefixes instead of large remote groups", i.ID, maxACLs)
		wanted = wanted[:maxACLs]
	}
	old, err := features[struct {
		acl
		Path                       wmi.Path `wmi:"path"`
		Weight, IdleSessionTimeout uint16
	}](ctx, g, port, aclClass)
	if err != nil {
		return err
	}
	missing, taken := map[acl]bool{}, map[uint16]bool{}
	for _, a := range wanted {
		missing[a] = true
	}
	var stale []wmi.Path
	for _, o := range old {
		taken[o.Weight] = true
		a := o.canonical()
		// An older driver has set no timeout. A replacement may end flows, so it waits until the guest is off.
		outdated := a.Stateful && o.IdleSessionTimeout != a.idleTimeout() && g.isOff() == nil
		if missing[a] && !outdated {
			delete(missing, a)
		} else {
			stale = append(stale, o.Path)
		}
	}
	var added []wmi.Settings
	next := map[uint16]uint16{}
	for _, a := range wanted {
		if !missing[a] {
			continue
		}
		weight := max(a.lowestWeight(), next[a.lowestWeight()])
		for taken[weight] {
			weight++
		}
		next[a.lowestWeight()], added = weight+1, append(added, a.settings(weight))
	}
	if omitted > 0 && len(added)+len(stale) > 0 {
		g.log.Warn("rules that Hyper-V cannot express pass nothing", "port_id", i.ID, "rules", omitted)
	}
	// Revoked rules go also if the new ones cannot be added.
	err = g.addFeatures(ctx, port, len(old), added...)
	return cmp.Or(err, g.removeFeatures(ctx, stale...), tooMany)
}
