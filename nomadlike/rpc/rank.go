package rpc

import (
	"cmp"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"time"
)

// avoidTime is how long Avoid has an effect.
const avoidTime = time.Minute

// Avoid makes Rank put addr last for a minute, or until a call to it succeeds.
func (p *Pool) Avoid(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.avoided, func(_ string, at time.Time) bool { return time.Since(at) >= avoidTime })
	p.avoided[addr] = time.Now()
}

func (p *Pool) stopAvoiding(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.avoided, addr)
}

// Rank returns addrs in the order in which to try them: the agent in this process, the connected
// ones, the rest, and then those passed to Avoid. So the users of a pool share one connection. Each
// pool breaks ties differently, which spreads hosts over the servers.
func (p *Pool) Rank(addrs []string) []string {
	if len(addrs) < 2 {
		return addrs
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	return slices.SortedFunc(slices.Values(addrs), func(a, b string) int {
		return cmp.Or(
			cmp.Compare(p.avoidedFor(a, now), p.avoidedFor(b, now)),
			cmp.Compare(p.preference(b), p.preference(a)),
			p.compareByHash(a, b))
	})
}

// FirstChoice returns the address that the pool prefers when all agents work: the one in this
// process, or else a random one that is the same in each call. addrs must not be empty.
func (p *Pool) FirstChoice(addrs []string) string {
	for _, addr := range addrs {
		if p.localServer(addr) != nil {
			return addr
		}
	}
	return slices.MinFunc(addrs, p.compareByHash)
}

// compareByHash orders addresses in a way that is constant for a pool.
func (p *Pool) compareByHash(a, b string) int {
	return cmp.Compare(maphash.String(p.seed, a), maphash.String(p.seed, b))
}

// avoidedFor returns how much longer an agent is avoided. The caller holds mu.
func (p *Pool) avoidedFor(addr string, now time.Time) time.Duration {
	return max(0, p.avoided[addr].Add(avoidTime).Sub(now))
}

// preference is highest for an agent in this process. Next are those with a session, by the number of
// their streams. The caller holds mu.
func (p *Pool) preference(addr string) int {
	if p.local[addr] != nil {
		return math.MaxInt
	}
	if s := p.sessions[addr]; s != nil && s.connected() {
		return 1 + int(s.streams.Load())
	}
	return 0
}
