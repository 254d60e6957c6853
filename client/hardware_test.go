package client

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// numaNode returns a host with two cells of two cores with two threads, a GPU and two vGPUs.
func numaNode(w *world, name string, dedicated ...int) *node {
	n := newNode(w.t, name)
	n.script(w.t, `,"vcpus":8,"memory_mib":4096,"numa_cells":2,"threads_per_core":2,"huge_pages":64,"devices":[
		{"address":"0000:03:00.0","vendor_id":"10de","product_id":"1db4","cell":1},
		{"address":"0000:04:00.0","vendor_id":"8086","product_id":"0001"},
		{"address":"0000:05:00.0","vendor_id":"10de","product_id":"1db4","mediated_types":{"small":2,"big":1}}]`)
	nvidia := []hardware.Selector{{Vendor: "10de"}}
	n.offer = hardware.Offer{Dedicated: dedicated, Devices: nvidia,
		Mediated: []hardware.Mediated{{Type: "small", Devices: nvidia}}}
	w.agentOver(anotherWire(w.t, w), n)
	w.untilHost(n, instances.HostUp)
	return n
}

func flavorWith(id string, vcpus int, specs ...string) *instances.Flavor {
	f := &instances.Flavor{ID: structs.FlavorID(id), VCPUs: vcpus, MemoryMiB: 64, RootGiB: 1,
		ExtraSpecs: map[string]string{}}
	for pair := range slices.Chunk(specs, 2) {
		f.ExtraSpecs[pair[0]] = pair[1]
	}
	return f
}

// build creates an instance and waits for the end of its build.
func (w *world) build(f *instances.Flavor) *instances.Instance {
	id, op := structs.InstanceID(nomadlike.NewUUID()), structs.OperationID(nomadlike.NewUUID())
	_, err := commands.InstanceCreate.Propose(callContext(w.t), w.srv, &instances.InstanceCreateRequest{
		Now:        structs.TimeOf(time.Now()),
		Instances:  []instances.Instance{{ID: id, ProjectID: "p", Flavor: *f}},
		Operations: []instances.Operation{{ID: op, InstanceID: id, ProjectID: "p", Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{{ID: structs.EvaluationID(nomadlike.NewUUID()), InstanceID: id,
			OperationID: op, Status: instances.EvalPending}}})
	require.NoError(w.t, err)
	w.finish(op)
	return w.instance(id)
}

// change runs an operation to its successful end. f is the flavor of a resize on the same host.
func (w *world) change(id structs.InstanceID, k instances.OperationKind, f *instances.Flavor) {
	w.t.Helper()
	op, err := commands.OperationCreate.Propose(callContext(w.t), w.srv, &instances.OperationCreateRequest{
		Now: structs.TimeOf(time.Now()), Operation: instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()),
			InstanceID: id, ProjectID: "p", Kind: k, Args: instances.OperationArgs{NewFlavor: f, SameHost: f != nil}}})
	require.NoError(w.t, err)
	ended := w.finish(op)
	require.Equal(w.t, instances.OpSucceeded, ended.Status, ended.Error)
}

func (w *world) freeCPUs(n *node) []int {
	return instances.HardwareUsage(w.srv.Stale(), n.id, "").FreeCPUs(n.offer.Dedicated)
}

func TestDriverGetsThePlacement(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := numaNode(w, "a", 2, 3, 6, 7)
	s := *settings.GetClusterSettings(w.srv.Stale())
	s.PCIAliases = map[string][]hardware.Selector{"gpu": {{Product: "1db4"}}}
	_, err := settings.ClusterSettingsSet.Propose(callContext(t), w.srv, &settings.ClusterSettingsRequest{Settings: s})
	require.NoError(t, err)
	require.EqualValues(t, 4, w.host(n).Total.VCPUs)
	require.Len(t, w.host(n).Topology.Devices, 2)

	shared := []int{0, 1, 4, 5}
	require.Equal(t, &driver.Placement{CPUs: [][]int{shared}}, n.drv.Placement(string(w.build(flavorWith("1", 1)).ID)))

	gpu := flavorWith("2", 2, "hw:cpu_policy", "dedicated", "hw:mem_page_size", "large",
		"hw:emulator_threads_policy", "share", "pci_passthrough:alias", "gpu:1", "resources:VGPU", "1")
	first := w.build(gpu)
	require.Equal(t, &driver.Placement{CPUs: [][]int{{6}, {7}}, ThreadsPerCore: 2, PageSizeKiB: 2048,
		EmulatorCPUs: shared, Cells: []driver.GuestCell{{HostCell: 1, CPUs: []int{0, 1}, MemoryMiB: 64}},
		Devices: []driver.PlacedDevice{{Address: "0000:03:00.0"}, {Address: "0000:05:00.0", MediatedType: "small"}}},
		n.drv.Placement(string(first.ID)))
	require.EqualValues(t, 1, instances.GetHostUsage(w.srv.Stale(), n.id).Used.VCPUs)

	require.Contains(t, w.build(gpu).Fault.Message, "PciPassthroughFilter refused 1 (a: too few free devices for gpu:1")
	require.Contains(t, w.build(flavorWith("3", 3, "hw:cpu_policy", "dedicated")).Fault.Message,
		"NUMATopologyFilter refused 1 (a: NUMA cell 0: needs 3 dedicated CPUs, 2 are free)")

	w.change(first.ID, instances.OpDelete, nil)
	require.Equal(t, instances.VMActive, w.build(gpu).VM)
}

