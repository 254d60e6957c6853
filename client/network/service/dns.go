package service

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
)

// nameTTL is the number of seconds for which instances may keep an answer about the network.
const nameTTL = 10

// maxDatagram limits the bytes of an answer by UDP, so that it is not fragmented. Instances get
// longer ones by TCP.
const maxDatagram = 1232

// forwardTimeout is the time that one of the host's resolvers has to answer.
const forwardTimeout = 3 * time.Second

const resolverFile = "/etc/resolv.conf"

// hostResolvers returns the DNS servers that the host itself uses.
func hostResolvers() ([]string, error) {
	c, err := dns.ClientConfigFromFile(resolverFile)
	if err != nil {
		return nil, err
	}
	if len(c.Servers) == 0 {
		return nil, fmt.Errorf("%s names no server", resolverFile)
	}
	var all []string
	for _, s := range c.Servers {
		all = append(all, net.JoinHostPort(s, c.Port))
	}
	return all, nil
}

// names has the names of a network in lower case, with a final dot.
type names struct {
	addresses map[string][]netip.Addr
	reverse   map[string]string // names in in-addr.arpa and ip6.arpa
	groups    map[groupName]members
}

// hosts iterates over all known addresses of the network, with the host names of instances.
func (n *network) hosts() iter.Seq2[netip.Addr, string] {
	return func(yield func(netip.Addr, string) bool) {
		for i := range n.Ports {
			for _, ip := range n.Ports[i].FixedIPs {
				if !yield(ip.Address, n.Ports[i].Hostname) {
					return
				}
			}
		}
		for i := range n.Remote {
			for _, a := range n.Remote[i].Addresses {
				if !yield(a, n.Remote[i].Hostname) {
					return
				}
			}
		}
		for _, ip := range n.ServiceIPs {
			if !yield(ip.Address, "") {
				return
			}
		}
		for i := range n.routers {
			for _, one := range n.routers[i].Interfaces {
				for _, a := range one.Addresses {
					if one.NetworkID == n.ID && !yield(a.Addr(), "") {
						return
					}
				}
			}
		}
	}
}

func (n *network) newNames() *names {
	all := &names{addresses: map[string][]netip.Addr{}, reverse: map[string]string{}, groups: n.groups()}
	for a, of := range n.hosts() {
		host := strings.ToLower(networks.AddressName(of, a))
		full := host + "." + dns.CanonicalName(n.domain)
		known := []string{full}
		if n.Domain != "" { // other names in it are forwarded, because the domain may exist outside, too
			full = networks.FullName(host, n.Domain)
			known = append(known, full)
		}
		// On a shared network, an instance with the name www.example.org must not get that site's traffic.
		if !strings.Contains(host, ".") {
			known = append(known, host+".", host+"."+guestdata.DefaultDomain+".") // as in its metadata
		}
		for _, name := range known {
			if !slices.Contains(all.addresses[name], a) { // a migrating port is on two hosts
				all.addresses[name] = append(all.addresses[name], a)
			}
		}
		if reverse, err := dns.ReverseAddr(a.String()); err == nil {
			all.reverse[reverse] = full
		}
	}
	return all
}

// newReply returns an empty reply. Clients that use EDNS expect the server to do so, too.
func newReply(query *dns.Msg) *dns.Msg {
	reply := new(dns.Msg).SetReply(query)
	reply.RecursionAvailable = true
	if o := query.IsEdns0(); o != nil {
		reply.SetEdns0(dns.DefaultMsgSize, o.Do())
	}
	return reply
}

