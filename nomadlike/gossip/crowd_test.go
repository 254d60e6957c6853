package gossip

import (
	"bytes"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// crowd joins n members to the servers that p knows.
func crowd(t *testing.T, p *Pool, n int) *Crowd {
	members := make([]Member, n)
	for i := range members {
		members[i] = Member{Name: fmt.Sprint("sim-", i), Tags: Tags{Role: "client", Zone: "z"}}
	}
	c, err := p.NewCrowd("127.0.0.1", members, hclog.NewNullLogger())
	require.NoError(t, err)
	t.Cleanup(c.Close)
	require.NoError(t, c.Join())
	return c
}

func count(p *Pool, status string) (n int) {
	for _, m := range p.Members() {
		if m.Status == status && m.Tags.Zone == "z" {
			n++
		}
	}
	return n
}

func TestCrowd(t *testing.T) {
	t.Parallel()
	for name, key := range map[string][]byte{"plain": nil, "encrypted": bytes.Repeat([]byte{7}, 32)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := pool(t, "server", func(c *Config) { c.Key, c.Tags.Role = key, "server" })
			crowd(t, server, 100).Close() // a crash: the next crowd has the same names at another port
			c := crowd(t, server, 100)
			require.Equal(t, 100, count(server, "alive"))

			list, addr := server.serf.Memberlist(), &net.UDPAddr{IP: c.ip, Port: int(c.port)}
			require.Eventually(t, func() bool {
				_, err := list.Ping("sim-7", addr)
				return err == nil
			}, testwait.Timeout, time.Millisecond, "a member must answer probes")

			n, err := server.Join([]string{addr.String()})
			require.NoError(t, err, "a restarted server joins the members that it knew")
			require.Equal(t, 1, n)

			require.NoError(t, c.Leave())
			require.Equal(t, 100, count(server, "left"))
			c.Close()
			crowd(t, server, 100)
			require.Equal(t, 100, count(server, "alive"))
		})
	}
}

func TestCrowdRefutesAndRelays(t *testing.T) {
	t.Parallel()
	server := pool(t, "server", func(c *Config) { c.Tags.Role = "server" })
	c := crowd(t, server, 3)
	conn, err := net.Dial("udp", hostPort(c.ip, c.port))
	require.NoError(t, err)
	defer conn.Close()
	ask := func(kind byte, p *probe) (byte, *probe) {
		_, err := conn.Write(encode(kind, p))
		require.NoError(t, err)
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(testwait.Timeout)))
		answer := make([]byte, 1500)
		n, err := conn.Read(answer)
		require.NoError(t, err)
		p = &probe{}
		require.NoError(t, decodeBytes(answer[1:n], p))
		return answer[0], p
	}
	kind, p := ask(suspectType, &probe{Node: "sim-1", Incarnation: 8})
	require.Equal(t, []any{byte(aliveType), "sim-1", uint32(9)}, []any{kind, p.Node, p.Incarnation})

	self := server.serf.LocalMember()
	kind, p = ask(indirectType, &probe{SeqNo: 77, Node: "server", Target: self.Addr, Port: self.Port})
	require.Equal(t, []any{byte(ackType), uint32(77)}, []any{kind, p.SeqNo})
}

// Clients call Servers for each request, so it must not copy a large member list.
func TestServersInALargePool(t *testing.T) {
	t.Parallel()
	first := pool(t, "first", func(c *Config) { c.Tags.Role = "server" })
	crowd(t, first, 2*fewMembers)
	require.Len(t, first.Servers(), 1)
	first.serversMu.Lock()
	first.servers.Store(&serverList{members: []Member{{Name: "old"}}})
	require.Equal(t, "old", first.Servers()[0].Name, "it must not wait for another caller")
	first.servers.Store(&serverList{[]Member{{Name: "kept"}}, time.Now().Add(time.Hour)}) // only an event ends it
	first.serversMu.Unlock()
	require.Equal(t, "kept", first.Servers()[0].Name)

	join(t, pool(t, "second", func(c *Config) { c.Tags.Role = "server" }), first)
	require.Eventually(t, func() bool { return len(first.Servers()) == 2 }, testwait.Timeout, time.Millisecond)
}
