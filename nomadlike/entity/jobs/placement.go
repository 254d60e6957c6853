package jobs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Site is the hosts that have one value of an attribute: a single host, a zone, or those with a label.
// Spreads count the slots at each site.
type Site struct {
	Attribute string `codec:"a"`
	Value     string `codec:"v"` // "" for the hosts that lack a label
}

// SiteOf returns the site of a host for an attribute. Of several values of a label the first counts.
func SiteOf(h *instances.Host, attribute string) Site {
	switch attribute {
	case AttributeHost:
		return Site{attribute, string(h.ID)}
	case AttributeZone:
		return Site{attribute, h.Zone}
	}
	if values := h.Labels[strings.TrimPrefix(attribute, AttributeLabel)]; len(values) > 0 {
		return Site{attribute, values[0]}
	}
	return Site{Attribute: attribute}
}

// SitesOf returns all sites of a host.
func SitesOf(h *instances.Host) []Site {
	all := append(make([]Site, 0, 2+len(h.Labels)), SiteOf(h, AttributeHost), SiteOf(h, AttributeZone))
	// order-free: the sites are sorted below
	for key := range h.Labels {
		all = append(all, SiteOf(h, AttributeLabel+key))
	}
	slices.SortFunc(all, func(a, b Site) int { return strings.Compare(a.Attribute, b.Attribute) })
	return all
}

// Matches reports whether a host has one of the values of a constraint or an affinity.
func (r *Rule) Matches(h *instances.Host) bool {
	has := h.Traits
	if r.Attribute == AttributeZone {
		has = []string{h.Zone}
	} else if key, ok := strings.CutPrefix(r.Attribute, AttributeLabel); ok {
		has = h.Labels[key]
	}
	return slices.ContainsFunc(r.Values, func(v string) bool { return slices.Contains(has, v) })
}

// Full reports whether a spread allows no more slots at a site that has n.
func (r *Rule) Full(n int) bool { return r.Max > 0 && n >= r.Max }

// Hard reports whether a rule can refuse hosts.
func (p *Placement) Hard() bool {
	return len(p.Constraints) > 0 || slices.ContainsFunc(p.Spreads, func(r Rule) bool { return r.Max > 0 })
}

// Broken returns the first hard rule that a slot would break on a host, or nil. others returns the number
// of other slots at a site.
func (p *Placement) Broken(h *instances.Host, others func(Site) int) *Rule {
	for i := range p.Constraints {
		if r := &p.Constraints[i]; r.Matches(h) == r.Not {
			return r
		}
	}
	for i := range p.Spreads {
		if r := &p.Spreads[i]; r.Max > 0 {
			if site := SiteOf(h, r.Attribute); site.Value == "" || r.Full(others(site)) {
				return r
			}
		}
	}
	return nil
}

// Refusal returns why a host breaks a rule that Broken has returned, without the host's name.
func (r *Rule) Refusal(h *instances.Host) string {
	switch {
	case r.Not:
		return fmt.Sprintf("the job forbids a %s of %q", r.Attribute, r.Values)
	case r.Max == 0:
		return fmt.Sprintf("the job needs a %s of %q", r.Attribute, r.Values)
	case SiteOf(h, r.Attribute).Value == "":
		return fmt.Sprintf("the job spreads by %s, which the host lacks", r.Attribute)
	}
	return fmt.Sprintf("its %s has as many slots as the job's spread allows: %d", r.Attribute, r.Max)
}

// Others returns the number of other slots of the same run and group at a site. A slot whose instance
// moves counts at both ends, because the move can fail or be reverted. For the hosts without a label it
// returns more than any site can have, so that spreads choose them last.
func (s *Slot) Others(r state.Reader, site Site) int {
	if site.Value == "" {
		return 4 * MaxSlots
	}
	n := state.Count(slotTable, r, "site", string(s.ProjectID), s.Job, state.Ascending(int64(s.Run)), s.Group,
		site.Attribute, site.Value)
	if slices.Contains(s.Sites, site) {
		n--
	}
	return n
}

// Refuses returns why the job of an instance does not let it onto a host, or "".
func Refuses(r state.Reader, id structs.InstanceID, h *instances.Host) string {
	s := SlotOf(r, id)
	if s == nil {
		return ""
	}
	if rule := s.Spec(r).Placement.Broken(h, func(site Site) int { return s.Others(r, site) }); rule != nil {
		return rule.Refusal(h)
	}
	return ""
}

func addSiteKeys(s *Slot, keys *state.Keys) {
	for _, site := range s.Sites {
		keys.Add(string(s.ProjectID), s.Job, state.Ascending(int64(s.Run)), s.Group, site.Attribute, site.Value)
	}
}

func init() { instances.OnRelocation(locate) }

// locate updates the sites of an instance's slot. It keeps those that no spread names, too, because the
// next version may have one.
func locate(tx *state.Txn, id structs.InstanceID) {
	old := SlotOf(tx, id)
	if old == nil {
		return
	}
	s := *old
	s.Sites = nil
	for c := range instances.Claims(tx, id) {
		h := instances.GetHost(tx, c.HostID)
		if h == nil {
			continue
		}
		for _, site := range SitesOf(h) {
			if !slices.Contains(s.Sites, site) {
				s.Sites = append(s.Sites, site)
			}
		}
	}
	slotTable.Put(tx, &s)
}
