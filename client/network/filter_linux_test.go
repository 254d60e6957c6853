package network

import (
	"net/netip"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// group creates a security group without the rules that new groups have.
func (l *lab) group(stateless bool) structs.SecurityGroupID {
	g := networks.SecurityGroup{ID: structs.SecurityGroupID(uuid.NewV4().String()), Stateless: stateless}
	g.ProjectID, g.Name = project, "g"
	propose(l, networks.SecurityGroupCreate, &networks.SecurityGroupCreateRequest{
		Groups: []networks.SecurityGroup{g}, Now: 1})
	for _, r := range networks.GroupRules(l.read(), g.ID) {
		l.dropRule(r.ID)
	}
	return g.ID
}

// rule adds a rule for IPv4 to a group.
func (l *lab) rule(r networks.SecurityGroupRule) structs.SecurityGroupRuleID {
	r.ID, r.ProjectID = structs.SecurityGroupRuleID(uuid.NewV4().String()), project
	if r.IPVersion == 0 {
		r.IPVersion = 4
	}
	propose(l, networks.SecurityGroupRuleCreate, &networks.SecurityGroupRuleCreateRequest{
		Rules: []networks.SecurityGroupRule{r}, Now: 1})
	return r.ID
}

func (l *lab) dropRule(id structs.SecurityGroupRuleID) {
	propose(l, networks.SecurityGroupRuleDelete, &networks.SecurityGroupRuleDeleteRequest{ID: id})
}

// regroup replaces the groups of a port.
func (l *lab) regroup(id structs.PortID, groups ...structs.SecurityGroupID) {
	l.changePort(id, inGroup(groups...))
}

func (l *lab) changePort(id structs.PortID, change func(*networks.Port)) {
	p := networks.GetPort(l.read(), id).Copy()
	change(p)
	propose(l, networks.PortUpdate, &networks.PortUpdateRequest{Port: *p, Now: 2})
}

func inGroup(groups ...structs.SecurityGroupID) func(*networks.Port) {
	return func(p *networks.Port) { p.Groups = groups }
}

// TestSecurityGroups checks every kind of rule with packets between two hosts, and between two
// instances on one host.
func TestSecurityGroups(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for name, hosts := range map[string]int{"two hosts": 2, "one host": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, hosts)
			n := l.network(networks.Network{}, "10.0.0.0/24", "fd00::/64")
			client, server := l.group(false), l.group(false)
			for _, version := range []int{4, 6} {
				l.rule(networks.SecurityGroupRule{GroupID: client, Egress: true, IPVersion: version})
			}
			a, b := l.port(l.hosts[0], n, inGroup(client)), l.port(l.hosts[hosts-1], n, inGroup(server))
			l.apply()
			one, two := l.hosts[0].boot(a), l.hosts[hosts-1].boot(b)
			l.checkRules(one, two, client, server)
		})
	}
}

