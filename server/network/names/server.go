// Package names gives the published names of instances and floating IPs to the outside. It answers DNS
// queries for their zones, and copies them to an operator's DNS server or LDAP directory.
package names

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/miekg/dns"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// The times of SOA records, in seconds.
const (
	soaRefresh = 3600
	soaRetry   = 600
	soaExpire  = 86400
)

const (
	// maxDatagram limits the bytes of an answer by UDP, so that it is not fragmented.
	maxDatagram = 1232
	// maxAddresses limits the addresses of a name, so that they and their marks fit into one update.
	maxAddresses = 100
)

// Server answers queries for the zones with authority, and refuses all others.
type Server struct {
	state   func() state.Reader
	ttl     uint32
	packets net.PacketConn
	streams net.Listener
}

// Listen opens a UDP and a TCP socket. ttl is in seconds. Run closes the sockets.
func Listen(address string, ttl uint32, read func() state.Reader) (*Server, error) {
	streams, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen for DNS queries: %w", err)
	}
	packets, err := net.ListenPacket("udp", streams.Addr().String())
	if err != nil {
		_ = streams.Close()
		return nil, fmt.Errorf("listen for DNS queries: %w", err)
	}
	return &Server{read, ttl, packets, streams}, nil
}

// Addr returns the address of both sockets.
func (s *Server) Addr() string { return s.streams.Addr().String() }

// Run answers queries until the context ends.
func (s *Server) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, v := range []*dns.Server{{PacketConn: s.packets}, {Listener: s.streams}} {
		v.Handler = s
		v.NotifyStartedFunc = func() { // Shutdown fails before the start
			wg.Go(func() {
				<-ctx.Done()
				_ = v.Shutdown()
			})
		}
		wg.Go(func() { _ = v.ActivateAndServe() })
	}
	wg.Wait()
}

// ServeDNS implements dns.Handler.
func (s *Server) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	reply, size := s.answer(s.state(), query), dns.MinMsgSize
	if o := query.IsEdns0(); o != nil {
		reply.SetEdns0(maxDatagram, false)
		size = min(int(o.UDPSize()), maxDatagram)
	}
	if w.RemoteAddr().Network() != "udp" {
		size = dns.MaxMsgSize
	}
	reply.Truncate(size)
	_ = w.WriteMsg(reply) // the client asks again
}

func (s *Server) answer(rd state.Reader, query *dns.Msg) *dns.Msg {
	reply := new(dns.Msg).SetReply(query)
	if len(query.Question) != 1 {
		return reply.SetRcodeFormatError(query)
	}
	q := query.Question[0]
	name := dns.CanonicalName(q.Name)
	z := networks.DNSZoneOf(rd, name)
	if z == nil || !dns.IsSubDomain(z.Name, name) || query.Opcode != dns.OpcodeQuery || q.Qclass != dns.ClassINET ||
		q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		return reply.SetRcode(query, dns.RcodeRefused)
	}
	reply.Authoritative = true
	soa := &dns.SOA{Hdr: header(z.Name, dns.TypeSOA, s.ttl), Ns: z.Name, Mbox: "hostmaster." + z.Name,
		Serial: uint32(rd.Index()), Refresh: soaRefresh, Retry: soaRetry, Expire: soaExpire, Minttl: s.ttl}
	var all []dns.RR
	for i, ns := range z.NameServers {
		if i == 0 {
			soa.Ns = ns
		}
		if name == z.Name {
			all = append(all, &dns.NS{Hdr: header(q.Name, dns.TypeNS, s.ttl), Ns: ns})
		}
	}
	switch {
	case name == z.Name:
		all = append(all, soa)
	case networks.ValidDNSName(name) && exists(rd, name):
		for _, a := range addressesOf(rd, name) {
			all = append(all, addressRecord(q.Name, a, s.ttl))
		}
	default:
		reply.Rcode = dns.RcodeNameError
	}
	reply.Answer = slices.DeleteFunc(all, func(r dns.RR) bool {
		return q.Qtype != dns.TypeANY && q.Qtype != r.Header().Rrtype
	})
	if len(reply.Answer) == 0 {
		reply.Ns = []dns.RR{soa}
	}
	return reply
}

// exists reports whether a name, or one below it, has records. Resolvers take NXDOMAIN to cover both.
func exists(rd state.Reader, name string) bool {
	for range networks.PublishedBelow(rd, name) {
		return true
	}
	for z := range networks.DNSZones(rd) {
		if strings.HasSuffix(z.Name, name) && dns.IsSubDomain(name, z.Name) {
			return true
		}
	}
	return false
}

// addressesOf returns the sorted addresses of a name.
func addressesOf(rd state.Reader, name string) (all []netip.Addr) {
	for v := range networks.PublishedRecords(rd, name) {
		if all = append(all, v.Addresses...); len(all) >= maxAddresses {
			break
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all[:min(len(all), maxAddresses)])
}

func header(name string, kind uint16, ttl uint32) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET, Ttl: ttl}
}

func addressRecord(name string, a netip.Addr, ttl uint32) dns.RR {
	if a.Is4() {
		return &dns.A{Hdr: header(name, dns.TypeA, ttl), A: a.AsSlice()}
	}
	return &dns.AAAA{Hdr: header(name, dns.TypeAAAA, ttl), AAAA: a.AsSlice()}
}
