package scheduler

import (
	"encoding/binary"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// sharedSite is a zone or the value of a label in a spread. One slot more there changes the weight of
// all its hosts alike. So a survey has a tree for each combination of shared sites, and adds their
// weights at the roots.
type sharedSite struct {
	rule   *jobs.Rule
	site   jobs.Site
	others int // slots there at the last update of the survey
}

// divider assigns the hosts of a survey to its trees.
type divider struct {
	rules []*jobs.Rule       // the spreads that have shared sites
	sites map[sharedSite]int // positions in survey.sites; the keys have no counts
	trees map[string]int     // positions in survey.trees, by those of their sites
}

func newDivider(q *query) (d divider) {
	for i := 0; q.job != nil && i < len(q.job.Spreads); i++ {
		if r := &q.job.Spreads[i]; r.Attribute != jobs.AttributeHost {
			d = divider{append(d.rules, r), map[sharedSite]int{}, map[string]int{}}
		}
	}
	return d
}

// treeFor returns the position of a host's tree, which it adds if the survey lacks it.
func (d *divider) treeFor(s *survey, q *query, h *candidate) int {
	if d.rules == nil {
		if len(s.trees) == 0 {
			s.addTree(nil)
		}
		return 0
	}
	sites, key := make([]int, 0, 4), make([]byte, 0, 16)
	for _, r := range d.rules {
		site := sharedSite{rule: r, site: jobs.SiteOf(h.host, r.Attribute)}
		n, known := d.sites[site]
		if !known {
			n = len(s.sites)
			d.sites[site] = n
			s.sites = append(s.sites, sharedSite{r, site.site, q.others(site.site)})
		}
		sites, key = append(sites, n), binary.AppendUvarint(key, uint64(n))
	}
	n, known := d.trees[string(key)]
	if !known {
		n = len(s.trees)
		d.trees[string(key)] = n
		s.addTree(sites)
	}
	return n
}

// recountSite counts the slots at a shared site again. Its hosts are judged again only if it has become
// full, or has room again.
func (s *survey) recountSite(c *Cache, q *query, n int) {
	shared := &s.sites[n]
	wasFull := shared.rule.Full(shared.others)
	if shared.others = q.others(shared.site); shared.rule.Full(shared.others) == wasFull {
		return
	}
	for i := range s.trees {
		if t := &s.trees[i]; slices.Contains(t.sites, n) {
			for _, host := range t.hosts {
				s.rejudge(c, q, int(host))
			}
		}
	}
}

// bonus returns the weight that all hosts of a tree have by their shared sites.
func (t *tree) bonus(s *survey) float64 {
	others := 0
	for _, n := range t.sites {
		others += s.sites[n].others
	}
	return float64(spreadWeight * others)
}