func (l *lab) checkRules(client, server *guest, clients, servers structs.SecurityGroupID) {
	t := l.t
	server.serve(80)
	server.serve(81)
	ipv6 := server.port.FixedIPs[1].Address
	require.True(t, ipv6.Is6())
	udp, eighty, from, request, zero := "udp", 80, 70, 8, 0
	connects := func(port int) bool { return client.dial(l, server.address, port, 300*time.Millisecond) != nil }
	for _, c := range []struct {
		name  string
		rule  networks.SecurityGroupRule
		works func() bool
		not   func() bool // still fails
	}{
		{"icmp", networks.SecurityGroupRule{Protocol: "icmp"},
			func() bool { return client.ping(server.address, time.Second) }, func() bool { return connects(80) }},
		{"icmp type", networks.SecurityGroupRule{Protocol: "icmp", PortMin: &request, PortMax: &zero},
			func() bool { return client.ping(server.address, time.Second) }, func() bool { return connects(80) }},
		{"icmpv6", networks.SecurityGroupRule{Protocol: "ipv6-icmp", IPVersion: 6},
			func() bool { return client.ping(ipv6, time.Second) },
			func() bool { return client.ping(server.address, 200*time.Millisecond) }},
		{"port", networks.SecurityGroupRule{Protocol: "tcp", PortMin: &eighty, PortMax: &eighty},
			func() bool { return connects(80) }, func() bool { return connects(81) }},
		{"port range", networks.SecurityGroupRule{Protocol: "tcp", PortMin: &from, PortMax: &eighty},
			func() bool { return connects(80) }, func() bool { return connects(81) }},
		{"protocol", networks.SecurityGroupRule{Protocol: "6"},
			func() bool { return connects(81) }, func() bool {
				return client.ping(server.address, 200*time.Millisecond)
			}},
		{"prefix", networks.SecurityGroupRule{RemotePrefix: netip.PrefixFrom(client.address, 28)},
			func() bool { return connects(80) }, func() bool { return client.ping(ipv6, 200*time.Millisecond) }},
		{"remote group", networks.SecurityGroupRule{RemoteGroupID: clients},
			func() bool { return connects(80) }, func() bool { return client.ping(ipv6, 200*time.Millisecond) }},
		{"other protocol", networks.SecurityGroupRule{Protocol: udp}, nil, func() bool { return connects(80) }},
		{"other prefix", networks.SecurityGroupRule{RemotePrefix: netip.MustParsePrefix("10.9.0.0/16")}, nil,
			func() bool { return connects(80) }},
		{"other group", networks.SecurityGroupRule{RemoteGroupID: servers}, nil, func() bool { return connects(80) }},
	} {
		c.rule.GroupID = servers
		id := l.rule(c.rule)
		l.apply()
		if c.works != nil {
			eventually(t, c.works, "rule %s must allow", c.name)
		}
		require.False(t, c.not(), "rule %s must not allow", c.name)
		l.dropRule(id)
	}
	l.apply()
	require.False(t, connects(80), "no rule is left")
	require.False(t, client.ping(server.address, 200*time.Millisecond))
	require.False(t, server.ping(client.address, 200*time.Millisecond), "the server has no egress rule")
}

// TestCutConnections checks that a connection ends when the rule or the membership that allowed it
// goes, and works again when it comes back.
func TestCutConnections(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	n := l.network(networks.Network{}, "10.0.0.0/24")
	client, server := l.group(false), l.group(false)
	for _, g := range []structs.SecurityGroupID{client, server} {
		l.rule(networks.SecurityGroupRule{GroupID: g, Egress: true})
	}
	web := networks.SecurityGroupRule{GroupID: server, RemoteGroupID: client, Protocol: "tcp"}
	id := l.rule(web)
	a, b := l.port(l.hosts[0], n, inGroup(client)), l.port(l.hosts[1], n, inGroup(server))
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	two.serve(80)
	c := one.connect(l, two.address, 80)
	require.True(t, echoes(c, 5*time.Second))

	l.dropRule(id)
	l.apply()
	require.False(t, echoes(c, 500*time.Millisecond), "the rule is gone")
	l.rule(web)
	l.apply()
	eventually(t, func() bool { return echoes(c, time.Second) }, "the rule is back")
	l.regroup(a.ID, server)
	l.apply()
	require.False(t, echoes(c, 500*time.Millisecond), "the client left the group")

	l.changePort(b.ID, func(p *networks.Port) { p.NoSecurity, p.Groups = true, nil })
	l.apply()
	c = one.connect(l, two.address, 80)
	l.changePort(b.ID, func(p *networks.Port) { p.NoSecurity = false })
	l.apply()
	require.False(t, echoes(c, 500*time.Millisecond), "port security is on again")
}

// TestStatelessGroup checks that replies need rules of their own, and that ports with other groups
// are not affected.
func TestStatelessGroup(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	n := l.network(networks.Network{}, "10.0.0.0/24")
	stateful, stateless := l.group(false), l.group(true)
	for _, g := range []structs.SecurityGroupID{stateful, stateless} {
		l.rule(networks.SecurityGroupRule{GroupID: g, Egress: true})
	}
	l.rule(networks.SecurityGroupRule{GroupID: stateful, Protocol: "icmp", RemoteGroupID: stateless})
	a, b := l.port(l.hosts[0], n, inGroup(stateful)), l.port(l.hosts[0], n, inGroup(stateless))
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[0].boot(b)
	two.misses(l, one.address) // the reply needs a rule
	reply := 0
	l.rule(networks.SecurityGroupRule{GroupID: stateless, Protocol: "icmp", PortMin: &reply})
	l.apply()
	two.reaches(l, one.address)
	one.misses(l, two.address) // the request needs a rule
	l.rule(networks.SecurityGroupRule{GroupID: stateless, Protocol: "icmp"})
	l.apply()
	one.reaches(l, two.address)
}
