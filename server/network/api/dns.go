package api

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// dnsName accepts "" and host names, which may have a final dot. It returns them in lower case.
func dnsName(raw any) (string, error) {
	name, err := text(networks.MaxDNSName)(raw)
	name = strings.ToLower(name)
	if err == nil && name != "" && !networks.ValidDNSName(strings.TrimSuffix(name, ".")+".") {
		err = fmt.Errorf("%s is not a valid DNS name (want labels of up to 63 letters, digits and dashes)", show(raw))
	}
	return name, err
}

// dnsDomain accepts "" and domains with a final dot, which may have keywords. It returns them in lower case.
func dnsDomain(raw any) (string, error) {
	domain, err := text(networks.MaxDNSName - 2)(raw)
	domain = strings.ToLower(domain)
	if plain := network.ExpandDomain(domain, "a", "a", "a", "a"); err == nil && domain != "" &&
		!networks.ValidDNSName(plain) {
		want := "labels of up to 63 letters, digits and dashes"
		if networks.ValidDNSName(plain + ".") {
			want = "a final dot"
		}
		err = fmt.Errorf(`%s is not a valid DNS domain (want %s, as in "example.org.")`, show(raw), want)
	}
	return domain, err
}

// dnsAssignment is the name of an address of a port in JSON.
type dnsAssignment struct {
	Address  netip.Addr `json:"ip_address"`
	Hostname string     `json:"hostname"`
	FQDN     string     `json:"fqdn"`
}

func dnsAssignments(v view, p *networks.Port) any {
	all, domain := []dnsAssignment{}, network.PortDomain(v, p)
	for _, ip := range fixedIPsOf(p.FixedIPs) {
		host := networks.AddressName(p.HostName(), ip.Address)
		all = append(all, dnsAssignment{ip.Address, host, networks.FullName(host, domain)})
	}
	return all
}

func networkDNSAttributes() []networkAttribute {
	return []networkAttribute{{name: "dns_domain", use: creates | updates, def: "",
		get: func(_ view, n *networks.Network) any { return n.DNSDomain },
		set: with(dnsDomain, func(n *networks.Network, domain string) { n.DNSDomain = domain })}}
}

func subnetDNSAttributes() []subnetAttribute {
	return []subnetAttribute{{name: "dns_publish_fixed_ip", use: creates | updates, def: false,
		get: func(_ view, s *networks.Subnet) any { return s.PublishFixedIPs },
		set: with(boolean, func(s *network.SubnetSpec, on bool) { s.Subnet.PublishFixedIPs = on })}}
}

func portDNSAttributes() []portAttribute {
	return []portAttribute{
		{name: "dns_name", use: creates | updates, def: "",
			get: func(_ view, p *networks.Port) any { return cmp.Or(p.DNSName, p.Hostname) },
			set: with(dnsName, func(p *networks.PortSpec, name string) { p.Port.DNSName = name })},
		{name: "dns_domain", use: creates | updates, def: "",
			get: func(_ view, p *networks.Port) any { return p.DNSDomain },
			set: with(dnsDomain, func(p *networks.PortSpec, domain string) { p.Port.DNSDomain = domain })},
		{name: "dns_assignment", get: dnsAssignments},
	}
}

func floatingIPDNSAttributes() []floatingIPAttribute {
	return []floatingIPAttribute{
		{name: "dns_name", use: creates, def: "",
			get: func(_ view, f *networks.FloatingIP) any { return f.DNSName },
			set: with(dnsName, func(f *networks.FloatingIPSpec, name string) { f.FloatingIP.DNSName = name })},
		{name: "dns_domain", use: creates, def: "",
			get: func(_ view, f *networks.FloatingIP) any { return f.DNSDomain },
			set: with(dnsDomain, func(f *networks.FloatingIPSpec, domain string) { f.FloatingIP.DNSDomain = domain })},
	}
}
