package scheduler

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// maxExample is the maximum length of an example in bytes. Explanations are stored in the log, so
// they must be short.
const maxExample = 240

// explain returns the number of hosts and how many of them each filter refused, with the reason for
// one of them. It must be called before the request is planned on a host, because it runs live
// filters again.
func (s *Scheduler) explain(q *query, found *survey) *instances.Explanation {
	c := s.cache
	x := &instances.Explanation{Hosts: len(c.hosts)}
	for at, f := range c.filters {
		if found.counts[at] == 0 {
			continue
		}
		h := &c.hosts[found.first(at)]
		why := ""
		if c.verdict(q, h) == at {
			why = q.reasons[h.class]
		} else {
			why = f.(liveFilter).why(q, h)
		}
		example := h.host.Name + ": " + why
		if len(example) > maxExample {
			example = strings.ToValidUTF8(example[:maxExample-3], "") + "…"
		}
		x.Refused = append(x.Refused, instances.FilterCount{Filter: f.name(), Count: found.counts[at],
			Example: example})
	}
	return x
}
