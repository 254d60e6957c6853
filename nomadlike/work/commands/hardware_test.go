package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// register registers a host again with changes.
func (w *world) register(id structs.HostID, change func(h *instances.Host)) *instances.Host {
	h := instances.GetHost(w.Store.Snapshot(), id).Copy()
	change(h)
	commit(w, commands.HostRegister, &instances.HostRegisterRequest{Host: *h, Now: w.now})
	return instances.GetHost(w.Store.Snapshot(), id)
}

func (w *world) dedicate(id structs.HostID, cpus ...int) {
	w.register(id, func(h *instances.Host) {
		offer := hardware.Offer{Dedicated: cpus}
		h.Topology = &hardware.Topology{Cells: []hardware.Cell{
			offer.Cell(0, cpus, nil, []hardware.Pages{{SizeKiB: 4, Total: 1 << 20}})}}
	})
}

// createPinned creates an instance whose image asks for a dedicated processor.
func (w *world) createPinned() structs.InstanceID {
	id, op := structs.InstanceID(w.id("instance")), structs.OperationID(w.id("op"))
	commit(w, commands.InstanceCreate, &instances.InstanceCreateRequest{Now: w.now, MinCount: 1,
		Instances: []instances.Instance{{ID: id, ProjectID: "p", UserID: "u",
			ImageProps: map[string]string{"hw_cpu_policy": "dedicated"},
			Flavor:     instances.Flavor{ID: "1", VCPUs: 1, MemoryMiB: 512, RootGiB: 1}}},
		Operations: []instances.Operation{{ID: op, InstanceID: id, ProjectID: "p", Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{{ID: structs.EvaluationID(w.id("eval")), InstanceID: id, OperationID: op,
			Status: instances.EvalPending}}})
	return id
}

// pins returns the processors that an instance has on its host, or nil.
func (w *world) pins(id structs.InstanceID) []int {
	r := w.Store.Snapshot()
	if a := instances.GetInstance(r, id).Assignment(r); a != nil {
		return a.Cells[0].Pins
	}
	return nil
}

func TestPlansForOneHostDoNotOverlap(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.dedicate(firstHost, 4, 5)
	ids := []structs.InstanceID{w.createPinned(), w.createPinned(), w.createPinned()}
	w.schedule()
	require.ElementsMatch(t, [][]int{{4}, {5}, nil}, [][]int{w.pins(ids[0]), w.pins(ids[1]), w.pins(ids[2])})
	require.Len(t, collect(instances.PendingEvaluations(w.Store.Snapshot())), 1)
	require.Zero(t, instances.GetHostUsage(w.Store.Snapshot(), firstHost).Used.VCPUs)
}

func TestOlderFormatsAssignNoHardware(t *testing.T) {
	t.Parallel()
	w := worldOfOldHosts(t, 1, fsm.FormatTrust)
	id := w.createPinned()
	w.schedule()
	require.Nil(t, w.pins(id))
	require.EqualValues(t, 1, instances.GetHostUsage(w.Store.Snapshot(), firstHost).Used.VCPUs)
}

func TestUnshelveChoosesHardwareAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.dedicate(firstHost, 4, 5)
	id := w.createPinned()
	w.settle()
	_, err := w.start(id, instances.OpShelve)
	require.NoError(t, err)
	w.settle()
	other := w.createPinned()
	w.settle()
	require.Equal(t, []int{4}, w.pins(other))
	_, err = w.start(id, instances.OpUnshelve)
	require.NoError(t, err)
	w.settle()
	require.Equal(t, []int{5}, w.pins(id))
}

func TestAdoptionAssignsHardware(t *testing.T) {
	t.Parallel()
	const other structs.HostID = "id-host-1"
	w := newWorld(t, 2)
	w.dedicate(firstHost, 4)
	id := w.createPinned()
	w.settle()
	w.lose(firstHost)
	commit(w, commands.OrphanReport, &instances.OrphanReportRequest{HostID: other, Epoch: 1, Guests: []instances.Guest{
		{InstanceID: id, Generation: 2, Power: instances.PowerRunning, VCPUs: 1, MemoryMiB: 512}}})
	adopt := &instances.OrphanAdoptRequest{OrphanRequest: instances.OrphanRequest{HostID: other, InstanceID: id}}
	_, err := commands.OrphanAdopt.Propose(t.Context(), w, adopt)
	require.ErrorContains(t, err, "the host reports 0")

	w.dedicate(other, 7)
	commit(w, commands.OrphanAdopt, adopt)
	require.Equal(t, []int{7}, w.pins(id))
	require.Empty(t, instances.HardwareUsage(w.Store.Snapshot(), firstHost, "").FreeCPUs([]int{4}),
		"the replaced guest may still run")
}

func TestDriverDisablesItsHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	ok, why := w.register(firstHost, func(h *instances.Host) { h.Traits = []string{instances.TraitDisabled} }).
		Schedulable()
	require.False(t, ok)
	require.Contains(t, why, instances.TraitDisabled)
	ok, _ = w.register(firstHost, func(h *instances.Host) { h.Traits = nil }).Schedulable()
	require.True(t, ok)
}

