package names

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// cluster has the zone example.org, and a network whose fixed IPs are published in it.
type cluster struct {
	t    *testing.T
	core *coretest.Core
}

func propose[Request, Result any](c *cluster, command fsm.Command[Request, Result], r *Request) {
	c.t.Helper()
	require.NoError(c.t, fsmtest.Propose(c.core, command, r))
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t, coretest.New()}
	s := *settings.GetClusterSettings(c.core.Stale())
	s.ClusterID = "one"
	propose(c, settings.ClusterSettingsSet, &settings.ClusterSettingsRequest{Settings: s})
	propose(c, networks.DNSZoneSet, &networks.DNSZoneRequest{Zone: networks.DNSZone{Name: "example.org.",
		Projects: []structs.ProjectID{"p"}, NameServers: []string{"ns.example.net."}}})
	own := networks.Resource{ProjectID: "p"}
	propose(c, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{{Resource: own,
		ID: "n", Type: networks.TypeFlat, PhysicalNetwork: "lab", DNSDomain: "example.org."}}})
	for _, cidr := range []string{"10.0.0.0/24", "fd00::/64"} {
		propose(c, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{{Resource: own,
			ID: structs.SubnetID(cidr), NetworkID: "n", CIDR: netip.MustParsePrefix(cidr), NoDHCP: true}}})
	}
	return c
}

// add makes a port, whose id is its address.
func (c *cluster) add(name, address string) {
	c.t.Helper()
	propose(c, networks.PortCreate, &networks.PortCreateRequest{Ports: []networks.PortSpec{{Port: networks.Port{
		Resource: networks.Resource{ProjectID: "p"}, ID: structs.PortID(address), NetworkID: "n", DNSName: name,
		FixedIPs: []networks.FixedIP{{Address: netip.MustParseAddr(address)}}}}}})
}

func (c *cluster) remove(address string) {
	c.t.Helper()
	propose(c, networks.PortDelete, &networks.PortDeleteRequest{ID: structs.PortID(address)})
}

// background calls run until the test ends or stop is called.
func background(t *testing.T, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { run(ctx) })
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

// data returns the data of records.
func data(records []dns.RR) (all []string) {
	for _, r := range records {
		all = append(all, strings.TrimPrefix(r.String(), r.Header().String()))
	}
	return all
}

func TestServer(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.add("web", "10.0.0.5")
	c.add("web", "10.0.0.6")
	c.add("web", "fd00::5")
	c.add("a.b", "10.0.0.7")
	c.add("gone", "10.0.0.8")
	c.remove("10.0.0.8")
	s, err := Listen("127.0.0.1:0", 60, c.core.Stale)
	require.NoError(t, err)
	background(t, s.Run)
	for _, q := range []struct {
		name  string
		kind  uint16
		want  string
		rcode int
	}{
		{"Web.Example.org.", dns.TypeA, "10.0.0.5 10.0.0.6", dns.RcodeSuccess},
		{"web.example.org.", dns.TypeAAAA, "fd00::5", dns.RcodeSuccess},
		{"web.example.org.", dns.TypeMX, "", dns.RcodeSuccess},
		{"b.example.org.", dns.TypeA, "", dns.RcodeSuccess},
		{"example.org.", dns.TypeNS, "ns.example.net.", dns.RcodeSuccess},
		{"gone.example.org.", dns.TypeA, "", dns.RcodeNameError},
		{`\000.example.org.`, dns.TypeA, "", dns.RcodeNameError},
		{`a\.example.org.`, dns.TypeA, "", dns.RcodeRefused},
		{"example.org.", dns.TypeAXFR, "", dns.RcodeRefused},
		{"example.net.", dns.TypeA, "", dns.RcodeRefused},
		{".", dns.TypeNS, "", dns.RcodeRefused},
	} {
		for _, protocol := range []string{"udp", "tcp"} {
			reply, _, err := (&dns.Client{Net: protocol}).Exchange(new(dns.Msg).SetQuestion(q.name, q.kind), s.Addr())
			require.NoError(t, err, q.name)
			require.Equal(t, q.rcode, reply.Rcode, q.name)
			require.Equal(t, q.want, strings.Join(data(reply.Answer), " "), q.name)
			require.Equal(t, q.rcode != dns.RcodeRefused, reply.Authoritative, q.name)
			require.Equal(t, q.want == "" && reply.Authoritative, len(reply.Ns) == 1, q.name)
			require.False(t, reply.RecursionAvailable)
		}
	}
	_, err = Listen(s.Addr(), 60, c.core.Stale)
	require.ErrorContains(t, err, "listen for DNS queries")
}

// closedSink cannot be opened.
type closedSink struct{ Sink }

var errOpened = errors.New("opened")

func (closedSink) open(context.Context, string) (connection, error) { return nil, errOpened }

func TestRestoredCloudPushesOnlyAfterItsTakeOver(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	p := &Pusher{Sink: closedSink{}, Zones: []string{"example.org."}}
	c.core.Write(backups.Restored)
	require.ErrorIs(t, p.round(t.Context(), c.core.Stale()), backups.ErrAwaitsTakeOver)
	c.core.Write(func(tx *state.Txn) { backups.TakeOver(tx, 1) })
	require.ErrorIs(t, p.round(t.Context(), c.core.Stale()), errOpened)
}
