// Package scheduler chooses hosts for instances. The result depends only on a snapshot of the
// state, the requests and a random source. The package uses no clock, no goroutines and no I/O. Its
// placements are proposals: fsm.PlanApply checks them against the latest state.
//
// Filters and weighers have the names and rules of Nova ("Compute schedulers" in Nova's
// documentation). The comment of a filter says where it differs. Nova leaves the checks of
// capacity, traits, zone and requested host to its Placement service. Here they are filters, too,
// so that the explanation of a failure can name them.
//
// Most properties of a host do not change with its load. They are hashed into the host's class
// (ClassOf). For each class and kind of request (profile), the result of the filters that read only
// these properties is cached. For each host, the scheduler then needs one lookup and the few
// filters that depend on the load, on an array without pointers to follow (Cache). This keeps the
// cost of a placement low with thousands of hosts.
package scheduler

import (
	"math/rand/v2"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Scheduler places requests on one snapshot of the state. It must be used by one goroutine at a
// time. If several schedulers share a Cache, only the newest may be used.
type Scheduler struct {
	reader state.Reader
	rng    *rand.Rand
	cache  *Cache
	placed map[structs.InstanceID]structs.HostID // hosts chosen by the running call of Place
	pool   *providers.Pool                       // nil until a request of that call has extra classes
}

// New returns a scheduler for the state r. rng only chooses between hosts of equal weight: equal
// states, requests and seeds result in equal placements, whatever cache contains. If cache is nil,
// a new one is used. New fails if Validate refuses the settings.
func New(r state.Reader, rng *rand.Rand, cache *Cache) (*Scheduler, error) {
	if cache == nil {
		cache = NewCache()
	}
	if err := cache.refresh(r); err != nil {
		return nil, err
	}
	return &Scheduler{reader: r, rng: rng, cache: cache}, nil
}

// Place proposes a host for each request and returns the placements in the same order. Requests
// take the placements of earlier ones into account, so a batch never exceeds the capacity of a
// host. If no host passes all filters, the placement has no host. Its Explanation says which
// filters refused how many hosts; it is nil if none was refused.
func (s *Scheduler) Place(requests []Request) []instances.Placement {
	out := make([]instances.Placement, len(requests))
	for i := range requests {
		out[i] = s.place(&requests[i])
	}
	s.cache.resetPlanned()
	clear(s.placed)
	s.pool = nil
	return out
}

func (s *Scheduler) place(r *Request) instances.Placement {
	p := instances.Placement{EvaluationID: r.EvaluationID, InstanceID: r.InstanceID, OperationID: r.OperationID}
	q := s.query(r)
	tally := s.survey(q)
	if len(s.cache.feasible) < len(s.cache.hosts) || len(s.cache.hosts) == 0 {
		p.Explanation = s.explain(q, tally)
	}
	if i := s.best(); i >= 0 {
		c := &s.cache.hosts[i]
		p.HostID = c.host.ID
		if r.Hardware != nil {
			if a, err := q.fit(c); err == nil {
				s.held(c).Add(a)
			}
		}
		if q.extras != nil {
			if list, err := q.chooseExtras(c); err == nil {
				s.pool.Plan(list)
			}
		}
		s.cache.plan(i, r.needs(c.host.ID))
		if s.placed == nil {
			s.placed = map[structs.InstanceID]structs.HostID{}
		}
		s.placed[r.InstanceID] = c.host.ID
	}
	return p
}

// hostOf returns the host of an instance, including the placements of the running Place, or "" if
// it has none.
func (s *Scheduler) hostOf(id structs.InstanceID) structs.HostID {
	if h, ok := s.placed[id]; ok {
		return h
	}
	if ins := instances.GetInstance(s.reader, id); ins != nil && !ins.Deleted() {
		return ins.HostID
	}
	return ""
}

// tally has, by position of the filter, the number of hosts that each filter refused, and the index
// of the first one.
type tally struct {
	count [maxFilters]int
	first [maxFilters]int
}

// survey fills the cache's list of feasible hosts with those that pass all filters. A refused host
// counts for the first filter that refuses it.
func (s *Scheduler) survey(q *query) *tally {
	c := s.cache
	t := &c.tally
	*t = tally{}
	c.feasible = c.feasible[:0]
	live := c.liveFilters(q)
	for i := range c.hosts {
		h := &c.hosts[i]
		at := c.verdict(q, h)
		for _, l := range live {
			if l.at >= at {
				break
			}
			if !l.filter.pass(q, h) {
				at = l.at
				break
			}
		}
		if at == passes {
			c.feasible = append(c.feasible, int32(i))
			continue
		}
		if t.count[at] == 0 {
			t.first[at] = i
		}
		t.count[at]++
	}
	return t
}
