package maintenance

import (
	"context"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// restoreSpreads chooses the moves that make the spread of a job or a soft anti-affinity more even.
func (c *cycle) restoreSpreads(ctx context.Context) {
	for j := range state.Until(ctx, jobs.All(c.before)) {
		var group []*jobs.Slot
		for slot := range jobs.Slots(c.before, j.Key) {
			if len(group) > 0 && (group[0].Run != slot.Run || group[0].Group != slot.Group) {
				c.spreadSlots(ctx, group)
				group = nil
			}
			if slot.InstanceID != "" {
				group = append(group, slot)
			}
		}
		c.spreadSlots(ctx, group)
	}
	for g := range state.Until(ctx, instances.AllServerGroups(c.before)) {
		members := c.softMembers(g.ID)
		if members == nil {
			continue
		}
		for ins := range instances.GroupMembers(c.before, g.ID) {
			if m := c.moverOf(ins); m != nil && members[ins.HostID] > 1 {
				c.try(ctx, m, "it restores the anti-affinity of server group "+g.Name, func(to *hostLoad) bool {
					return to.Zone == m.from.Zone && members[to.ID] < members[ins.HostID]-1
				})
			}
		}
	}
}

// spreadSlots chooses at most one move among the slots of a group. Only a spread by zone takes an instance
// to another zone.
func (c *cycle) spreadSlots(ctx context.Context, group []*jobs.Slot) {
	counts, least := map[jobs.Site]int{}, map[string]int{}
	for _, slot := range group {
		for _, site := range slot.Sites {
			counts[site]++
		}
	}
	tried := map[structs.HostID]bool{} // the slots on a host have the same gains
	for _, slot := range group {
		rules := &slot.Spec(c.before).Placement
		if len(rules.Spreads) == 0 {
			continue
		}
		m := c.moverOf(instances.GetInstance(c.before, slot.InstanceID))
		// Most groups are even. This spares them the comparison of every host with every other.
		if m == nil || tried[m.HostID] || !slices.ContainsFunc(rules.Spreads, func(r jobs.Rule) bool {
			if _, known := least[r.Attribute]; !known {
				least[r.Attribute] = c.fewestSlots(rules, r.Attribute, counts, len(group))
			}
			site := jobs.SiteOf(m.from.Host, r.Attribute)
			return site.Value == "" || counts[site]-1 > least[r.Attribute]
		}) {
			continue
		}
		tried[m.HostID] = true
		byZone := slices.ContainsFunc(rules.Spreads,
			func(r jobs.Rule) bool { return r.Attribute == jobs.AttributeZone })
		c.try(ctx, m, fmt.Sprintf("it restores the spread of job %s", slot.Job), func(to *hostLoad) bool {
			return (byZone || to.Zone == m.from.Zone) && scheduler.SpreadGain(c.before, m.ID, to.ID) > 0
		})
	}
}

// fewestSlots returns the lowest count among the sites of an attribute that a group may use, or else most.
func (c *cycle) fewestSlots(rules *jobs.Placement, attribute string, counts map[jobs.Site]int, most int) int {
	for _, h := range c.sorted {
		site := jobs.SiteOf(h.Host, attribute)
		if site.Value != "" && rules.Broken(h.Host, func(jobs.Site) int { return 0 }) == nil {
			most = min(most, counts[site])
		}
	}
	return most
}

// softMembers counts the members of a server group on each host. It returns nil unless the group's policy is
// soft-anti-affinity.
func (c *cycle) softMembers(id structs.ServerGroupID) map[structs.HostID]int {
	members, known := c.members[id]
	if g := instances.GetServerGroup(c.before, id); !known && g != nil && g.Policy == instances.PolicySoftAntiAffinity {
		members = map[structs.HostID]int{}
		for ins := range instances.GroupMembers(c.before, id) {
			members[ins.HostID]++
		}
		c.members[id] = members
	}
	return members
}

// worsens reports whether a move makes the spread of a job or a soft anti-affinity less even.
func (c *cycle) worsens(m *mover, to *hostLoad) bool {
	members := c.softMembers(m.ServerGroupID)
	return members != nil && members[to.ID] >= members[m.HostID] || scheduler.SpreadGain(c.before, m.ID, to.ID) < 0
}
