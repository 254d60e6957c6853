package scheduler

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// jobWeigher is the name under which Best shows the affinities and spreads of a job. Operators cannot
// change its weights, and they are not scaled: one slot more at a site must count among any numbers.
const jobWeigher = "JobWeigher"

const (
	affinityWeight = 0.1   // of one point of an affinity, so ten equal a weigher with the multiplier 1
	spreadWeight   = -1000 // of one other slot at a site; more than all affinities of a group
)

// groupSite is a site for the slots of one run and group.
type groupSite struct {
	job   jobs.Key
	run   uint64
	group string
	site  jobs.Site
}

func (r *Request) at(site jobs.Site) groupSite {
	return groupSite{r.Slot.Key, r.Slot.Run, r.Slot.Group, site}
}

// placementOf returns the rules of a slot, or nil if it has none. slot may be nil.
func placementOf(r state.Reader, slot *jobs.Slot) *jobs.Placement {
	if slot == nil {
		return nil
	}
	if p := &slot.Spec(r).Placement; len(p.Constraints)+len(p.Affinities)+len(p.Spreads) > 0 {
		return p
	}
	return nil
}

// others returns the number of other slots at a site, including the placements of the running Place.
func (q *query) others(site jobs.Site) int {
	n, known := q.counted[site]
	if !known {
		if q.counted == nil {
			q.counted = map[jobs.Site]int{}
		}
		n = q.Slot.Others(q.scheduler.reader, site) + q.scheduler.slots[q.at(site)]
		q.counted[site] = n
	}
	return n
}

// planSlot counts the slot of a request on a host until the running Place ends. A slot without rules
// counts, too: other slots of its group may have another version.
func (s *Scheduler) planSlot(r *Request, h *instances.Host) {
	if s.slots == nil {
		s.slots = map[groupSite]int{}
	}
	for _, site := range jobs.SitesOf(h) {
		if !slices.Contains(r.Slot.Sites, site) {
			s.slots[r.at(site)]++
		}
	}
}

// jobFilter refuses the hosts that break a constraint or the max of a spread. The plan applier makes
// this check again.
type jobFilter struct{}

func (jobFilter) name() string                     { return "JobFilter" }
func (jobFilter) applies(q *query) bool            { return q.job != nil }
func (jobFilter) pass(q *query, h *candidate) bool { return q.job.Broken(h.host, q.others) == nil }
func (jobFilter) why(q *query, h *candidate) string {
	return q.job.Broken(h.host, q.others).Refusal(h.host)
}

// prefers reports whether the request has an affinity or a spread.
func (q *query) prefers() bool { return q.job != nil && len(q.job.Affinities)+len(q.job.Spreads) > 0 }

// preference returns the weight of a host by the affinities and the spreads by host. Spreads by zone or
// label are in tree.bonus.
func (q *query) preference(h *instances.Host) (sum float64) {
	for i := range q.job.Affinities {
		if r := &q.job.Affinities[i]; r.Matches(h) {
			sum += float64(affinityWeight * float64(r.Weight))
		}
	}
	for _, r := range q.job.Spreads {
		if r.Attribute == jobs.AttributeHost {
			sum += float64(spreadWeight * q.others(jobs.SiteOf(h, r.Attribute)))
		}
	}
	return sum
}

// SpreadGain returns how much more even the spreads of an instance's job become if it moves to a host.
// The result is negative if they become less even, and 0 if the move does not matter, as for an instance
// without a spread. It is half the fall of the sum of the squares of the slots at each site, so moves with
// a gain cannot form a cycle. It does not check hard rules.
func SpreadGain(r state.Reader, id structs.InstanceID, to structs.HostID) (gain int) {
	slot := jobs.SlotOf(r, id)
	rules := placementOf(r, slot)
	if rules == nil {
		return 0
	}
	ins := instances.GetInstance(r, id)
	if ins == nil {
		return 0
	}
	source, dest := instances.GetHost(r, ins.HostID), instances.GetHost(r, to)
	if source == nil || dest == nil {
		return 0
	}
	for _, rule := range rules.Spreads {
		gain += slot.Others(r, jobs.SiteOf(source, rule.Attribute)) - slot.Others(r, jobs.SiteOf(dest, rule.Attribute))
	}
	return gain
}
