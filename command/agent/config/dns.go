package config

import (
	"encoding/base64"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network/names"
)

// DNS is the dns block within server: how [published names](dns.md) reach the outside.
type DNS struct {
	// `IP:PORT` at which this server answers queries for the zones, by UDP and TCP.
	Address string `hcl:"address,optional" unset:"it does not listen"`
	// How long resolvers may keep an answer.
	TTL time.Duration `hcl:"ttl,optional" default:"1m" min:"1s" max:"24h"`

	RFC2136 []RFC2136 `hcl:"rfc2136,block" json:"rfc2136"`
	LDAP    []LDAP    `hcl:"ldap,block" json:"ldap"`
}

// RFC2136 is an rfc2136 block within dns: a DNS server that the leader updates. It is the same on every server.
type RFC2136 struct {
	Name string `hcl:"name,label"`
	// `HOST:PORT` of the primary server.
	Address string `hcl:"address,optional" unset:"required"`
	// Zones of that server that get the published names in them.
	Zones []string `hcl:"zones,optional" unset:"required"`
	// Name of a TSIG key that may update and transfer the zones.
	KeyName string `hcl:"key_name,optional" unset:"required"`
	// `hmac-sha256`, `hmac-sha384` or `hmac-sha512`.
	Algorithm string `hcl:"algorithm,optional" default:"hmac-sha256"`
	// The key in base64. It is never replicated, logged or shown.
	Secret string `hcl:"secret,optional" unset:"required, or secret_file" secret:"true"`
	// Absolute path of a file that holds the secret.
	SecretFile string `hcl:"secret_file,optional" json:"-"`
}

// LDAP is an ldap block within dns: a directory that the leader writes to. It is the same on every server.
type LDAP struct {
	Name string `hcl:"name,label"`
	// `ldaps://HOST`, or `ldap://HOST`, which sends the password in the clear. It may have a port.
	URL string `hcl:"url,optional" unset:"required"`
	// Domains whose published names the directory gets.
	Zones []string `hcl:"zones,optional" unset:"required"`
	// Existing entry below which the names are stored.
	BaseDN string `hcl:"base_dn,optional" unset:"required"`
	// User who may search and write below `base_dn`, without a limit on the size of results.
	BindDN string `hcl:"bind_dn,optional" unset:"required"`
	// Its password. It is never replicated, logged or shown.
	Password string `hcl:"password,optional" unset:"required, or password_file" secret:"true"`
	// Absolute path of a file that holds the password.
	PasswordFile string `hcl:"password_file,optional" json:"-"`
	// Absolute path of the PEM certificates to trust.
	CAFile string `hcl:"ca_file,optional" unset:"the system's"`
	// Also store IPv6 addresses. The directory needs the class `dNSDomain2` of PowerDNS.
	IPv6 bool `hcl:"ipv6,optional"`
	// DNS servers that answer from the directory, the primary first. With them each zone gets NS records, and an
	// SOA record whose serial rises with each change.
	NameServers []string `hcl:"name_servers,optional" unset:"you keep these records"`
	// Mailbox of the SOA record, with a dot in place of the `@`.
	Hostmaster string `hcl:"hostmaster,optional" unset:"hostmaster in the zone"`
}

