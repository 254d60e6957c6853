package service

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestResolve(t *testing.T) {
	t.Parallel()
	n := newSample(t, nil)
	for _, c := range []struct {
		name  string
		kind  uint16
		want  string // data of the answers
		rcode int
	}{
		{"web-1.openstacklocal.", dns.TypeA, "10.0.0.11 10.0.0.12", dns.RcodeSuccess},
		{"WEB-1.OpenStackLocal.", dns.TypeA, "10.0.0.11 10.0.0.12", dns.RcodeSuccess},
		{"db.novalocal.", dns.TypeA, "10.0.0.21", dns.RcodeSuccess},
		{"web-1.", dns.TypeA, "10.0.0.11 10.0.0.12", dns.RcodeSuccess},
		{"db.openstacklocal.", dns.TypeAAAA, "fd00:2::21", dns.RcodeSuccess},
		{"db.openstacklocal.", dns.TypeANY, "10.0.0.21 fd00:2::21", dns.RcodeSuccess},
		{"db.openstacklocal.", dns.TypeMX, "", dns.RcodeSuccess},
		{"host-10-0-1-11.openstacklocal.", dns.TypeA, "10.0.1.11", dns.RcodeSuccess},
		{"host-10-0-1-11.openstacklocal.", dns.TypeAAAA, "", dns.RcodeSuccess},
		{"host-10-0-0-1.openstacklocal.", dns.TypeA, "10.0.0.1", dns.RcodeSuccess}, // router
		{"host-10-0-0-2.openstacklocal.", dns.TypeA, "10.0.0.2", dns.RcodeSuccess}, // these services
		{"nobody.openstacklocal.", dns.TypeA, "", dns.RcodeNameError},
		{"openstacklocal.", dns.TypeA, "", dns.RcodeSuccess},
		{"11.0.0.10.in-addr.arpa.", dns.TypePTR, "web-1.openstacklocal.", dns.RcodeSuccess},
		{"11.0.0.10.in-addr.arpa.", dns.TypeA, "", dns.RcodeSuccess},
		{"21.0.0.10.in-addr.arpa.", dns.TypePTR, "db.openstacklocal.", dns.RcodeSuccess},
	} {
		reply := n.resolve(new(dns.Msg).SetQuestion(c.name, c.kind), addr("10.0.0.11"))
		require.NotNil(t, reply, c.name)
		var got []string
		for _, r := range reply.Answer {
			require.Equal(t, c.name, r.Header().Name)
			got = append(got, strings.TrimPrefix(r.String(), r.Header().String()))
		}
		require.Equal(t, c.want, strings.Join(got, " "), c.name)
		require.Equal(t, c.rcode, reply.Rcode, c.name)
		_, err := reply.Pack()
		require.NoError(t, err)
	}
	for _, name := range []string{"example.org.", "org.", ".", "99.0.0.10.in-addr.arpa.", "xopenstacklocal."} {
		require.Nil(t, n.resolve(new(dns.Msg).SetQuestion(name, dns.TypeA), addr("10.0.0.11")), name)
	}
}

// writer keeps the reply to a query by UDP.
type writer struct {
	dns.ResponseWriter
	reply *dns.Msg
}

func (w *writer) RemoteAddr() net.Addr { return &net.UDPAddr{IP: net.IP{10, 0, 0, 11}, Port: 1000} }

func (w *writer) WriteMsg(m *dns.Msg) error {
	w.reply = m
	_, err := m.Pack()
	return err
}

// TestQueriesWithoutAnswer checks replies if nobody knows the answer. The header of a message can
// announce a question that does not follow.
func TestQueriesWithoutAnswer(t *testing.T) {
	t.Parallel()
	v := &server{log: hclog.NewNullLogger(), cfg: &Config{Resolvers: func() ([]string, error) {
		return nil, errors.New("no resolvers")
	}}}
	v.network.Store(newSample(t, nil))
	empty := new(dns.Msg)
	require.NoError(t, empty.Unpack([]byte{0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0}))
	for want, query := range map[int]*dns.Msg{dns.RcodeFormatError: empty,
		dns.RcodeServerFailure: new(dns.Msg).SetQuestion("example.org.", dns.TypeA).SetEdns0(1232, false)} {
		w := &writer{}
		v.dnsHandler(context.Background()).ServeDNS(w, query)
		require.Equal(t, want, w.reply.Rcode)
		require.Equal(t, query.Id, w.reply.Id)
		require.Equal(t, query.IsEdns0() != nil, w.reply.IsEdns0() != nil)
	}
}

func TestInstancesCannotTakeOutsideNames(t *testing.T) {
	t.Parallel()
	n := newSample(t, func(n *networks.HostNetwork) { n.Remote[0].Hostname = "www.example.org" })
	require.Nil(t, n.resolve(new(dns.Msg).SetQuestion("www.example.org.", dns.TypeA), addr("10.0.0.11")))
}

