package scheduler

import (
	"bytes"
	"math"
	"math/bits"
	"slices"
)

// blockHosts is the number of hosts that one leaf of a survey's tree summarizes.
const blockHosts = 8

// survey has the verdict on every host for one kind of request, and binary trees that find the best
// host. When a host changes, only its verdict and the nodes above it are computed again. All weights are
// computed again when a scale changes, which happens when the highest value of a weigher does.
type survey struct {
	verdicts []uint8         // by host: the position of the first filter that refuses it, or passes
	counts   [passes + 1]int // of each verdict
	trees    []tree          // one, unless the request has shared sites
	leaves   []leaf          // by host
	scales   scales          // of the weights in the trees

	sites       []sharedSite
	preferences []float64 // by host; empty unless query.prefers
	likeness    []float64 // by host; empty unless the query has weighedProperties

	seen       uint64 // Cache.changes at the last update
	exceptions []int  // hosts whose verdict or weight held only for the last request
}

// tree summarizes some hosts of a survey.
type tree struct {
	hosts []int32 // positions in Cache.hosts
	// nodes has the root at 1, and the children of node i at 2i and 2i+1. The second half are the blocks.
	nodes []summary
	sites []int // positions in survey.sites
}

// leaf has the positions of a host's tree in its survey, and of the host in that tree.
type leaf struct{ tree, host int32 }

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
	s.trees, s.leaves, s.sites = s.trees[:0], s.leaves[:0], s.sites[:0]
	s.preferences = resized(s.preferences, len(c.hosts), q.prefers())
	s.likeness = resized(s.likeness, len(c.hosts), len(q.weighedProperties) > 0)
	d := newDivider(q)
	for i := range c.hosts {
		at := c.judge(q, &c.hosts[i], 0)
		s.verdicts = append(s.verdicts, at)
		s.counts[at]++
		s.weighFor(c, q, i)
		n := d.treeFor(s, q, &c.hosts[i])
		t := &s.trees[n]
		s.leaves, t.hosts = append(s.leaves, leaf{int32(n), int32(len(t.hosts))}), append(t.hosts, int32(i))
	}
	for i := range s.trees {
		t := &s.trees[i]
		t.nodes = resized(t.nodes, 2<<bits.Len(uint(len(t.hosts)-1)/blockHosts), true)
	}
	s.summarizeAll(c)
}

// resized reuses a slice for n elements of any value, or for none unless they are needed.
func resized[T any](s []T, n int, needed bool) []T {
	if !needed {
		return s[:0]
	}
	return slices.Grow(s[:0], n)[:n]
}

// addTree adds a tree without hosts. It reuses the memory of an earlier one.
func (s *survey) addTree(sites []int) {
	s.trees = slices.Grow(s.trees, 1)[:len(s.trees)+1]
	t := &s.trees[len(s.trees)-1]
	t.hosts, t.sites = t.hosts[:0], append(t.sites[:0], sites...)
}

// weighFor computes the values of a feasible host that depend on the request.
func (s *survey) weighFor(c *Cache, q *query, host int) {
	if s.verdicts[host] == passes && len(s.preferences) > 0 {
		s.preferences[host] = q.preference(c.hosts[host].host)
	}
	if s.verdicts[host] == passes && len(s.likeness) > 0 {
		s.likeness[host] = c.likeness(q, &c.hosts[host])
	}
}

// host returns a feasible host with the raw values for this survey.
func (s *survey) host(c *Cache, i int) *candidate {
	h := &c.hosts[i]
	if len(s.likeness) > 0 {
		h.raw[weighImageProperties] = s.likeness[i]
	}
	return h
}

// update follows the change of one host.
func (s *survey) update(c *Cache, q *query, host int) {
	for _, n := range s.trees[s.leaves[host].tree].sites {
		s.recountSite(c, q, n)
	}
	s.rejudge(c, q, host)
}

func (s *survey) rejudge(c *Cache, q *query, host int) {
	before := s.verdicts[host]
	now := c.judge(q, &c.hosts[host], before)
	s.verdicts[host] = now
	s.counts[before]--
	s.counts[now]++
	if before == passes || now == passes {
		s.weighFor(c, q, host)
		s.summarizeAbove(c, host)
	}
}

