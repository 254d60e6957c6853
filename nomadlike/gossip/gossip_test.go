package gossip

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// pool starts an agent on a free port.
func pool(t testing.TB, name string, change func(*Config)) *Pool {
	cfg := Config{NodeName: name, BindAddr: testport.Reserve(t), Local: true, Logger: hclog.NewNullLogger(),
		Tags: Tags{Role: "client", ID: name, Region: "RegionOne"}}
	if change != nil {
		change(&cfg)
	}
	p, err := New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.Close() }) // some tests have closed it already
	return p
}

func (p *Pool) addr(t *testing.T) string {
	for _, m := range p.Members() {
		if m.Name == p.serf.LocalMember().Name {
			return m.Addr
		}
	}
	t.Fatal("the agent is missing in its own list of members")
	return ""
}

func join(t *testing.T, p, to *Pool) {
	addr := to.addr(t)
	require.Eventually(t, func() bool { // a busy machine can miss the short timeout of a join
		n, err := p.Join([]string{addr})
		return err == nil && n == 1
	}, testwait.Timeout, 10*time.Millisecond)
}

func becomes(t *testing.T, p *Pool, name, want string) {
	t.Helper()
	require.Eventually(t, func() bool { return p.statusOf(name) == want }, 20*time.Second, 5*time.Millisecond,
		"status of %s did not become %s", name, want)
}

// Other agents receive all tags, and changes of them.
func TestTags(t *testing.T) {
	t.Parallel()
	said := Tags{Role: "server+client", ID: "id-a", Region: "RegionTwo", Zone: "z", RPCAddr: "192.0.2.1:4747",
		HTTPAddr: "192.0.2.1:4746", Expect: 3, Version: "1.2.3"}
	a := pool(t, "a", func(c *Config) { c.Tags = said })
	b := pool(t, "b", nil)
	join(t, b, a)
	seen := func() []Tags {
		var out []Tags
		for _, m := range b.Servers() {
			out = append(out, m.Tags)
		}
		return out
	}
	require.Eventually(t, func() bool { return slices.Equal(seen(), []Tags{said}) }, 10*time.Second, 5*time.Millisecond,
		"%v", seen())
	said.Bootstrap = true
	require.NoError(t, a.SetTags(said))
	require.Equal(t, said, a.Tags())
	require.Eventually(t, func() bool { return slices.Equal(seen(), []Tags{said}) }, 10*time.Second, 5*time.Millisecond,
		"%v", seen())
}

// Servers returns the living members with a server role.
func TestServers(t *testing.T) {
	t.Parallel()
	a := pool(t, "a", func(c *Config) { c.Tags.Role = "server" })
	both := pool(t, "both", func(c *Config) { c.Tags.Role = "server+client" })
	client := pool(t, "client", nil)
	join(t, both, a)
	join(t, client, a)
	names := func() (out []string) {
		for _, m := range client.Servers() {
			out = append(out, m.Name)
		}
		slices.Sort(out)
		return out
	}
	require.Eventually(t, func() bool { return slices.Equal(names(), []string{"a", "both"}) }, 10*time.Second,
		5*time.Millisecond)
	require.NoError(t, both.Close())
	require.Eventually(t, func() bool { return slices.Equal(names(), []string{"a"}) }, 20*time.Second,
		5*time.Millisecond)
}

// An agent that leaves gets another status than one that fails, and hooks are called for both.
func TestLeaveAndFailure(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	a := pool(t, "a", nil)
	var mu sync.Mutex
	heard := map[string]bool{}
	a.OnChange(func(ms []Member) {
		mu.Lock()
		defer mu.Unlock()
		for _, m := range ms {
			heard[m.Name+" "+m.Status] = true
		}
	})
	leaver, failer := pool(t, "leaver", nil), pool(t, "failer", nil)
	join(t, leaver, a)
	join(t, failer, a)
	becomes(t, a, "leaver", "alive")
	becomes(t, a, "failer", "alive")
	require.NoError(t, leaver.Leave())
	require.NoError(t, leaver.Close())
	require.NoError(t, failer.Close())
	becomes(t, a, "leaver", "left")
	becomes(t, a, "failer", "failed")
	require.Eventually(t, func() bool {
		mu.Lock()
		defer mu.Unlock()
		return heard["leaver alive"] && heard["leaver left"] && heard["failer alive"] && heard["failer failed"]
	}, 10*time.Second, 5*time.Millisecond)
}

