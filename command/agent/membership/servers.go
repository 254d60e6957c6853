package membership

import (
	"context"
	"math/rand/v2"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Servers returns the RPC addresses of the other servers that are worth calling.
//
// Every agent can forge gossip, so it only selects among the addresses that a server has named, and
// cannot exclude the server that answered last. It supplies addresses only until the first answer.
func (m *Member) Servers() []string {
	known, answered := m.known()
	return selectServers(known, answered, m.Gossiped())
}

// Machines returns the known servers and all members of the gossip pool as HOST:PORT, alive or not. A machine can
// occur twice.
func (m *Member) Machines() []string {
	all, _ := m.known()
	g := m.gossip.Load()
	if g == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		return append(all, m.machines...)
	}
	for _, member := range g.Members() {
		all = append(all, member.Addr)
	}
	return all
}

func selectServers(known []string, answered string, gossiped []string) []string {
	if len(known) == 0 {
		return gossiped
	}
	alive := slices.DeleteFunc(slices.Clone(known), func(a string) bool { return !slices.Contains(gossiped, a) })
	if len(alive) == 0 {
		return known
	}
	if answered != "" && !slices.Contains(alive, answered) {
		alive = append(alive, answered)
	}
	return alive
}

// known returns the other servers in random order, and the one of them that answered last, if any.
func (m *Member) known() (addrs []string, answered string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(m.servers, m.answered) {
		answered = m.answered
	}
	return shuffled(slices.DeleteFunc(slices.Clone(m.servers), func(a string) bool { return a == m.self })), answered
}

// Gossiped returns the other agents that claim to be live servers, in random order.
func (m *Member) Gossiped() (addrs []string) {
	g := m.gossip.Load()
	if g == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		return shuffled(slices.Clone(m.heard))
	}
	for _, s := range g.Servers() {
		if s.Tags.RPCAddr != m.self && s.Tags.Region == m.cfg.Region {
			addrs = append(addrs, s.Tags.RPCAddr)
		}
	}
	return shuffled(addrs)
}

// CheckServers returns an error if all live servers are from before the previous release. It tolerates a single
// old server: the newer servers refuse that one, and an agent that forges gossip could pose as it to keep hosts out.
func (m *Member) CheckServers() error {
	g := m.gossip.Load()
	if g == nil { // the server process of a split agent is this program
		return nil
	}
	return requireRelease(g.Servers())
}

func requireRelease(servers []gossip.Member) error {
	isNew := func(s gossip.Member) bool { return semver.Compare("v"+s.Tags.Version, "v"+fsm.PreviousRelease) >= 0 }
	if len(servers) == 0 || slices.ContainsFunc(servers, isNew) {
		return nil
	}
	return fsm.TooOld("server", servers[0].Name)
}

// peers returns the sorted RPC addresses of the Raft peers, with or without a vote.
func (m *Member) peers() []string { return slices.Sorted(slices.Values(m.server.PeerAddrs())) }

// learn stores the servers that the one at from has named.
func (m *Member) learn(from string, servers []string) error {
	m.mu.Lock()
	same := slices.Equal(m.servers, servers)
	m.servers, m.answered = servers, from
	m.mu.Unlock()
	if same {
		return nil
	}
	return writeJSON(m.cfg.Dir.servers(), servers)
}

// Servers returns the RPC addresses of the servers that the agent has stored.
func (d Dir) Servers() (addrs []string, err error) {
	err = readJSON(d.servers(), &addrs)
	return addrs, err
}

// RunningServer returns the address of a stored server that answers, or "". Only servers can ask.
func (d Dir) RunningServer(ctx context.Context, pool *rpc.Pool) (string, error) {
	addrs, err := d.Servers()
	if err != nil {
		return "", err
	}
	for _, addr := range addrs {
		if _, err := call[structs.ServerIdentity](ctx, pool, addr, "Server.Identify", &structs.Ack{}); err == nil {
			return addr, nil
		}
	}
	return "", ctx.Err()
}

func shuffled(addrs []string) []string {
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return addrs
}