func (s *survey) summarizeAbove(c *Cache, host int) {
	l := s.leaves[host]
	t := &s.trees[l.tree]
	for node := len(t.nodes)/2 + int(l.host)/blockHosts; node > 0; node /= 2 {
		s.summarize(c, t, node)
	}
}

func (s *survey) summarizeAll(c *Cache) {
	for i := range s.trees {
		t := &s.trees[i]
		for node := len(t.nodes) - 1; node > 0; node-- {
			s.summarize(c, t, node)
		}
	}
}

// block returns the hosts of a node in the last level.
func (t *tree) block(node int) []int32 {
	from := min((node-len(t.nodes)/2)*blockHosts, len(t.hosts))
	return t.hosts[from:min(from+blockHosts, len(t.hosts))]
}

func (s *survey) summarize(c *Cache, t *tree, node int) {
	sum := &t.nodes[node]
	if node < len(t.nodes)/2 {
		right := &t.nodes[2*node+1]
		*sum = t.nodes[2*node]
		sum.add(&right.low, &right.high, right.top, right.ties)
		return
	}
	*sum = noHosts
	for _, i := range t.block(node) {
		if s.verdicts[i] == passes {
			h := s.host(c, int(i))
			sum.add(&h.raw, &h.raw, s.weight(c, int(i)), 1)
		}
	}
}

// weight returns the weight of a feasible host without the bonus of its tree.
func (s *survey) weight(c *Cache, host int) float64 {
	sum := s.host(c, host).weight(&s.scales)
	if len(s.preferences) > 0 {
		sum += s.preferences[host]
	}
	return sum
}

// all returns the summary of all trees.
func (s *survey) all() summary {
	sum := noHosts
	for i := range s.trees {
		t := &s.trees[i]
		root := &t.nodes[1]
		sum.add(&root.low, &root.high, root.top+t.bonus(s), root.ties)
	}
	return sum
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
	all := s.all()
	if scales := c.scalesFor(q, &all, s.scales); scales != s.scales {
		s.scales = scales
		s.summarizeAll(c)
		all = s.all()
	}
	if near := s.bestByVolumes(c, q, all.top); near >= 0 {
		return near
	}
	if size := c.settings.HostSubsetSize; size > 1 && !q.prefers() { // chance would undo a job's spread
		return s.anyOfBest(c, size, random)
	}
	n := 0
	if all.ties > 1 {
		n = random(all.ties)
	}
	for i := range s.trees {
		if t := &s.trees[i]; t.nodes[1].top+t.bonus(s) == all.top {
			if n < t.nodes[1].ties {
				return s.tie(c, t, n)
			}
			n -= t.nodes[1].ties
		}
	}
	return s.first(passes) // a multiplier is so large that no weight is a number
}

// anyOfBest returns one of the size best hosts of a survey with one tree, each with the same chance.
func (s *survey) anyOfBest(c *Cache, size int, random func(n int) int) int {
	rank := random(min(size, s.counts[passes]))
	if size >= s.counts[passes] { // the order does not matter
		for i, verdict := range s.verdicts {
			if verdict == passes {
				if rank--; rank < 0 {
					return i
				}
			}
		}
	}
	t := &s.trees[0]
	root := &t.nodes[1]
	for ; root.ties > 0 && rank >= root.ties; rank-- { // hide the better hosts until the end
		host := s.tie(c, t, 0)
		s.verdicts[host] = 0
		s.summarizeAbove(c, host)
		defer func() {
			s.verdicts[host] = passes
			s.summarizeAbove(c, host)
		}()
	}
	if root.ties == 0 {
		return s.first(passes)
	}
	return s.tie(c, t, random(root.ties))
}

// tie returns the host with the highest weight in a tree that has n such hosts before it.
func (s *survey) tie(c *Cache, t *tree, n int) int {
	node, top := 1, t.nodes[1].top
	for node < len(t.nodes)/2 {
		node *= 2
		if left := &t.nodes[node]; left.top != top {
			node++
		} else if n >= left.ties {
			node, n = node+1, n-left.ties
		}
	}
	for block := t.block(node); ; block = block[1:] {
		if i := int(block[0]); s.verdicts[i] == passes && s.weight(c, i) == top {
			if n--; n < 0 {
				return i
			}
		}
	}
}