// An agent with a wrong encryption key, or without one, cannot join.
func TestKey(t *testing.T) {
	t.Parallel()
	key := func(b byte) func(*Config) { return func(c *Config) { c.Key = slices.Repeat([]byte{b}, 32) } }
	a := pool(t, "a", key(1))
	for name, change := range map[string]func(*Config){"other-key": key(2), "no-key": nil} {
		x := pool(t, name, change)
		_, err := x.Join([]string{a.addr(t)})
		require.Error(t, err, name)
		require.Len(t, a.Members(), 1)
	}
	join(t, pool(t, "same-key", key(1)), a)
	becomes(t, a, "same-key", "alive")
	_, err := New(Config{NodeName: "x", BindAddr: testport.Reserve(t), Key: make([]byte, 7),
		Logger: hclog.NewNullLogger()})
	require.ErrorContains(t, err, "of 7 bytes (want 16, 24 or 32)")
}

// A restarted agent rejoins the members of its snapshot file, even if it left before.
func TestRejoin(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]bool{"killed": false, "left": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := pool(t, "a", nil)
			addr, file := testport.Reserve(t), filepath.Join(t.TempDir(), "members")
			settings := func(c *Config) { c.BindAddr, c.Snapshot = addr, file }
			b := pool(t, "b", settings)
			join(t, b, a)
			becomes(t, b, "a", "alive")
			becomes(t, a, "b", "alive")
			// Serf writes the file only with the next event, and not at all after Leave
			require.Eventually(t, func() bool {
				require.NoError(t, b.serf.UserEvent("something", nil, false))
				known, err := os.ReadFile(file)
				return err == nil && bytes.Contains(known, []byte("alive: a "))
			}, 10*time.Second, 20*time.Millisecond)
			if leave {
				require.NoError(t, b.Leave())
			}
			require.NoError(t, b.Close())
			require.Eventually(t, func() bool { return a.statusOf("b") != "alive" }, 20*time.Second, 5*time.Millisecond)
			b = pool(t, "b", settings)
			becomes(t, b, "a", "alive")
			becomes(t, a, "b", "alive")
		})
	}
}

// While b is stopped, a restarts and learns from c that b has left. Serf then takes the returning b for leaving.
func TestServerReturnsAfterAnotherHasRestarted(t *testing.T) {
	t.Parallel()
	c := pool(t, "c", nil)
	addr := testport.Reserve(t)
	server := func(c *Config) { c.BindAddr, c.Tags.Role = addr, "server" }
	b := pool(t, "b", server)
	join(t, b, c)
	becomes(t, c, "b", "alive")
	require.NoError(t, b.Leave())
	require.NoError(t, b.Close())
	becomes(t, c, "b", "left")
	a := pool(t, "a", nil)
	join(t, a, c)
	require.NoError(t, c.Close()) // so that b cannot hear of its leave, and refute it

	b = pool(t, "b", server)
	require.Eventually(t, func() bool { // as Serf rejoins the members in its snapshot
		_, err := b.serf.Memberlist().Join([]string{a.Addr()})
		return err == nil
	}, testwait.Timeout, 10*time.Millisecond)
	becomes(t, a, "b", "alive")
	require.Len(t, a.Servers(), 1)
}

func TestBadAddresses(t *testing.T) {
	t.Parallel()
	for _, addr := range []string{"", "nonsense", "127.0.0.1", "127.0.0.1:port"} {
		_, err := New(Config{NodeName: "x", BindAddr: addr, Logger: hclog.NewNullLogger()})
		require.ErrorContains(t, err, "bind address", addr)
		_, err = New(Config{NodeName: "x", BindAddr: testport.Reserve(t), AdvertiseAddr: cmp.Or(addr, "x"),
			Logger: hclog.NewNullLogger()})
		require.ErrorContains(t, err, "advertise address", addr)
	}
	p := pool(t, "lonely", nil)
	_, err := p.Join([]string{testport.Reserve(t)})
	require.ErrorContains(t, err, "cannot join any of")
}

// A probe that is still running after Close logs errors about the closed socket. The test cannot
// time a probe, so it makes memberlist log by joining invalid addresses.
func TestClosedPoolLogsNothing(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	var mu sync.Mutex
	p := pool(t, "a", func(c *Config) { c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Mutex: &mu}) })
	_, _ = p.serf.Memberlist().Join([]string{"127.0.0.1:open"})
	require.NoError(t, p.Close())
	_, _ = p.serf.Memberlist().Join([]string{"127.0.0.1:closed"})
	mu.Lock()
	defer mu.Unlock()
	require.Contains(t, log.String(), "127.0.0.1:open")
	require.NotContains(t, log.String(), "127.0.0.1:closed")
}