func (r *resolver) dns() {
	const path = "server.dns"
	d := &r.config.Server.DNS
	if _, err := netip.ParseAddrPort(d.Address); err != nil && d.Address != "" {
		r.errorf(path+".address", `invalid address %q (want IP:PORT, for example "192.0.2.1:53")`, d.Address)
	}
	need := func(block, name string, given bool) {
		if !given {
			r.errorf(JoinPath(block, name), "missing")
		}
	}
	for i := range d.RFC2136 {
		s := &d.RFC2136[i]
		own := r.labelled(path+".rfc2136", s.Name)
		r.zones(own, s.Zones)
		need(own, "key_name", s.KeyName != "")
		need(own, "secret", s.Secret+s.SecretFile != "")
		s.Secret = r.secret(own, "secret", s.Secret, s.SecretFile)
		if _, err := base64.StdEncoding.DecodeString(s.Secret); err != nil {
			r.errorf(JoinPath(own, "secret"), "invalid secret (want base64, as tsig-keygen prints it)")
		}
		if _, _, err := net.SplitHostPort(s.Address); err != nil {
			r.errorf(JoinPath(own, "address"), "invalid address %q (want HOST:PORT)", s.Address)
		}
		if !slices.Contains([]string{"hmac-sha256", "hmac-sha384", "hmac-sha512"}, s.Algorithm) {
			r.errorf(JoinPath(own, "algorithm"), "invalid algorithm %q (want hmac-sha256, hmac-sha384 or hmac-sha512)",
				s.Algorithm)
		}
	}
	for i := range d.LDAP {
		s := &d.LDAP[i]
		own := r.labelled(path+".ldap", s.Name)
		r.zones(own, s.Zones)
		need(own, "base_dn", s.BaseDN != "")
		need(own, "bind_dn", s.BindDN != "")
		need(own, "password", s.Password+s.PasswordFile != "")
		s.Password = r.secret(own, "password", s.Password, s.PasswordFile)
		if u, err := url.Parse(s.URL); err != nil || u.Scheme != "ldap" && u.Scheme != "ldaps" || u.Host == "" ||
			u.User != nil {
			r.errorf(JoinPath(own, "url"), "invalid URL (want ldaps://HOST or ldap://HOST, without credentials)")
		}
		if s.CAFile != "" {
			r.absolute(JoinPath(own, "ca_file"), s.CAFile)
		}
		if s.CAFile != "" && strings.HasPrefix(s.URL, "ldap:") {
			r.notef("%s sends its password in the clear, and does not use ca_file (want ldaps://)", own)
		}
		r.soa(own, s)
	}
}

// soa checks the names for a directory's SOA records, and gives them their final dots.
func (r *resolver) soa(block string, s *LDAP) {
	canonical := func(setting, name string) string {
		full := networks.CanonicalName(name)
		if !networks.ValidDNSName(full) {
			r.errorf(JoinPath(block, setting), `invalid name %q (want one like "dns.example.org")`, name)
		}
		return full
	}
	for i, name := range s.NameServers {
		s.NameServers[i] = canonical("name_servers", name)
		if slices.Contains(s.NameServers[:i], s.NameServers[i]) {
			r.errorf(JoinPath(block, "name_servers"), "has %q twice", name)
		}
	}
	if s.Hostmaster == "" {
		return
	}
	s.Hostmaster = canonical("hostmaster", s.Hostmaster)
	if len(s.NameServers) == 0 {
		r.errorf(JoinPath(block, "hostmaster"), "has no effect without name_servers")
	}
}

// zones checks the zones of a sink, and gives them their final dots.
func (r *resolver) zones(block string, zones []string) {
	if len(zones) == 0 {
		r.errorf(JoinPath(block, "zones"), `missing (want, for example, ["example.org"])`)
	}
	for i, zone := range zones {
		if zones[i] = networks.CanonicalName(zone); !networks.ValidDNSName(zones[i]) {
			r.errorf(JoinPath(block, "zones"), `invalid zone %q (want a domain, for example "example.org")`, zone)
		}
	}
}

// Seconds returns the TTL of records.
func (d *DNS) Seconds() uint32 { return uint32(d.TTL / time.Second) }

// Pushers returns one pusher for each sink.
func (d *DNS) Pushers(logger hclog.Logger) (all []names.Pusher, err error) {
	for _, s := range d.RFC2136 {
		all = append(all, names.Pusher{Name: "rfc2136 " + s.Name, Zones: s.Zones,
			Logger: logger.With("rfc2136", s.Name), Sink: names.RFC2136{
				Address: s.Address, KeyName: s.KeyName, Algorithm: s.Algorithm, Secret: s.Secret, TTL: d.Seconds()}})
	}
	for _, s := range d.LDAP {
		transport, err := trusting(s.CAFile)
		if err != nil {
			return nil, err
		}
		all = append(all, names.Pusher{Name: "ldap " + s.Name, Zones: s.Zones,
			Logger: logger.With("ldap", s.Name), Sink: names.LDAP{
				URL: s.URL, TLS: transport.(*http.Transport).TLSClientConfig, BindDN: s.BindDN, Password: s.Password,
				BaseDN: s.BaseDN, IPv6: s.IPv6, NameServers: s.NameServers, Hostmaster: s.Hostmaster,
				TTL: d.Seconds()}})
	}
	return all, nil
}