// resolve answers a query about the network, or returns nil if it is about something else.
func (n *network) resolve(query *dns.Msg, source netip.Addr) *dns.Msg {
	q, known := query.Question[0], n.names()
	if q.Qclass != dns.ClassINET {
		return nil
	}
	name, domain := dns.CanonicalName(q.Name), dns.CanonicalName(n.domain)
	reply := newReply(query)
	reply.Authoritative = true
	header := dns.RR_Header{Name: q.Name, Class: dns.ClassINET, Ttl: nameTTL}
	asks := func(kind uint16) bool { return q.Qtype == kind || q.Qtype == dns.TypeANY }

	if target := known.reverse[name]; target != "" {
		if asks(dns.TypePTR) {
			header.Rrtype = dns.TypePTR
			reply.Answer = append(reply.Answer, &dns.PTR{Hdr: header, Ptr: target})
		}
		return reply
	}
	addresses := known.addresses[name]
	if group, ok := groupOf(name, domain); ok { // no host name can take its place
		addresses, header.Ttl = n.groupAddresses(group, source), groupTTL
	}
	if len(addresses) == 0 && !dns.IsSubDomain(domain, name) {
		return nil
	}
	for _, a := range addresses {
		switch {
		case a.Is4() && asks(dns.TypeA):
			header.Rrtype = dns.TypeA
			reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: a.AsSlice()})
		case a.Is6() && asks(dns.TypeAAAA):
			header.Rrtype = dns.TypeAAAA
			reply.Answer = append(reply.Answer, &dns.AAAA{Hdr: header, AAAA: a.AsSlice()})
		}
	}
	if len(addresses) == 0 && name != domain {
		reply.Rcode = dns.RcodeNameError
	}
	if len(reply.Answer) == 0 { // says how long the absence may be remembered
		reply.Ns = []dns.RR{&dns.SOA{Hdr: dns.RR_Header{Name: domain, Rrtype: dns.TypeSOA, Class: dns.ClassINET,
			Ttl: header.Ttl}, Ns: domain, Mbox: "hostmaster." + domain, Serial: 1, Refresh: 3600, Retry: 600,
			Expire: 86400, Minttl: header.Ttl}}
	}
	return reply
}

// dnsHandler answers queries until the context ends.
func (v *server) dnsHandler(ctx context.Context) dns.Handler {
	forwarding := newQuota()
	return dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := v.answerQuery(ctx, w.RemoteAddr(), query, forwarding)
		size := dns.MaxMsgSize
		if w.RemoteAddr().Network() == "udp" {
			size = dns.MinMsgSize
			if o := query.IsEdns0(); o != nil {
				size = max(size, min(int(o.UDPSize()), maxDatagram))
			}
		}
		reply.Truncate(size)
		_ = w.WriteMsg(reply) // the instance asks again
	})
}

// answerQuery answers a query about the network. The host's resolvers answer the others, a few at a
// time for each instance.
func (v *server) answerQuery(ctx context.Context, client net.Addr, query *dns.Msg, forwarding *quota) *dns.Msg {
	if len(query.Question) != 1 { // a message can end after a header that announces a question
		return new(dns.Msg).SetRcodeFormatError(query)
	}
	if reply := v.network.Load().resolve(query, sourceOf(client)); reply != nil {
		return reply
	}
	if source := sourceOf(client); forwarding.take(source) {
		defer forwarding.give(source)
		reply, err := v.forward(ctx, client.Network(), query)
		if err == nil {
			return reply
		}
		if ctx.Err() == nil {
			v.log.Debug("DNS query failed", "name", query.Question[0].Name, "err", err)
		}
	}
	reply := newReply(query)
	reply.Rcode = dns.RcodeServerFailure
	return reply
}

// forward asks the host's resolvers in turn. This goroutine is in the network namespace of the
// process, so its sockets are.
func (v *server) forward(ctx context.Context, protocol string, query *dns.Msg) (*dns.Msg, error) {
	resolvers, err := v.cfg.Resolvers()
	if err != nil {
		return nil, err
	}
	asked := query.Copy()
	asked.Id = dns.Id() // instances may use predictable ones
	client := dns.Client{Net: protocol, Timeout: forwardTimeout}
	errs := []error{errors.New("no resolver answered")}
	for _, r := range resolvers {
		answer, _, err := client.ExchangeContext(ctx, asked, r)
		if err == nil {
			answer.Id = query.Id
			return answer, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}
