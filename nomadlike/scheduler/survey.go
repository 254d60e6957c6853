package scheduler

import (
	"bytes"
	"math"
	"math/bits"
	"slices"
)

// blockHosts is the number of hosts that one leaf of a survey's tree summarizes.
const blockHosts = 8

// survey has the verdict on every host for one kind of request, and a binary tree that finds the best
// host. When a host changes, only its verdict and the nodes above it are computed again. All weights are
// computed again when a scale changes, which happens when the highest value of a weigher does.
type survey struct {
	verdicts []uint8         // by host: the position of the first filter that refuses it, or passes
	counts   [passes + 1]int // of each verdict
	// tree has its root at 1, and the children of node i at 2i and 2i+1. The second half are the blocks.
	tree   []summary
	scales scales // of the weights in the tree

	seen       uint64 // Cache.changes at the last update
	exceptions []int  // hosts whose verdict or weight held only for the last request
}

// summary describes the feasible hosts below a node.
type summary struct {
	low, high [weigherCount]float64 // of their raw values
	top       float64               // highest weight
	ties      int                   // hosts with that weight
}

var noHosts = func() (s summary) {
	for w := range weigherCount {
		s.low[w], s.high[w] = math.Inf(1), math.Inf(-1)
	}
	s.top = math.Inf(-1)
	return s
}()

// add includes more hosts.
func (s *summary) add(low, high *[weigherCount]float64, top float64, ties int) {
	for w := range weigherCount {
		if low[w] < s.low[w] {
			s.low[w] = low[w]
		}
		if high[w] > s.high[w] {
			s.high[w] = high[w]
		}
	}
	if top > s.top {
		s.top, s.ties = top, 0
	}
	if top == s.top {
		s.ties += ties
	}
}

// judge returns the position of the first filter that refuses a host, or passes. before is the
// survey's last verdict for the host, or 0.
func (c *Cache) judge(q *query, h *candidate, before uint8) uint8 {
	at := c.verdict(q, h)
	for _, l := range q.live {
		if l.at >= at {
			break
		}
		if _, ok := l.filter.(volumeStoreFilter); ok && l.at < int(before) && len(h.host.FailedChecks) == 0 {
			continue // it is slow, and refresh drops all surveys when the stores change
		}
		if !l.filter.pass(q, h) {
			return uint8(l.at)
		}
	}
	return uint8(at)
}

// rebuild judges all hosts.
func (s *survey) rebuild(c *Cache, q *query) {
	s.verdicts, s.counts = s.verdicts[:0], [passes + 1]int{}
	for i := range c.hosts {
		at := c.judge(q, &c.hosts[i], 0)
		s.verdicts = append(s.verdicts, at)
		s.counts[at]++
	}
	nodes := 2 << bits.Len(uint(max(0, len(c.hosts)-1)/blockHosts))
	s.tree = slices.Grow(s.tree[:0], nodes)[:nodes]
	s.summarizeAll(c)
}

// update judges one host again.
func (s *survey) update(c *Cache, q *query, host int) {
	before := s.verdicts[host]
	now := c.judge(q, &c.hosts[host], before)
	s.verdicts[host] = now
	s.counts[before]--
	s.counts[now]++
	if before == passes || now == passes {
		for node := len(s.tree)/2 + host/blockHosts; node > 0; node /= 2 {
			s.summarize(c, node)
		}
	}
}

func (s *survey) summarizeAll(c *Cache) {
	for node := len(s.tree) - 1; node > 0; node-- {
		s.summarize(c, node)
	}
}

// block returns the range of hosts of a leaf.
func (s *survey) block(node int) (from, to int) {
	from = (node - len(s.tree)/2) * blockHosts
	return from, min(from+blockHosts, len(s.verdicts))
}

func (s *survey) summarize(c *Cache, node int) {
	sum := &s.tree[node]
	if node < len(s.tree)/2 {
		right := &s.tree[2*node+1]
		*sum = s.tree[2*node]
		sum.add(&right.low, &right.high, right.top, right.ties)
		return
	}
	*sum = noHosts
	for i, end := s.block(node); i < end; i++ {
		if h := &c.hosts[i]; s.verdicts[i] == passes {
			sum.add(&h.raw, &h.raw, h.weight(&s.scales), 1)
		}
	}
}

// first returns the index of the first host with a verdict, or -1.
func (s *survey) first(verdict int) int { return bytes.IndexByte(s.verdicts, uint8(verdict)) }

// best returns the index of the feasible host with the highest weight, or -1 if there is none.
// Among equal hosts it chooses randomly, so that schedulers that use the same state do not all
// choose the same host.
func (s *survey) best(c *Cache, q *query, random func(n int) int) int {
	if s.counts[passes] <= 1 {
		return s.first(passes)
	}
	root := &s.tree[1]
	if scales := c.scalesFor(q, root, s.scales); scales != s.scales {
		s.scales = scales
		s.summarizeAll(c)
	}
	switch root.ties {
	case 0: // a multiplier is so large that no weight is a number
		return s.first(passes)
	case 1:
		return s.tie(c, 0)
	}
	return s.tie(c, random(root.ties))
}

// tie returns the host with the highest weight that has n such hosts before it.
func (s *survey) tie(c *Cache, n int) int {
	node, top := 1, s.tree[1].top
	for node < len(s.tree)/2 {
		node *= 2
		if left := &s.tree[node]; left.top != top {
			node++
		} else if n >= left.ties {
			node, n = node+1, n-left.ties
		}
	}
	for i, _ := s.block(node); ; i++ {
		if s.verdicts[i] == passes && c.hosts[i].weight(&s.scales) == top {
			if n--; n < 0 {
				return i
			}
		}
	}
}
