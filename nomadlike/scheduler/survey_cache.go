package scheduler

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxSurveys is the number of kinds of request whose surveys are kept. One needs about 100 bytes for each
// host.
const maxSurveys = 128

// kind has the parts of a request that decide the verdicts and weights of all hosts but its exceptions.
type kind struct {
	profile   *profile
	resources instances.Resources
	needs     string          // encodes what the live filters and the weighers read of it
	job       *jobs.Placement // its address stands for one group in one version of a job
}

// kindOf returns the kind of a request, and its exceptions: the hosts whose verdict or weight may differ
// for other requests of that kind. It returns false if the survey cannot be kept.
func (c *Cache) kindOf(q *query) (k kind, exceptions []structs.HostID, ok bool) {
	needs := c.signature[:0]
	for _, l := range q.live {
		// INVARIANT: for hosts that are not exceptions, a filter that is named here reads only the kind and
		// the candidate. Or Cache.refresh follows the other data that it reads.
		switch f := l.filter.(type) {
		case computeFilter, computeCapabilitiesFilter, metricsFilter, ioOpsFilter,
			numInstancesFilter, aggregateIoOps, aggregateNumInstances, antiAffinityFilter, pciPassthroughFilter:
		case placementCapacity:
			if q.bareMetal { // a machine may be reserved for a project
				needs = appendString(append(needs, 'b'), string(q.ProjectID))
			}
		case networkFilter:
			needs = strconv.AppendBool(append(needs, 'r'), q.Services != "")
			for _, n := range q.Networks {
				needs = appendString(appendString(append(needs, 'n'), string(n.Type)), n.PhysicalNetwork)
			}
		case volumeStoreFilter:
			needs = appendStrings(append(needs, 'v'), q.Stores)
		case avoidHosts:
			exceptions = append(exceptions, q.Avoid...)
		case differentHostFilter:
			exceptions = append(exceptions, q.hints.differentHosts...)
		case sameHostFilter: // like affinityFilter, it refuses all hosts but the exceptions
			needs, exceptions = append(needs, 's'), append(exceptions, q.hints.sameHosts...)
		case affinityFilter:
			if q.servers.leads() { // the verdicts depend on the size of the group
				return kind{}, nil, false
			}
			needs = append(needs, 'a')
		case typeAffinityFilter:
			needs = appendString(append(needs, 't'), string(q.FlavorID))
		case isolatedHostsFilter:
			needs = strconv.AppendBool(append(needs, 'i'), isolated(c.settings, q.ImageID))
		case *customFilter:
			needs = appendString(append(needs, 'c'), f.request(q.Request).GoString())
		case jobFilter:
			// The slots at a site change only together with the usage of one of its hosts, and
			// survey.update counts them again. A slot does not count itself.
			needs = binary.AppendUvarint(append(needs, 'j'), q.Slot.Run)
			for _, site := range q.Slot.Sites {
				if site.Attribute == jobs.AttributeHost {
					exceptions = append(exceptions, structs.HostID(site.Value))
				}
			}
		case moveHosts:
			m := *q.Move
			exceptions = append(exceptions, m.Source)
			m.Source, m.SameHost, m.Holds = "", false, instances.Resources{} // they concern only the source
			needs = fmt.Appendf(needs, "m%#v", m)
		case numaTopologyFilter: // it applies whenever pciPassthroughFilter does
			needs = fmt.Appendf(needs, "h%#v %t", q.Hardware, q.HardwareError != nil)
		default:
			return kind{}, nil, false
		}
	}
	if exceptions = slices.AppendSeq(exceptions, maps.Keys(q.servers.others.Members)); q.servers.soft() {
		needs = appendString(append(needs, 'w'), string(q.servers.policy)) // the policy adds a weigher
	}
	for _, p := range q.weighedProperties {
		needs = appendString(appendString(append(needs, 'p'), p.key), p.value)
	}
	c.signature = needs
	return kind{q.profile, q.Resources, string(needs), q.job}, exceptions, q.extras == nil
}

// surveyFor returns the survey of a request. It is valid until the next call or change of the cache.
func (c *Cache) surveyFor(q *query) *survey {
	c.weighMembers(&q.servers)
	k, exceptions, ok := c.kindOf(q)
	if !ok {
		c.scratch.rebuild(c, q)
		return &c.scratch
	}
	s := c.surveys[k]
	known := s != nil
	if !known {
		s = c.addSurvey(k)
	}
	changed := s.exceptions
	s.exceptions = nil
	for _, id := range exceptions {
		if i, found := c.positions[id]; found {
			s.exceptions = append(s.exceptions, i)
		}
	}
	if !known || c.changes-s.seen > uint64(len(c.changed)) {
		s.rebuild(c, q)
	} else {
		for _, host := range append(changed, s.exceptions...) {
			s.update(c, q, host)
		}
		for ; s.seen < c.changes; s.seen++ {
			s.update(c, q, c.changed[s.seen%uint64(len(c.changed))])
		}
	}
	s.seen = c.changes
	return s
}

// addSurvey adds a survey, which the caller must rebuild. At maxSurveys it evicts the survey that was
// updated longest ago, and reuses its memory.
func (c *Cache) addSurvey(k kind) *survey {
	s := &survey{}
	if len(c.surveys) >= maxSurveys {
		oldest := slices.MinFunc(slices.Collect(maps.Keys(c.surveys)), func(a, b kind) int {
			return cmp.Compare(c.surveys[a].seen, c.surveys[b].seen)
		})
		s = c.surveys[oldest]
		delete(c.surveys, oldest)
	}
	c.surveys[k] = s
	return s
}

// touch notes that surveys must judge a host again.
func (c *Cache) touch(host int) {
	c.changed[c.changes%uint64(len(c.changed))] = host
	c.changes++
}

// dropSurveys must be called after a change that concerns all hosts. An update costs about as much as
// eight hosts do in a rebuild, so no more changes are remembered than are worth replaying.
func (c *Cache) dropSurveys() {
	clear(c.surveys)
	c.changed = make([]int, 8+len(c.hosts)/8)
}
