package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

const (
	// lostFor is how long a zone rests after the loss of a host, whose instances may need the room.
	lostFor = 30 * time.Minute
	// maxCPUPercent is the measured use of processors above which a host receives nothing.
	maxCPUPercent = 80
)

// cycle chooses the moves of one cycle of the rebalancer.
//
// Under constant claims the cycles come to an end. A move for a spread makes that spread more even, and no
// move makes one less even. A move for load leaves both hosts below the source's earlier load.
//
// The moves of a cycle share no host and no group, so each is judged on the state before the cycle, and
// their order does not matter.
type cycle struct {
	Settings
	sim    *whatif.Simulation
	before state.Reader
	now    structs.Time
	record *moves.Rebalance

	// idle has the hosts that may still give or take an instance. sorted has them at first, by name.
	idle   map[structs.HostID]*hostLoad
	sorted []*hostLoad
	moving map[string]bool // the groups of which an instance moves; see groupsOf
	room   int             // for more moves

	members map[structs.ServerGroupID]map[structs.HostID]int // results of softMembers
}

// hostLoad is a host with its claims.
type hostLoad struct {
	*instances.Host
	used, capacity instances.Resources
}

// load returns the larger of the host's claimed shares of VCPUs and memory in percent, with a further
// amount, which may be negative.
func (h *hostLoad) load(more instances.Resources) float64 {
	share := func(used, capacity int64) float64 { return 100 * float64(used) / float64(max(1, capacity)) }
	used := h.used.Add(more)
	return max(share(used.VCPUs, h.capacity.VCPUs), share(used.MemoryMiB, h.capacity.MemoryMiB))
}

var nothing instances.Resources

