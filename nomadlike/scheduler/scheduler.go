// Package scheduler chooses hosts for instances. The result depends only on a snapshot of the
// state, the requests and a random source. The package uses no clock, no goroutines and no I/O. Its
// placements are proposals: commands.PlanApply checks them against the latest state.
//
// Filters and weighers have the names and rules of Nova ("Compute schedulers" in Nova's
// documentation). The comment of a filter says where it differs. Nova leaves the checks of
// capacity, traits, zone and requested host to its Placement service. Here they are filters, too,
// so that the explanation of a failure can name them.
//
// Most properties of a host do not change with its load. They are hashed into the host's class
// (ClassOf). For each class and kind of request (profile), the result of the filters that read only
// these properties is cached. For each kind of request, the verdicts and weights of all hosts are kept,
// and computed again only for the hosts that change (survey). So the cost of most placements hardly
// depends on the number of hosts.
package scheduler

import (
	"math/rand/v2"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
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
	slots  map[groupSite]int                     // of jobs, placed by that call
}

// New returns a scheduler for the state r. rng only chooses among the best hosts: equal states,
// requests and seeds result in equal placements, whatever cache contains. If cache is nil, a new one is
// used. New fails if Validate refuses the settings.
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
	s.reset()
	return out
}

// reset forgets the placements that were planned.
func (s *Scheduler) reset() {
	s.cache.resetPlanned()
	clear(s.placed)
	s.pool, s.slots = nil, nil
}

func (s *Scheduler) place(r *Request) instances.Placement {
	p := instances.Placement{EvaluationID: r.EvaluationID, InstanceID: r.InstanceID, OperationID: r.OperationID}
	q, found := s.survey(r)
	if found.counts[passes] < len(s.cache.hosts) || len(s.cache.hosts) == 0 {
		p.Explanation = s.explain(q, found)
	}
	p.HostID = s.choose(q, found)
	return p
}

// survey returns the query and the survey of a request. They are valid until the next call.
func (s *Scheduler) survey(r *Request) (*query, *survey) {
	if r.Shun != "" {
		elsewhere := *r
		elsewhere.Avoid = append(slices.Clip(r.Avoid), r.Shun)
		q := s.query(&elsewhere)
		if found := s.cache.surveyFor(q); found.counts[passes] > 0 {
			return q, found
		}
	}
	q := s.query(r)
	return q, s.cache.surveyFor(q)
}

// choose plans a request on the best host and returns it, or "" if all hosts are refused.
func (s *Scheduler) choose(q *query, found *survey) structs.HostID {
	i := found.best(s.cache, q, s.rng.IntN)
	if i < 0 {
		return ""
	}
	c := &s.cache.hosts[i]
	if q.Hardware != nil {
		if a, err := q.fit(c); err == nil {
			s.planHardware(c, a)
		}
	}
	if q.extras != nil {
		if list, err := q.chooseExtras(c); err == nil {
			s.pool.Plan(list)
		}
	}
	if q.Slot != nil {
		s.planSlot(q.Request, c.host)
	}
	s.cache.planResident(q.Request, c)
	s.cache.plan(i, q.needs(c.host.ID))
	if s.placed == nil {
		s.placed = map[structs.InstanceID]structs.HostID{}
	}
	s.placed[q.InstanceID] = c.host.ID
	return c.host.ID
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

// heldHosts is Instance.HeldHosts with the placements of the running Place.
func (s *Scheduler) heldHosts(ins *instances.Instance) []structs.HostID {
	hosts := ins.HeldHosts(s.reader)
	if h, ok := s.placed[ins.ID]; ok && !slices.Contains(hosts, h) {
		hosts = append(hosts, h)
	}
	return hosts
}
