package membership

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
)

func TestForgedGossipAddsAndHidesNoServer(t *testing.T) {
	t.Parallel()
	for gossiped, want := range map[string]string{"a b c": "a b c", "a b forged": "a b", "forged": "a b c", "": "a b c",
		"c": "c b"} {
		require.Equal(t, strings.Fields(want), selectServers([]string{"a", "b", "c"}, "b", strings.Fields(gossiped)))
	}
	require.Equal(t, []string{"old"}, selectServers(nil, "", []string{"old"}), "before any server has answered")
}

func TestMachinesHaveTheHostsOfTheGossipPool(t *testing.T) {
	t.Parallel()
	start := func(name string) *gossip.Pool {
		p, err := gossip.New(gossip.Config{NodeName: name, BindAddr: "127.0.0.1:0", Tags: gossip.Tags{Role: "client"},
			Logger: hclog.NewNullLogger()})
		require.NoError(t, err)
		t.Cleanup(func() { _ = p.Close() })
		return p
	}
	own, other := start("own"), start("other")
	_, err := own.Join([]string{other.Addr()})
	require.NoError(t, err)
	m, err := New(Config{Dir: Dir(t.TempDir())})
	require.NoError(t, err)
	require.NoError(t, m.learn("server:4747", []string{"server:4747"}))
	m.gossip.Store(own)
	require.ElementsMatch(t, []string{"server:4747", own.Addr(), other.Addr()}, m.Machines())
}

func TestHostRefusesOnlyAClusterOfOldServers(t *testing.T) {
	t.Parallel()
	for versions, refused := range map[string]bool{"": false, "0.1.0": true, "0.1.0 0.1.0": true, "0.1.0 0.2.0": false,
		"0.10.0": false} {
		var servers []gossip.Member
		for _, version := range strings.Fields(versions) {
			servers = append(servers, gossip.Member{Name: "one", Tags: gossip.Tags{Version: version}})
		}
		require.Equal(t, refused, requireRelease(servers) != nil, versions)
	}
}

func TestClientKeepsServersAndKeyring(t *testing.T) {
	t.Parallel()
	cfg := Config{Dir: Dir(t.TempDir()), GossipKey: newKey()}
	m, err := New(cfg)
	require.NoError(t, err)
	older, newer := keyring{1, [][]byte{newKey()}}, keyring{4, [][]byte{newKey()}}
	require.NoError(t, m.learn("a", []string{"a", "b"}))
	require.NoError(t, m.follow(newer))

	m, err = New(cfg)
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"a", "b"}, m.Servers())
	for _, answer := range []keyring{{}, {}, older, newer, older} {
		require.NoError(t, m.follow(answer))
		require.Equal(t, newer, m.keyring())
	}
	require.NoError(t, m.follow(older))
	require.Equal(t, older, m.keyring(), "the servers were restored")
}

func TestWarnsDailyBeforeExpiry(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	var log strings.Builder
	cfg := Config{Dir: Dir(t.TempDir()), Auto: true, Server: true, Region: "r", Lifetime: 365 * day,
		Logger: hclog.New(&hclog.LoggerOptions{Output: &log})}
	require.NoError(t, Found(cfg.Dir))
	m, err := New(cfg)
	require.NoError(t, err)
	require.NoError(t, m.Watch(CertRPC, cfg.Dir.Cert()))
	for _, after := range []time.Duration{330 * day, 340 * day, 340*day + time.Hour, 342 * day, 366 * day} {
		m.expiry.warn(cfg.Logger, time.Now().Add(after))
	}
	require.Equal(t, 2, strings.Count(log.String(), "certificate expires soon"))
	require.Equal(t, 1, strings.Count(log.String(), "certificate has expired"))
}