func TestMediatedDevicesInUseStillCount(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	for _, available := range []int{4, 1} {
		h := w.register(firstHost, func(h *instances.Host) {
			h.Topology = &hardware.Topology{Devices: []hardware.Device{
				{Address: "a", MediatedType: "m", Slots: available}}}
		})
		require.Equal(t, 4, h.Topology.Devices[0].Slots)
	}
}

func TestUnhealthyDriverKeepsTheTopology(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.dedicate(firstHost, 4, 5)
	require.NotNil(t,
		w.register(firstHost, func(h *instances.Host) { h.DriverHealthy, h.Topology = false, nil }).Topology)
}

// Older versions accepted settings that are invalid now, and an instance's copy cannot be corrected.
func TestInstanceWithInvalidSettingsCanMove(t *testing.T) {
	t.Parallel()
	r := newWorld(t, 1).Store.Snapshot()
	ins := &instances.Instance{ImageProps: map[string]string{"hw_mem_page_size": "large"},
		Flavor: instances.Flavor{VCPUs: 1, MemoryMiB: 512}}
	for kind, refused := range map[instances.OperationKind]bool{instances.OpBuild: true, instances.OpResize: true,
		instances.OpEvacuate: false, instances.OpMigrate: false, instances.OpUnshelve: false} {
		_, err := scheduler.HardwareOf(r, ins, &ins.Flavor, &instances.Operation{Kind: kind})
		require.Equal(t, refused, err != nil, kind)
	}
}

func TestHardwareOfOrphansIsNotGivenOut(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.dedicate(firstHost, 4, 5, 6)
	report := func(a *hardware.Assignment) {
		commit(w, commands.OrphanReport, &instances.OrphanReportRequest{HostID: firstHost, Epoch: 1,
			Guests: []instances.Guest{{InstanceID: "unknown", Generation: 1, Power: instances.PowerRunning, VCPUs: 2,
				MemoryMiB: 512, Hardware: a}}})
	}
	report(nil)
	id := w.createPinned()
	w.schedule()
	require.Nil(t, w.pins(id), "the orphan may have any processor")
	report(&hardware.Assignment{})
	require.NoError(t, instances.CheckHardwareKnown(w.Store.Snapshot(), firstHost))

	report(&hardware.Assignment{Cells: []hardware.GuestCell{{CPUs: []int{0, 1}, Pins: []int{4, 6}, MemoryMiB: 512}}})
	w.schedule()
	require.Equal(t, []int{5}, w.pins(id))

	commit(w, instances.FlavorCreate, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "two", Name: "two", VCPUs: 2, MemoryMiB: 512}})
	commit(w, commands.OrphanAdopt, &instances.OrphanAdoptRequest{ProjectID: "p", FlavorID: "two",
		OrphanRequest: instances.OrphanRequest{HostID: firstHost, InstanceID: "unknown"}})
	require.Equal(t, []int{4, 6}, w.pins("unknown"))
}