// newCycle measures the zones. manual says that a user has asked for the cycle.
func newCycle(sim *whatif.Simulation, s Settings, now structs.Time, manual bool) *cycle {
	rd := sim.State()
	last := moves.GetRebalance(rd)
	c := &cycle{Settings: s, sim: sim, before: rd, now: now, record: &moves.Rebalance{Meta: last.Meta, At: now},
		idle: map[structs.HostID]*hostLoad{}, moving: map[string]bool{},
		members: map[structs.ServerGroupID]map[structs.HostID]int{}}
	for _, m := range last.Moves {
		if m.Status == moves.MoveRunning {
			c.record.Moves = append(c.record.Moves, m)
		}
	}
	c.room = s.MaxMoves - len(c.record.Moves)
	for _, d := range whatif.Domains(rd, func(h *instances.Host) string { return h.Zone }) {
		c.addZone(d, last.Zone(d.Name), manual)
	}
	slices.SortFunc(c.record.Zones, func(a, b moves.Zone) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(c.sorted, func(a, b *hostLoad) int { return strings.Compare(a.Name, b.Name) })
	for op := range instances.ActiveOperations(rd) {
		if operation.Moves(op.Kind) {
			c.occupy(instances.GetInstance(rd, op.InstanceID), op.SourceID, op.DestID)
		}
	}
	for _, m := range c.record.Moves { // it may wait for its host or its confirmation
		for _, name := range []string{m.From.Host, m.To.Host} {
			if h := instances.HostByName(rd, name); h != nil {
				c.occupy(instances.GetInstance(rd, m.InstanceID), h.ID)
			}
		}
	}
	return c
}

// addZone measures the hosts of a zone that take instances. last is the zone in the cycle before.
func (c *cycle) addZone(d *whatif.Domain, last *moves.Zone, manual bool) {
	z := moves.Zone{Name: d.Name, Failures: last.Failures, LastError: last.LastError}
	cluster := settings.GetClusterSettings(c.before)
	var hosts []*hostLoad
	for _, h := range d.Hosts {
		if ok, _ := h.Schedulable(); ok {
			l := &hostLoad{h, instances.GetHostUsage(c.before, h.ID).Used, h.Capacity(cluster)}
			hosts, z.Mean = append(hosts, l), z.Mean+l.load(nothing)
		}
	}
	z.Mean /= float64(max(1, len(hosts)))
	if z.Rests = c.brake(&z, d.Hosts, manual); z.Rests != "" {
		hosts = nil
	}
	for _, h := range hosts {
		c.idle[h.ID], c.sorted = h, append(c.sorted, h)
		var o moves.Overload
		if i := slices.IndexFunc(last.Overloaded, func(o moves.Overload) bool { return o.HostID == h.ID }); i >= 0 {
			o = last.Overloaded[i]
		}
		o.HostID, o.Host, o.Load, o.Cycles = h.ID, h.Name, h.load(nothing), o.Cycles+1
		if excess := o.Load - z.Mean; excess > float64(c.Threshold) || o.Sheds && 2*excess > float64(c.Threshold) {
			o.Sheds = o.Sheds || manual || o.Cycles >= c.Hold
			z.Overloaded = append(z.Overloaded, o)
		}
	}
	slices.SortFunc(z.Overloaded, fullestFirst)
	c.record.Zones = append(c.record.Zones, z)
}

func fullestFirst(a, b moves.Overload) int {
	return cmp.Or(cmp.Compare(b.Load, a.Load), strings.Compare(a.Host, b.Host))
}

// brake returns why a zone rests, or "".
func (c *cycle) brake(z *moves.Zone, hosts []*instances.Host, manual bool) string {
	switch {
	case Stopped(z):
		return fmt.Sprintf("%d moves have failed in a row; `kilonova rebalance resume` continues", z.Failures)
	case !manual && c.Mode == ModeAuto && settings.GetClusterSettings(c.before).Weights["RAMWeigher"] < 0:
		return "RAMWeigher is negative, so the scheduler packs the hosts that the rebalancer would empty"
	case instances.AwaitedHost(c.before) != nil:
		return "the cluster was restored, and waits for hosts to list their guests"
	}
	for _, h := range hosts {
		switch {
		case moves.GetDrain(c.before, h.ID).Active():
			return "host " + h.Name + " is being drained"
		case h.Status == instances.HostDown && !h.Left && c.now.Sub(h.StatusAt) < lostFor:
			return "host " + h.Name + " was lost"
		}
	}
	return ""
}

// occupy keeps further moves away from hosts, and from the groups of an instance, which may be nil.
func (c *cycle) occupy(ins *instances.Instance, hosts ...structs.HostID) {
	for _, id := range hosts {
		delete(c.idle, id)
	}
	if ins != nil {
		for _, g := range groupsOf(c.before, ins) {
			c.moving[g] = true
		}
	}
}

// shedLoad takes one instance from each host on which work has begun, the fullest first.
func (c *cycle) shedLoad(ctx context.Context) {
	var hot []moves.Overload
	for _, z := range c.record.Zones {
		hot = append(hot, z.Overloaded...)
	}
	slices.SortFunc(hot, fullestFirst)
	for _, o := range hot {
		from := c.idle[o.HostID]
		if from == nil || !o.Sheds || c.room <= 0 {
			continue
		}
		reason := fmt.Sprintf("%s is %.0f points above the mean", o.Host, o.Load-c.record.Zone(from.Zone).Mean)
		for _, m := range c.byRelief(from) {
			if c.try(ctx, m, reason, func(to *hostLoad) bool {
				return to.Zone == from.Zone && to.load(m.claim) <= from.load(nothing.Sub(m.claim))
			}) {
				break
			}
		}
	}
}

// byRelief returns the instances whose move would lower the load of a host, those with the largest fall for
// each GiB to copy first.
func (c *cycle) byRelief(from *hostLoad) (all []*mover) {
	relief := func(m *mover) float64 {
		return (from.load(nothing) - from.load(nothing.Sub(m.claim))) / float64(max(1, copyGiB(m.Instance, m.kind)))
	}
	for ins := range instances.InstancesOnHost(c.before, from.ID) {
		if m := c.moverOf(ins); m != nil && relief(m) > 0 {
			all = append(all, m)
		}
	}
	slices.SortStableFunc(all, func(a, b *mover) int { return cmp.Compare(relief(b), relief(a)) })
	return all
}

// try adds a move to the scheduler's best host among those that suits accepts, and reports whether there is
// one.
func (c *cycle) try(ctx context.Context, m *mover, reason string, suits func(to *hostLoad) bool) bool {
	takes := func(to *hostLoad) bool {
		return to != nil && to != m.from && c.idle[to.ID] != nil &&
			(to.Metrics == nil || to.Metrics.CPUPercent <= maxCPUPercent) && suits(to) && !c.worsens(m, to)
	}
	if ctx.Err() != nil || c.room <= 0 || !slices.ContainsFunc(c.sorted, takes) {
		return false
	}
	hosts, _ := c.sim.Destinations(ctx, m.Instance, m.kind) // none if the cluster would refuse the move
	i := slices.IndexFunc(hosts, func(h *instances.Host) bool { return takes(c.idle[h.ID]) })
	if i < 0 {
		return false
	}
	to := c.idle[hosts[i].ID]
	if d, err := c.sim.Move(ctx, m.ID, m.kind, to.Name); err != nil || d.HostID == "" {
		return false // the plan applier has rules beyond the filters, and moves can share resource providers
	}
	c.record.Moves = append(c.record.Moves, moves.Move{InstanceID: m.ID, Name: m.Name, Zone: m.from.Zone,
		From: moves.Endpoint{Host: m.from.Name, Before: m.from.load(nothing), After: m.from.load(nothing.Sub(m.claim))},
		To:   moves.Endpoint{Host: to.Name, Before: to.load(nothing), After: to.load(m.claim)},
		Live: m.kind == instances.OpLiveMigrate, Reason: reason, CopyGiB: copyGiB(m.Instance, m.kind),
		Status: moves.MoveProposed})
	c.occupy(m.Instance, m.from.ID, to.ID)
	c.room--
	return true
}
