package job

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// survey says what it takes to bring the slots of a group to a version.
type survey struct {
	*jobs.Group
	create, remove, extra int
	changed               [jobs.Replace + 1][]*jobs.Slot // by class
	worst                 *difference
	drifted               []instances.SlotRef
	needs                 demand
	losses                []string             // what slots lose that the changes of the file do not show
	defaultType           structs.VolumeTypeID // of the project
}

// demand is what a job needs of the quotas at its peak, beyond what it has.
type demand struct {
	instances.QuotaUsage
	ports, floatingIPs int64
	volumes, gib       map[structs.VolumeTypeID]int64
}

// surveyOf compares the slots of a job, which has the counts that it is to get, with a group of a version.
func surveyOf(rd state.Reader, j *jobs.Job, v *jobs.Version, g *jobs.Group) *survey {
	s := &survey{defaultType: volumes.DefaultTypeOf(rd, j.ProjectID).ID,
		Group: g, worst: &difference{}, needs: demand{volumes: map[structs.VolumeTypeID]int64{},
			gib: map[structs.VolumeTypeID]int64{}}}
	count, flavor := j.Count(g.Name), cmp.Or(instances.GetFlavor(rd, g.Template.FlavorID), &instances.Flavor{})
	if v.Batch {
		count.Slots = min(g.Count, g.Batch.Parallel)
	}
	slots, broken, disruptions := map[int]*jobs.Slot{}, misplaced(rd, j.Key, g), 0
	for slot := range jobs.GroupSlots(rd, j.Key, 0, g.Name) {
		slots[slot.Index] = slot
		if (slot.Index >= count.Slots+count.Extra || count.IsSurplus(slot.Index)) && slot.InstanceID != "" {
			s.remove++
		}
	}
	for i := range count.Target() {
		slot := cmp.Or(slots[i], &jobs.Slot{})
		d := changeOf(rd, j, slot, g, broken)
		if s.need(rd, slot, flavor, true); d == nil {
			s.create++
			continue
		}
		class := d.class()
		if s.changed[class] = append(s.changed[class], slot); class > s.worst.class() {
			s.worst = d
		}
		if class >= jobs.Resize || d.has("program") {
			disruptions++
		}
		drifted := len(Drift(rd, j, slot)) > 0 || broken[i] || (slot.Found != nil && class >= jobs.Rebuild)
		if drifted {
			s.drifted = append(s.drifted, slot.Ref())
		}
		s.noteLosses(rd, slot, d, drifted)
	}
	s.extra = min(disruptions, g.Budget.MaxSurge.Of(count.Target()))
	for i := range s.extra {
		s.need(rd, cmp.Or(slots[count.Slots+i], &jobs.Slot{}), flavor, false)
	}
	return s
}

// maxLosses limits the losses that a plan lists for a group.
const maxLosses = 100

// noteLosses notes what a change takes from a slot beyond what its attributes in the file say.
func (s *survey) noteLosses(rd state.Reader, slot *jobs.Slot, d *difference, drifted bool) {
	for _, id := range d.extraVolumes {
		s.lose(slot, "volume %s is detached", id)
	}
	for _, id := range d.extraPorts {
		s.lose(slot, "port %s is detached", id)
	}
	for i, was := range slot.Spec(rd).Networks {
		keeps := slices.ContainsFunc(s.Networks, func(n jobs.Network) bool {
			address := addressOf(&n, slot.Index)
			return n.ID == was.ID && (address == "" || address == addressOf(&was, slot.Index))
		})
		moves := i < len(s.Networks) && networks.Reaches(rd, s.Networks[i].ID, was.FloatingFrom, slot.ProjectID)
		if was.FloatingFrom != "" && d.has("network") && !keeps && !moves {
			s.lose(slot, "a floating IP is released with its port")
		}
	}
	if d.class() >= jobs.Rebuild && (drifted || d.shrink) {
		s.lose(slot, "local disks are lost (%s for %s)", d.class(), strings.Join(d.names, ", "))
	}
}

func (s *survey) lose(slot *jobs.Slot, format string, args ...any) {
	switch {
	case len(s.losses) < maxLosses:
		s.losses = append(s.losses, slot.Name()+": "+fmt.Sprintf(format, args...))
	case len(s.losses) == maxLosses:
		s.losses = append(s.losses, "and more")
	}
}

