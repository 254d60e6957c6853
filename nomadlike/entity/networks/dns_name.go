package networks

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// DefaultDomain is the DNS domain of networks that have none, as in Neutron.
const DefaultDomain = "openstacklocal"

// MaxDNSName is the length of the longest name with its final dot. It leaves room for one more label.
const MaxDNSName = 240

var dnsNameForm = lazyregexp.New(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+$`)

// ValidDNSName reports whether name is a host name in lower case with a final dot.
func ValidDNSName(name string) bool { return len(name) <= MaxDNSName && dnsNameForm.MatchString(name) }

// CanonicalName returns a name in lower case with a final dot.
func CanonicalName(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) + "." }

// Domain returns the DNS domain of the network with a final dot. It is "" if the network has none, or one
// with keywords, which only its ports have in their final form.
func (n *Network) Domain() string {
	if n == nil || strings.Contains(n.DNSDomain, "<") {
		return ""
	}
	return n.DNSDomain
}

// Domain returns the DNS domain of the port or else of its network, with a final dot; "" if neither has one.
func (p *Port) Domain(r state.Reader) string {
	if p.DNSDomain != "" {
		return p.DNSDomain
	}
	return GetNetwork(r, p.NetworkID).Domain()
}

// HostName returns the name of the port in DHCP and DNS, without a domain; "" if it has none.
func (p *Port) HostName() string {
	if strings.HasSuffix(p.DNSName, ".") {
		label, _, _ := strings.Cut(p.DNSName, ".")
		return label
	}
	return cmp.Or(p.DNSName, p.Hostname)
}

// AddressName returns the host name of an address of a port. A port without one is named after the address.
func AddressName(host string, a netip.Addr) string {
	if host != "" {
		return host
	}
	return "host-" + strings.NewReplacer(".", "-", ":", "-").Replace(a.String())
}

// FullName returns a host name in a domain. The host name of an instance may already end in the domain.
func FullName(host, domain string) string {
	if host = strings.ToLower(host) + "."; strings.HasSuffix(host, "."+domain) {
		return host
	}
	return host + domain
}

// checkName refuses a port that has another name than the instance, as Nova does.
func (d Device) checkName(p *Port) error {
	if p.DNSName == "" || strings.EqualFold(p.HostName(), d.Hostname) {
		return nil
	}
	return errorf(ReasonBadRequest, "Port %s not usable for instance %s. Value %s assigned to dns_name attribute "+
		"does not match instance's hostname %s", p.ID, d.ID, p.DNSName, d.Hostname)
}
