package job

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
)

// inRack gives a host the label rack.
func (c *cloud) inRack(id structs.HostID, rack string) {
	if instances.AggregateByName(c.core.Stale(), rack) == nil {
		propose(c, instances.AggregateCreate, &instances.AggregateCreateRequest{UUID: rack, Name: rack,
			Metadata: map[string]string{"kilonova:label:rack": rack}})
	}
	propose(c, instances.AggregateAddHost, &instances.AggregateHostRequest{HostID: id,
		ID: instances.AggregateByName(c.core.Stale(), rack).ID})
}

// inTwoRacks puts the hosts into the racks r0 and r1, in the order in which Drive tries them.
func (c *cloud) inTwoRacks() (first, second structs.HostID) {
	hosts := slices.Collect(instances.Hosts(c.core.Stale()))
	c.inRack(hosts[0].ID, "r0")
	c.inRack(hosts[1].ID, "r1")
	return hosts[0].ID, hosts[1].ID
}

func (c *cloud) hostsOfSlots() (hosts []structs.HostID) {
	for i := range c.slots() {
		hosts = append(hosts, c.instance(i).HostID)
	}
	return hosts
}

// replacedBy runs a spec until it is deployed, and returns the slots that got another instance.
func (c *cloud) replacedBy(spec *api.JobSpec) (indexes []int) {
	before := c.slots()
	c.run(spec)
	c.pass(5 * time.Minute)
	for i, s := range c.slots() {
		require.Equal(c.t, jobs.SlotAvailable, s.State, s.Reason)
		require.Equal(c.t, jobs.Get(c.core.Stale(), shop).Version, s.Version)
		if s.InstanceID != before[i].InstanceID {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func TestChangedRulesReplaceOnlyMisplacedSlots(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		first, second := c.inTwoRacks()
		spec := shopOf(4)
		g := &spec.Groups[0]
		c.run(spec)
		require.Equal(t, []structs.HostID{first, first, first, first}, c.hostsOfSlots())

		g.Affinities = []api.AffinitySpec{{Attribute: "label.rack", Values: []string{"r1"}}}
		g.Spreads = []api.SpreadSpec{{Attribute: "host"}}
		require.Empty(t, c.replacedBy(spec), "preferences replace nothing")

		g.Spreads = []api.SpreadSpec{{Attribute: "label.rack", Max: 2}}
		require.Equal(t, []int{2, 3}, c.replacedBy(spec))
		require.Equal(t, []structs.HostID{first, first, second, second}, c.hostsOfSlots())

		g.Spreads, g.Constraints = nil, []api.ConstraintSpec{{Attribute: "label.rack", Values: []string{"r1"}}}
		plan, err := c.Plan(c.ctx, alice, spec)
		require.NoError(t, err)
		require.Equal(t, 2, plan.Groups[0].Replace)
		require.Equal(t, []int{0, 1}, c.replacedBy(spec))
		require.Equal(t, []structs.HostID{second, second, second, second}, c.hostsOfSlots())
		c.requireQuiet()
	})
}

func TestUnchangedFileReplacesSlotsWhoseHostHasChanged(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		first, second := c.inTwoRacks()
		spec := shopOf(2)
		spec.Groups[0].Constraints = []api.ConstraintSpec{{Attribute: "label.rack", Values: []string{"old"}, Not: true}}
		c.run(spec)
		c.inRack(first, "old")
		c.requireQuiet()
		require.Equal(t, []int{0, 1}, c.replacedBy(spec))
		require.Equal(t, []structs.HostID{second, second}, c.hostsOfSlots())
	})
}

func TestSlotsBeyondASpreadAreBlocked(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(4)
		spec.Groups[0].Spreads = []api.SpreadSpec{{Attribute: "host", Max: 1}}
		c.run(spec)
		c.requireStates(available, available, jobs.SlotBlocked, jobs.SlotBlocked)
		require.NotEqual(t, c.instance(0).HostID, c.instance(1).HostID)
		require.Regexp(t, `^it fits on none of 2 hosts; JobFilter refuses 2 \(its host has as many slots as`,
			c.slots()[3].Reason)
		require.Equal(t, 2, c.live())
		c.pass(time.Hour) // the deployment fails
		c.requireQuiet()

		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, c.instance(1).ID))
		c.pass(time.Minute)
		require.Equal(t, 2, c.live(), "a deleted instance leaves room")
	})
}

func TestMovesObeyTheRules(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		first, second := c.inTwoRacks()
		spec := shopOf(2)
		spec.Groups[0].Spreads = []api.SpreadSpec{{Attribute: "label.rack", Max: 1}}
		c.run(spec)
		moved := c.instance(slices.Index(c.hostsOfSlots(), first)).ID
		for _, kind := range []instances.OperationKind{instances.OpMigrate, instances.OpLiveMigrate,
			instances.OpEvacuate} {
			sim := whatif.New(c.core.Stale(), c.Compute.Time())
			source := instances.GetHost(sim.State(), first)
			sim.AddHosts(instances.GetHost(sim.State(), second), 1)
			sameRack := sim.Fork()
			sameRack.AddHosts(source, 1)
			for s, want := range map[*whatif.Simulation]string{sim: "", sameRack: source.Name + "+1"} {
				if kind == instances.OpEvacuate {
					require.NoError(t, s.Fail(c.ctx, source))
				}
				d, err := s.Move(c.ctx, moved, kind, "")
				require.NoError(t, err)
				if h := instances.GetHost(s.State(), d.HostID); want != "" || h != nil {
					require.Equal(t, want, h.Name, kind)
				}
			}
		}

		require.NoError(t, c.Compute.Migrate(c.ctx, root, moved, ""))
		c.pass(time.Second) // Drive proposes the other host, which the plan applier refuses
		require.Equal(t, first, instances.GetInstance(c.core.Stale(), moved).HostID)
	})
}

func TestRulesAboutZonesOverrideTheDefaultZone(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.stop()
		c.Compute.DefaultZone = "nova"
		c.lead()
		spec := shopOf(1)
		spec.Groups = append(spec.Groups, spec.Groups[0])
		spec.Groups[1].Name, spec.Groups[1].Spreads = "wide", []api.SpreadSpec{{Attribute: "zone"}}
		c.run(spec)
		require.Equal(t, []string{"nova", ""}, []string{c.instance(0).PinnedZone, c.instance(1).PinnedZone})
	})
}

func TestSmallGroupWithASpreadIsPlacedSlotBySlot(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(4)
		spec.Groups[0].Spreads = []api.SpreadSpec{{Attribute: "zone"}}
		require.NoError(t, c.submit(alice, spec))
		time.Sleep(time.Second) // in a bubble; no scheduler acts
		require.Equal(t, 1, c.live())
		c.wait()
		c.requireDeployed(1, 4)
	})
}

func TestOverlappingMovesKeepASpread(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(2)
		spec.Groups[0].Spreads = []api.SpreadSpec{{Attribute: "host", Max: 1}}
		c.run(spec)
		empty := c.core.AddHost("empty")
		c.core.Hold = func(*instances.Operation) bool { return true }
		for i := range 2 {
			require.NoError(t, c.Compute.Migrate(c.ctx, root, c.instance(i).ID, ""))
		}
		c.pass(time.Second)
		require.Len(t, slices.Collect(instances.ClaimsOnHost(c.core.Stale(), empty.ID)), 1)
	})
}
