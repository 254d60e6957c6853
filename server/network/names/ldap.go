package names

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/go-ldap/ldap/v3"
)

// LDAP is a directory with one dNSDomain entry for each name, directly below BaseDN. The description of an
// entry is its mark.
type LDAP struct {
	URL      string
	TLS      *tls.Config // for ldaps; nil trusts the system's CAs
	BindDN   string
	Password string
	BaseDN   string
	// IPv6 says that the directory has the class dNSDomain2, without which it cannot store IPv6 addresses.
	IPv6 bool
	// NameServers, if set, gives each zone an SOA record and NS records. The first one is the primary.
	NameServers []string
	Hostmaster  string // the SOA's mailbox, as a name; "" is hostmaster in the zone
	TTL         uint32 // of negative answers
}

func (s LDAP) carries(a netip.Addr) bool { return a.Is4() || s.IPv6 }

func (s LDAP) open(ctx context.Context, mark string) (connection, error) {
	c, err := ldap.DialURL(s.URL, ldap.DialWithDialer(&net.Dialer{Timeout: sinkTimeout}), ldap.DialWithTLSConfig(s.TLS))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	c.SetTimeout(sinkTimeout)
	if err := c.Bind(s.BindDN, s.Password); err != nil {
		return nil, fmt.Errorf("bind as %s: %w", s.BindDN, err)
	}
	return &directory{s, c, mark}, nil
}

type directory struct {
	LDAP
	conn *ldap.Conn
	mark string
}

func (d *directory) search(filter string, values ...any) ([]*ldap.Entry, error) {
	for i, v := range values {
		values[i] = ldap.EscapeFilter(fmt.Sprint(v))
	}
	found, err := d.conn.SearchWithPaging(&ldap.SearchRequest{BaseDN: d.BaseDN, Scope: ldap.ScopeWholeSubtree,
		Filter:     fmt.Sprintf(filter, values...),
		Attributes: []string{"dc", "description", "aRecord", "aAAARecord", "sOARecord"}}, 200)
	if err != nil {
		return nil, fmt.Errorf("search below %s: %w", d.BaseDN, err)
	}
	return found.Entries, nil
}

func (d *directory) list(zone string) (records, error) {
	entries, err := d.search("(&(description=%s)(|(dc=*.%s)(dc=%[2]s)))", d.mark, strings.TrimSuffix(zone, "."))
	have := records{}
	for _, e := range entries {
		name := e.GetEqualFoldAttributeValue("dc") + "."
		for _, text := range append(e.GetEqualFoldAttributeValues("aRecord"),
			e.GetEqualFoldAttributeValues("aAAARecord")...) {
			a, _ := netip.ParseAddr(text) // an invalid one differs from all wanted ones
			have[name] = append(have[name], a)
		}
		if have[name] == nil { // the entry exists all the same
			have[name] = []netip.Addr{{}}
		}
	}
	return have, err
}

func (d *directory) replace(_, name string, old, next []netip.Addr) error {
	name = strings.TrimSuffix(name, ".")
	var v4, v6 []string
	for _, a := range next {
		if a.Is4() {
			v4 = append(v4, a.String())
		} else {
			v6 = append(v6, a.String())
		}
	}
	if len(old) == 0 {
		return d.add(name, v4, v6)
	}
	switch own, err := d.search("(&(description=%s)(dc=%s))", d.mark, name); {
	case err != nil:
		return err
	case len(own) == 0:
		return fmt.Errorf("%w: the entry has lost its mark", errRefused)
	case len(next) == 0:
		return refusal(d.conn.Del(ldap.NewDelRequest(own[0].DN, nil)))
	default:
		change := ldap.NewModifyRequest(own[0].DN, nil)
		change.Replace("aRecord", v4)
		if d.IPv6 {
			change.Replace("aAAARecord", v6)
		}
		return refusal(d.conn.Modify(change))
	}
}

func (d *directory) add(name string, v4, v6 []string) error {
	others, err := d.search("(&(|(associatedDomain=%s)(dc=%[1]s))(!(description=%s)))", name, d.soaMark())
	if err != nil {
		return err
	} else if len(others) > 0 {
		return errForeign
	}
	return d.create(name, name, map[string][]string{"description": {d.mark}, "aRecord": v4, "aAAARecord": v6})
}

// create adds the entry dc with records of a domain.
func (d *directory) create(dc, domain string, attributes map[string][]string) error {
	class := "dNSDomain"
	if d.IPv6 {
		class = "dNSDomain2"
	}
	entry := ldap.NewAddRequest("dc="+dc+","+d.BaseDN, nil) // a valid name needs no escapes
	entry.Attribute("objectClass", []string{class, "domainRelatedObject"})
	entry.Attribute("dc", []string{dc})
	entry.Attribute("associatedDomain", []string{domain})
	for attribute, values := range attributes {
		if len(values) > 0 {
			entry.Attribute(attribute, values)
		}
	}
	return refusal(d.conn.Add(entry))
}

// refusal marks the errors that the server has sent. The codes from ErrorNetwork on are the library's own.
func refusal(err error) error {
	if e, ok := err.(*ldap.Error); ok && e.ResultCode < ldap.ErrorNetwork {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	return err
}
