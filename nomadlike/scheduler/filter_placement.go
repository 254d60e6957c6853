package scheduler

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// requestedHost selects the host that was requested by name, ignoring case. Nova uses the in_tree
// parameter of Placement.
type requestedHost struct{}

func (requestedHost) name() string          { return "RequestedHost" }
func (requestedHost) applies(q *query) bool { return q.Host != "" }
func (requestedHost) pass(q *query, h *candidate) bool {
	return q.Host == h.host.Name || strings.EqualFold(q.Host, h.host.Name)
}
func (requestedHost) why(q *query, _ *candidate) string {
	return fmt.Sprintf("the request is for host %q", q.Host)
}

// availabilityZone selects the hosts of the requested zone. Nova uses the members of the zone's
// aggregates. Here Host.Zone has the zone, which the state derives from the aggregates
// (Host.SetZones).
type availabilityZone struct{}

func (availabilityZone) name() string { return "AvailabilityZone" }
func (availabilityZone) refuse(p *profile, h *candidate) string {
	if p.zone == "" || p.zone == h.host.Zone {
		return ""
	}
	return fmt.Sprintf("the request is for zone %q, the host is in %q", p.zone, h.host.Zone)
}

// avoidHosts refuses hosts where the operation has failed before. Nova uses alternate hosts for
// this.
type avoidHosts struct{}

func (avoidHosts) name() string                     { return "AvoidHosts" }
func (avoidHosts) applies(q *query) bool            { return len(q.Avoid) > 0 }
func (avoidHosts) pass(q *query, h *candidate) bool { return !slices.Contains(q.Avoid, h.host.ID) }
func (avoidHosts) why(q *query, h *candidate) string {
	if h.host.ID == q.Shun {
		return "the slot's previous instance has failed on this host"
	}
	if slices.Contains(q.Keepers, h.host.ID) {
		return "the host keeps earlier disks of the instance: delete them with `kilonova kept-disk delete`"
	}
	return "the operation has failed on this host before"
}

// placementTraits selects hosts with all required traits and no forbidden one. They come from
// trait[G]:T=required and =forbidden of the flavor, and from trait:T=required of the image. The
// traits of a group G with extra classes apply to its provider instead: see NeedsOf. Devices of the
// guest need traits, too: see hardware.Traits.
type placementTraits struct{}

func (placementTraits) name() string { return "PlacementTraits" }
func (placementTraits) refuse(p *profile, h *candidate) string {
	for _, t := range p.required {
		if !slices.Contains(h.host.Traits, t) {
			return "lacks the required trait " + t
		}
	}
	for _, t := range p.devices {
		if !t.MetBy(h.host.Traits) {
			return "lacks the trait " + t.Name + " for " + t.Setting
		}
	}
	for _, t := range p.forbidden {
		if slices.Contains(h.host.Traits, t) {
			return "has the forbidden trait " + t
		}
	}
	if h.bareMetal && !p.bareMetal {
		return "is bare metal, and the flavor does not require the trait " + instances.TraitBareMetal
	}
	return ""
}

// placementCapacity selects hosts with enough free capacity, including the overcommit ratios, and
// with providers for the extra resource classes of the flavor.
//
// Like commands.PlanApply it refuses a host that is over its capacity in any class, even if the instance
// needs nothing of that class. Nova's Placement only checks the requested classes.
type placementCapacity struct{}

func (placementCapacity) name() string        { return "PlacementCapacity" }
func (placementCapacity) applies(*query) bool { return true }
func (placementCapacity) pass(q *query, h *candidate) bool {
	r := q.needs(h.host.ID)
	return r.VCPUs <= h.free.VCPUs && r.MemoryMiB <= h.free.MemoryMiB && r.DiskGiB <= h.free.DiskGiB &&
		!h.taken() && !h.reservedAgainst(q) && (!h.adjusted && q.extras == nil || q.inventoryRefuses(h) == "")
}

// taken reports whether the host is bare metal and has its instance.
func (h *candidate) taken() bool { return h.bareMetal && h.instances > 0 }

// reservedAgainst reports whether the host is bare metal that only another project may use.
func (h *candidate) reservedAgainst(q *query) bool {
	if !h.bareMetal {
		return false
	}
	project := h.host.Attributes[instances.AttributeReservedFor]
	return project != "" && project != string(q.ProjectID)
}

func (placementCapacity) why(q *query, h *candidate) string {
	if h.taken() {
		return "another instance has the machine"
	}
	if h.reservedAgainst(q) {
		return "the machine is reserved for another project"
	}
	if why := q.inventoryRefuses(h); why != "" {
		return why
	}
	var parts []string
	r := q.needs(h.host.ID)
	for _, c := range []struct {
		need, free int64
		unit       string
	}{{r.VCPUs, h.free.VCPUs, "VCPU"}, {r.MemoryMiB, h.free.MemoryMiB, "MB"},
		{r.DiskGiB, h.free.DiskGiB, "GB of disk"}} {
		if c.need > c.free {
			parts = append(parts, fmt.Sprintf("needs %d %s, %d %s free", c.need, c.unit, c.free, c.unit))
		}
	}
	return strings.Join(parts, "; ")
}