// hasFloatingIP reports whether a port of a slot has a floating IP, or has left one for its successor.
func hasFloatingIP(rd state.Reader, slot *jobs.Slot, port structs.PortID) bool {
	return len(slices.Collect(networks.PortFloatingIPs(rd, port))) > 0 || len(slot.FloatingIPs(rd, port)) > 0
}

// need adds what a slot lacks to the demand.
func (s *survey) need(rd state.Reader, slot *jobs.Slot, flavor *instances.Flavor, regular bool) {
	d, has := &s.needs, &instances.Flavor{}
	if ins := instances.GetInstance(rd, slot.InstanceID); ins != nil && ins.Counts() {
		has = &ins.Flavor
	} else if d.Instances++; s.Template.RootGiB > 0 {
		d.volumes[s.defaultType]++
		d.gib[s.defaultType] += s.Template.RootGiB
	}
	d.Cores += int64(max(0, flavor.VCPUs-has.VCPUs))
	d.MemoryMiB += max(0, flavor.MemoryMiB-has.MemoryMiB)
	d.ports += int64(max(0, len(s.Networks)-len(slot.Ports)))
	for i, n := range s.Networks {
		if n.FloatingFrom != "" && regular && (i >= len(slot.Ports) || !hasFloatingIP(rd, slot, slot.Ports[i])) {
			d.floatingIPs++
		}
	}
	for _, want := range s.Volumes {
		if v := volumes.GetVolume(rd, slot.Volume(want.Name)); v != nil {
			d.gib[v.TypeID] += max(0, want.SizeGiB-v.PromisedGiB())
		} else {
			d.volumes[s.typeOr(want.TypeID)]++
			d.gib[s.typeOr(want.TypeID)] += want.SizeGiB
		}
	}
}

// peak returns the demand of the groups of a version. Those of a batch job can wait for each other, and a
// submission that starts no run needs nothing.
func peak(v *jobs.Version, groups []*survey) demand {
	sum := demand{volumes: map[structs.VolumeTypeID]int64{}, gib: map[structs.VolumeTypeID]int64{}}
	if v.Periodic != nil || v.Parameters != nil {
		return sum
	}
	if v.Batch {
		return slices.MaxFunc(groups, func(a, b *survey) int { return a.create - b.create }).needs
	}
	for _, g := range groups {
		d := &g.needs
		sum.Instances, sum.Cores, sum.MemoryMiB = sum.Instances+d.Instances, sum.Cores+d.Cores,
			sum.MemoryMiB+d.MemoryMiB
		sum.ports, sum.floatingIPs = sum.ports+d.ports, sum.floatingIPs+d.floatingIPs
		for t, gib := range d.gib {
			sum.volumes[t], sum.gib[t] = sum.volumes[t]+d.volumes[t], sum.gib[t]+gib
		}
	}
	return sum
}

// checkQuota returns KindQuota if the project of a job has no room for a demand. Instances that the job will
// delete still count, because it does not wait for them. The project may be above a limit that was lowered.
// External services check their quotas when a slot needs them.
func (s *Service) checkQuota(rd state.Reader, j *jobs.Job, d demand) error {
	if s.Neutron != nil {
		d.ports, d.floatingIPs = 0, 0
	}
	if s.Cinder != nil {
		d.gib = nil
	}
	if d.QuotaUsage != (instances.QuotaUsage{}) {
		if err := commands.CheckRoom(rd, j.ProjectID, j.Owner.UserID, d.QuotaUsage); err != nil {
			return err
		}
	}
	if d.ports > 0 && networks.CheckQuota(rd, j.ProjectID, networks.QuotaPort, d.ports) != nil {
		return structs.Errorf(structs.KindQuota, "Quota exceeded for ports: the job needs %d more", d.ports)
	}
	if n := d.floatingIPs; n > 0 && networks.CheckQuota(rd, j.ProjectID, networks.QuotaFloatingIP, n) != nil {
		return structs.Errorf(structs.KindQuota, "Quota exceeded for floating IPs: the job needs %d more", n)
	}
	var count, total int64
	for t, gib := range d.gib {
		if err := volumes.CheckRoom(rd, j.ProjectID, t, d.volumes[t], gib); err != nil {
			return err
		}
		count, total = count+d.volumes[t], total+gib
	}
	return volumes.CheckRoom(rd, j.ProjectID, "", count, total)
}
