package job

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// misplaced returns the indexes of the slots of a service whose hosts break a hard rule of a group. Of
// the slots at a site, the lowest indexes stay within a spread's max. The result is not nil.
func misplaced(rd state.Reader, key jobs.Key, g *jobs.Group) map[int]bool {
	broken := map[int]bool{}
	if !g.Placement.Hard() {
		return broken
	}
	staying := map[jobs.Site]int{}
	for slot := range jobs.GroupSlots(rd, key, 0, g.Name) {
		ins := instances.GetInstance(rd, slot.InstanceID)
		if ins == nil || ins.Deleted() {
			continue
		}
		switch h := instances.GetHost(rd, ins.HostID); {
		case h == nil:
		case g.Placement.Broken(h, func(site jobs.Site) int { return staying[site] }) != nil:
			broken[slot.Index] = true
		default:
			for _, site := range jobs.SitesOf(h) {
				staying[site]++
			}
		}
	}
	return broken
}

// choosesZones reports whether a group has a rule about zones, which the default zone would defeat.
func choosesZones(p *jobs.Placement) bool {
	return slices.ContainsFunc(slices.Concat(p.Constraints, p.Affinities, p.Spreads),
		func(r jobs.Rule) bool { return r.Attribute == jobs.AttributeZone })
}
