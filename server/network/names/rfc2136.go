package names

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// markLabel begins the name of the TXT records that say which addresses of a name are the cluster's.
const markLabel = "_kilonova."

// RFC2136 is a DNS server that takes dynamic updates, and transfers its zones, with one TSIG key.
type RFC2136 struct {
	Address   string // HOST:PORT
	KeyName   string
	Algorithm string // such as hmac-sha256
	Secret    string // in base64
	TTL       uint32 // seconds
}

func (RFC2136) carries(netip.Addr) bool { return true }

func (s RFC2136) open(ctx context.Context, mark string) (connection, error) {
	s.KeyName, s.Algorithm = dns.CanonicalName(s.KeyName), dns.CanonicalName(s.Algorithm)
	return &updater{s, ctx, mark}, nil
}

// updater makes a TCP connection for each request, because dns.Conn chains the signatures of its messages.
type updater struct {
	RFC2136
	ctx  context.Context
	mark string
}

// dial signs a message and connects. The caller calls done.
func (u *updater) dial(m *dns.Msg) (c *dns.Conn, done func(), err error) {
	m.SetTsig(u.KeyName, u.Algorithm, 300, time.Now().Unix())
	raw, err := (&net.Dialer{Timeout: sinkTimeout}).DialContext(u.ctx, "tcp", u.Address)
	if err != nil {
		return nil, nil, err
	}
	stop := context.AfterFunc(u.ctx, func() { _ = raw.Close() })
	return &dns.Conn{Conn: raw}, func() { stop(); _ = raw.Close() }, nil
}

func (u *updater) secrets() map[string]string { return map[string]string{u.KeyName: u.Secret} }

func (u *updater) list(zone string) (records, error) {
	m := new(dns.Msg).SetAxfr(zone)
	c, done, err := u.dial(m)
	if err != nil {
		return nil, err
	}
	defer done()
	parts, err := (&dns.Transfer{Conn: c, ReadTimeout: sinkTimeout, TsigSecret: u.secrets()}).In(m, u.Address)
	if err != nil {
		return nil, err
	}
	have, served := records{}, records{}
	for part := range parts {
		if part.Error != nil {
			err = fmt.Errorf("transfer the zone (want a key with allow-transfer): %w", part.Error)
		}
		for _, r := range part.RR {
			name, marked := strings.CutPrefix(dns.CanonicalName(r.Header().Name), markLabel)
			if t, ok := r.(*dns.TXT); ok && marked && len(t.Txt) == 2 && t.Txt[0] == u.mark {
				if a, err := netip.ParseAddr(t.Txt[1]); err == nil {
					have[name] = append(have[name], a)
				}
			} else if kind := r.Header().Rrtype; !marked && (kind == dns.TypeA || kind == dns.TypeAAAA) {
				a, _ := netip.ParseAddr(dns.Field(r, 1))
				served[name] = append(served[name], a)
			}
		}
	}
	for name, marked := range have {
		if slices.ContainsFunc(marked, func(a netip.Addr) bool { return !slices.Contains(served[name], a) }) {
			have[name] = append(marked, netip.Addr{}) // differs from all wanted ones, so the name is written again
		}
	}
	return have, err
}

// replace names each record that it removes, so records that the operator has added to the name stay.
func (u *updater) replace(zone, name string, old, next []netip.Addr) error {
	m := new(dns.Msg).SetUpdate(zone)
	mark := func(a netip.Addr) dns.RR {
		return &dns.TXT{Hdr: header(markLabel+name, dns.TypeTXT, u.TTL), Txt: []string{u.mark, a.String()}}
	}
	if len(old) == 0 {
		m.NameNotUsed([]dns.RR{&dns.ANY{Hdr: dns.RR_Header{Name: name}},
			&dns.ANY{Hdr: dns.RR_Header{Name: markLabel + name}}})
	}
	for _, a := range old {
		if !a.IsValid() {
			continue
		}
		m.Used([]dns.RR{mark(a)}) // fails if the operator or another leader has changed the name
		if !slices.Contains(next, a) {
			m.Remove([]dns.RR{addressRecord(name, a, 0), mark(a)})
		}
	}
	for _, a := range next {
		m.Insert([]dns.RR{addressRecord(name, a, u.TTL), mark(a)})
	}
	c, done, err := u.dial(m)
	if err != nil {
		return err
	}
	defer done()
	client := dns.Client{Net: "tcp", Timeout: sinkTimeout, TsigSecret: u.secrets()}
	switch reply, _, err := client.ExchangeWithConnContext(u.ctx, m, c); {
	case err != nil:
		return err
	case reply.Rcode == dns.RcodeYXDomain:
		return errForeign
	case reply.Rcode != dns.RcodeSuccess:
		return fmt.Errorf("%w: %s", errRefused, dns.RcodeToString[reply.Rcode])
	}
	return nil
}

// finish does nothing, because the server raises the serial itself.
func (u *updater) finish(string, records) error { return nil }
