// Package fetch downloads images from URLs that users supply, without giving users access to the
// servers' internal network.
//
// The URL is checked against the operator's lists, as is each redirect. The IP address is checked
// when the connection is made, because a host name can resolve to another address after an earlier
// check. Internal addresses (loopback, link-local including the metadata service, private,
// multicast, unspecified, and IPv6 addresses that embed one of them) are refused unless the
// operator has listed the host or the network.
package fetch

import (
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Rules select what may be downloaded, like Glance's [import_filtering_opts]. In each pair of
// lists, a non-empty Allowed list applies and the Disallowed list is ignored.
type Rules struct {
	AllowedSchemes, DisallowedSchemes []string
	AllowedHosts, DisallowedHosts     []string
	AllowedPorts, DisallowedPorts     []int
	// AllowedNetworks and AllowedHosts are the exceptions to the ban on internal addresses.
	AllowedNetworks []netip.Prefix
}

// Defaults returns Glance's defaults: http and https on their standard ports.
func Defaults() Rules {
	return Rules{AllowedSchemes: []string{"http", "https"}, AllowedPorts: []int{80, 443}}
}

func filteringError(text string) error {
	return structs.Errorf(structs.KindInvalid, "URI for web-download does not pass filtering: %s", text)
}

// maxURL limits the length of a URL, because it is stored in the state.
const maxURL = 4096

// Check returns an error unless the scheme, host and port of the URL are permitted. User names and
// passwords in URLs are refused.
func (r *Rules) Check(text string) error {
	u, err := url.Parse(text)
	if err != nil || len(text) > maxURL || u.Opaque != "" || u.User != nil || u.Host == "" {
		return filteringError(text)
	}
	if u.Scheme != "http" && u.Scheme != "https" || !permits(r.AllowedSchemes, r.DisallowedSchemes, u.Scheme) {
		return filteringError(text)
	}
	host, ok := Host(u.Hostname())
	if !ok || !permits(normalizeHosts(r.AllowedHosts), normalizeHosts(r.DisallowedHosts), host) {
		return filteringError(text)
	}
	port, ok := portOf(u)
	if !ok || !permits(r.AllowedPorts, r.DisallowedPorts, port) {
		return filteringError(text)
	}
	return nil
}

// portOf returns the URL's port, by default that of its scheme.
func portOf(u *url.URL) (int, bool) {
	if u.Port() == "" {
		if strings.HasSuffix(u.Host, ":") {
			return 0, false
		}
		return map[string]int{"http": 80, "https": 443}[u.Scheme], true
	}
	n, err := strconv.Atoi(u.Port())
	return n, err == nil && n > 0 && n < 1<<16
}

// permits applies a pair of lists to v.
func permits[T comparable](allowed, disallowed []T, v T) bool {
	if len(allowed) > 0 {
		return slices.Contains(allowed, v)
	}
	return !slices.Contains(disallowed, v)
}

// normalizeHosts converts the operator's entries to the form that Host returns.
func normalizeHosts(hosts []string) []string {
	out := make([]string, len(hosts))
	for n, h := range hosts {
		out[n] = h
		if name, ok := Host(strings.Trim(h, "[]")); ok {
			out[n] = name
		}
	}
	return out
}

var dnsName = lazyregexp.New(`^([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?\.)*[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$`)

// Host normalizes a host: an IP address in its standard notation, a name in lower case without the
// final dot. It returns false for addresses with a zone and for decimal, octal, hexadecimal or
// shortened forms, which some resolvers accept as IPv4 addresses.
func Host(text string) (string, bool) {
	if a, err := netip.ParseAddr(text); err == nil {
		return a.Unmap().String(), a.Zone() == ""
	}
	name := strings.TrimSuffix(strings.ToLower(text), ".")
	if len(name) > 253 || !dnsName.MatchString(name) {
		return "", false
	}
	last := name[strings.LastIndexByte(name, '.')+1:]
	if last[0] >= '0' && last[0] <= '9' { // no top-level domain begins with a digit, but every number does
		return "", false
	}
	return name, true
}

// internalNetworks are the reserved networks that netip has no method for.
var internalNetworks = prefixes("0.0.0.0/8", "100.64.0.0/10", "192.0.0.0/24", "192.0.2.0/24", "192.88.99.0/24",
	"198.18.0.0/15",
	"198.51.100.0/24", "203.0.113.0/24", "240.0.0.0/4",
	"::/96", "64:ff9b:1::/48", "100::/64", "2001::/23", "2001:db8::/32", "2002::/16", "3fff::/20", "5f00::/16",
	"fec0::/10")

// nat64 is the prefix of IPv6 addresses whose last four bytes are an IPv4 address.
var nat64 = netip.MustParsePrefix("64:ff9b::/96")

func prefixes(texts ...string) []netip.Prefix {
	out := make([]netip.Prefix, len(texts))
	for n, t := range texts {
		out[n] = netip.MustParsePrefix(t)
	}
	return out
}

// Internal reports whether an address cannot belong to a public host on the Internet.
func Internal(a netip.Addr) bool {
	if a.Zone() != "" {
		return true
	}
	a = a.Unmap()
	if nat64.Contains(a) {
		b := a.As16()
		return Internal(netip.AddrFrom4([4]byte(b[12:])))
	}
	in := func(p netip.Prefix) bool { return p.Contains(a) }
	return !a.IsGlobalUnicast() || a.IsPrivate() || a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsMulticast() ||
		a.IsUnspecified() || slices.ContainsFunc(internalNetworks, in)
}

// checkAddress returns an error unless a connection to the address of host is permitted.
func (r *Rules) checkAddress(host string, to netip.AddrPort) error {
	a := to.Addr().Unmap()
	listed := slices.Contains(normalizeHosts(r.AllowedHosts), host) || slices.ContainsFunc(r.AllowedNetworks,
		func(p netip.Prefix) bool { return p.Contains(a) })
	switch {
	case Internal(to.Addr()) && !listed:
		return errNoAddress(host)
	case !permits(normalizeHosts(r.AllowedHosts), normalizeHosts(r.DisallowedHosts), host), len(r.AllowedHosts) == 0 &&
		slices.Contains(normalizeHosts(r.DisallowedHosts), a.String()),
		!permits(r.AllowedPorts, r.DisallowedPorts, int(to.Port())):
		return errNoAddress(host)
	}
	return nil
}

// errNoAddress is the same for unknown and for internal names, so that users cannot probe for the
// latter.
func errNoAddress(host string) error {
	return structs.Errorf(structs.KindInvalid, "%s has no address that web-download may access", host)
}