func TestResizeOnTheSameHostHoldsBothPlacements(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := numaNode(w, "a", 1, 2, 3)
	id := w.build(flavorWith("1", 3, "hw:cpu_policy", "dedicated")).ID
	pins := func() [][]int { return n.drv.Placement(string(id)).CPUs }
	before, smaller := pins(), flavorWith("2", 2, "hw:cpu_policy", "dedicated")

	w.change(id, instances.OpResize, smaller)
	require.Equal(t, [][]int{{2}, {3}}, pins())
	require.Empty(t, w.freeCPUs(n))
	w.change(id, instances.OpRevertResize, nil)
	require.Equal(t, before, pins())
	require.Len(t, instances.GetClaim(w.srv.Stale(), id, n.id).Hardware, 1)

	w.change(id, instances.OpResize, smaller)
	w.change(id, instances.OpConfirmResize, nil)
	require.Equal(t, []int{1}, w.freeCPUs(n))

	w.change(id, instances.OpResize, flavorWith("3", 1))
	w.change(id, instances.OpConfirmResize, nil)
	require.Equal(t, [][]int{{0, 4, 5, 6, 7}}, pins())
	require.Equal(t, n.offer.Dedicated, w.freeCPUs(n))
	require.EqualValues(t, 1, instances.GetHostUsage(w.srv.Stale(), n.id).Used.VCPUs)
}

func TestMovesGetThePlacementOfTheDestination(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	a := numaNode(w, "a", 2, 3)
	id := w.build(flavorWith("1", 2, "hw:cpu_policy", "dedicated")).ID
	b := numaNode(w, "b", 6, 7)

	w.change(id, instances.OpMigrate, nil)
	require.Equal(t, [][]int{{6}, {7}}, b.drv.Placement(string(id)).CPUs)
	require.Empty(t, w.freeCPUs(a))
	w.change(id, instances.OpRevertResize, nil)
	require.Equal(t, [][]int{{2}, {3}}, a.drv.Placement(string(id)).CPUs)
	require.Equal(t, []int{6, 7}, w.freeCPUs(b))

	w.change(id, instances.OpLiveMigrate, nil)
	require.Equal(t, [][]int{{6}, {7}}, b.drv.Placement(string(id)).CPUs)
	require.Equal(t, []int{2, 3}, w.freeCPUs(a))
}

func TestHostReportsTheHardwareOfAnOrphan(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	n.script(t, `,"vcpus":4,"memory_mib":4096,"numa_cells":1`)
	n.offer, n.notes = hardware.Offer{Dedicated: []int{2, 3}}, t.TempDir()
	h := w.agentOver(anotherWire(t, w), n).hosts[n.id]
	w.untilHost(n, instances.HostUp)
	pinned, plain := w.build(flavorWith("1", 2, "hw:cpu_policy", "dedicated")), w.build(flavorWith("2", 1))
	guests := []instances.Guest{{InstanceID: pinned.ID}, {InstanceID: plain.ID}, {InstanceID: "older"}}
	h.runner.AddHardware(guests)
	require.Equal(t, []*hardware.Assignment{pinned.Assignment(w.srv.Stale()), {}, nil},
		[]*hardware.Assignment{guests[0].Hardware, guests[1].Hardware, guests[2].Hardware})

	// A guest with a higher generation than the state's is an orphan, as after a restore.
	require.NoError(t, n.drv.Stop(callContext(t), &driver.StopRequest{InstanceRef: driver.InstanceRef{
		InstanceID: string(pinned.ID), OperationID: "lost", Generation: pinned.Generation + 1}}))
	require.NoError(t, h.doReconcile(callContext(t), false))
	require.Equal(t, guests[0].Hardware, instances.GetOrphan(w.srv.Stale(), pinned.ID, n.id).Guest.Hardware)
}