// askGroup asks as the first port of sample, and returns the addresses and the reply.
func askGroup(t *testing.T, n *network, query *dns.Msg) (found []string, reply *dns.Msg) {
	v, w := &server{}, &writer{}
	v.network.Store(n)
	v.dnsHandler(t.Context()).ServeDNS(w, query)
	for _, r := range w.reply.Answer {
		require.EqualValues(t, groupTTL, r.Header().Ttl)
		found = append(found, r.(*dns.A).A.String())
	}
	return found, w.reply
}

func member(project structs.ProjectID, rank networks.Rank, address string) networks.RemotePort {
	return networks.RemotePort{ProjectID: project, Group: "web.shop", Rank: rank,
		Addresses: []netip.Addr{addr(address)}}
}

func TestGroupHasItsBestMembers(t *testing.T) {
	t.Parallel()
	const none, running, available = networks.RankNone, networks.RankRunning, networks.RankAvailable
	for name, c := range map[string]struct {
		local, remote networks.Rank
		inactive      bool
		want          []string
	}{
		"available":  {available, available, false, []string{"10.0.1.11", "10.0.0.31"}},
		"local":      {available, running, false, []string{"10.0.1.11"}},
		"remote":     {running, available, false, []string{"10.0.0.31"}},
		"running":    {running, running, false, []string{"10.0.1.11", "10.0.0.31"}},
		"one is off": {none, running, false, []string{"10.0.0.31"}},
		"migrating":  {available, running, true, []string{"10.0.0.31"}},
		"all off":    {none, none, false, nil},
	} {
		n := newSample(t, func(n *networks.HostNetwork) {
			n.Ports[0].ProjectID, n.Ports[1].ProjectID, n.Ports[1].Inactive = "p", "p", c.inactive
			n.Ports[1].Member = &networks.Member{Name: "web.shop", Rank: c.local}
			n.Remote[0].Hostname = "web.shop.job"
			n.Remote = append(n.Remote, member("p", c.remote, "10.0.0.31"), member("other", available, "10.0.0.32"))
		})
		query := new(dns.Msg).SetQuestion("Web.Shop.job.openstacklocal.", dns.TypeA)
		found, reply := askGroup(t, n, query)
		require.ElementsMatch(t, c.want, found, name)
		if c.want == nil {
			require.Equal(t, dns.RcodeNameError, reply.Rcode)
			require.EqualValues(t, groupTTL, reply.Ns[0].(*dns.SOA).Minttl)
		}
		require.Equal(t, dns.RcodeNameError, n.resolve(query, addr("10.0.0.99")).Rcode, "no port has this address")
		n.Ports[0].ProjectID = "third"
		found, _ = askGroup(t, n, query)
		require.Empty(t, found, name)
	}
}

func TestLargeGroup(t *testing.T) {
	t.Parallel()
	n := newSample(t, func(n *networks.HostNetwork) {
		n.Ports[0].ProjectID = "p"
		for i := range 5000 {
			n.Remote = append(n.Remote, member("p", networks.RankAvailable, fmt.Sprintf("10.1.%d.%d", i/250, i%250)))
		}
	})
	query := new(dns.Msg).SetQuestion("web.shop.job.openstacklocal.", dns.TypeA)
	whole := n.resolve(query, addr("10.0.0.11"))
	whole.Truncate(dns.MaxMsgSize)
	require.False(t, whole.Truncated)
	require.Len(t, whole.Answer, maxGroupAddresses)

	first, reply := askGroup(t, n, query)
	require.True(t, reply.Truncated)
	require.Greater(t, len(first), 20)
	require.LessOrEqual(t, reply.Len(), dns.MinMsgSize)
	second, reply := askGroup(t, n, query.SetEdns0(4096, false))
	require.LessOrEqual(t, reply.Len(), maxDatagram)
	require.NotEqual(t, first, second[:len(first)])
}

func TestDomainOfTheNetwork(t *testing.T) {
	t.Parallel()
	n := newSample(t, func(n *networks.HostNetwork) { n.Domain = "blue.example.org." })
	ask := func(name string, kind uint16) *dns.Msg {
		return n.resolve(new(dns.Msg).SetQuestion(name, kind), addr("10.0.0.11"))
	}
	for _, name := range []string{"db.blue.example.org.", "db.openstacklocal.", "db."} {
		require.Equal(t, "10.0.0.21", ask(name, dns.TypeA).Answer[0].(*dns.A).A.String())
	}
	require.Equal(t, "db.blue.example.org.", ask("21.0.0.10.in-addr.arpa.", dns.TypePTR).Answer[0].(*dns.PTR).Ptr)
	require.Nil(t, ask("mail.blue.example.org.", dns.TypeA), "the host's resolvers may know it")
	require.Equal(t, []string{"blue.example.org", "openstacklocal"}, n.searchList())
}
