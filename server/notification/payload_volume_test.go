package notification

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func (w *harness) volumeRequest() instances.VolumeRequest {
	return instances.VolumeRequest{InstanceID: w.id, By: volumes.Pending{UserID: "u", RequestID: "req-3"},
		Now: w.tick()}
}

// attachVolume creates the volume "v" and begins to attach it.
func (w *harness) attachVolume() {
	hosts := volumestest.Hosts{Proposer: w.core, State: w.core.Stale}
	must(w.t, hosts.AddStore(instances.HostByName(w.core.Stale(), "compute").ID))
	must(w.t, fsmtest.Propose(w.core, volumes.VolumeCreate, &volumes.CreateRequest{
		Spec: volumes.Spec{ID: "v", ProjectID: "p", TypeID: volumes.DefaultTypeID, SizeGiB: 1}}))
	must(w.t, hosts.Finish())
	must(w.t, fsmtest.Propose(w.core, commands.InstanceVolumeAttach, &instances.VolumeAttachRequest{
		VolumeRequest: w.volumeRequest(),
		Spec:          volumes.DiskSpec{AttachmentID: "a", VolumeID: "v", Disk: volumes.Disk{BootIndex: -1, Tag: "db"}}}))
}

func (w *harness) detachVolume() {
	must(w.t, fsmtest.Propose(w.core, commands.InstanceVolumeDetach, &instances.VolumeDetachRequest{
		VolumeRequest: w.volumeRequest(), VolumeID: "v"}))
}

// swapVolume attaches an external volume, and begins to swap it.
func (w *harness) swapVolume() {
	v := volumes.ExternalVolume{VolumeID: "v", ProjectID: "p", SizeGiB: 1}
	must(w.t, fsmtest.Propose(w.core, volumes.ExternalReserve, &volumes.ExternalReserveRequest{
		Disks: []volumes.ExternalDisk{{ID: "a", InstanceID: w.id, ExternalVolume: v}}}))
	must(w.t, fsmtest.Propose(w.core, commands.InstanceVolumeAttach, &instances.VolumeAttachRequest{
		VolumeRequest: w.volumeRequest(),
		Spec:          volumes.DiskSpec{AttachmentID: "a", External: &v, Disk: volumes.Disk{BootIndex: -1}}}))
	w.core.Drive(nil)
	must(w.t, fsmtest.Propose(w.core, commands.InstanceVolumeSwap, &instances.VolumeSwapRequest{
		VolumeRequest: w.volumeRequest(), VolumeID: "v", Target: "w"}))
}

func TestPayloadsHaveBlockDevices(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create attach_volume delete")
	want := []any{object("BlockDevicePayload", "1.0", map[string]any{"volume_id": "v", "device_name": "/dev/vdb",
		"boot_index": nil, "tag": "db", "delete_on_termination": false})}
	data := func(event string) map[string]any { return w.last(event).Payload[keyData].(map[string]any) }
	require.Empty(t, data("instance.create.end")["block_devices"])
	require.Equal(t, "v", data("instance.volume_attach.end")["volume_id"])
	for _, event := range []string{"instance.volume_attach.end", "instance.delete.start", "instance.shutdown.end"} {
		require.Equal(t, want, data(event)["block_devices"], event)
	}
}

func TestSnapshotOfVolumesIsAnnounced(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create attach_volume")
	w.sent = nil
	must(t, fsmtest.Propose(w.core, commands.InstanceVolumesSnapshot, &instances.VolumesSnapshotRequest{
		Action: instances.Operation{ID: "op", InstanceID: w.id, ProjectID: "p", Kind: instances.OpSnapshot,
			Args: instances.OperationArgs{NewImageID: "new"}},
		Snapshots: []volumes.Snapshot{{ID: "s", VolumeID: "v"}}, Image: images.Image{ID: "new"}, Now: w.tick()}))
	w.collect()
	require.Equal(t, []string{"instance.snapshot.start", "instance.snapshot.end"}, w.events())
	require.Equal(t, "new", w.sent[1].Payload[keyData].(map[string]any)["snapshot_image_id"])
}

// measure reports that the guest has read n sectors of its volume since its start.
func (w *harness) measure(host string, n int64) {
	must(w.t, fsmtest.Propose(w.core, volumes.TrafficRecord, &volumes.TrafficRequest{Now: w.tick(),
		HostID: instances.HostByName(w.core.Stale(), host).ID, Samples: []volumes.TrafficSample{
			{InstanceID: w.id, VolumeID: "v", Counters: volumes.Counters{Reads: n, ReadBytes: 512 * n}}}}))
	w.collect()
}

func TestVolumeUsageAddsUpAcrossStarts(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create attach_volume")
	w.core.AddHost("other")
	for _, c := range []struct {
		host        string
		reads, want int64
	}{{"compute", 5, 5}, {"compute", 8, 8}, {"other", 100, 8}, {"compute", -1, 8}, {"compute", 2, 10}} {
		w.measure(c.host, c.reads)
		payload := w.last("volume.usage").in(Unversioned).Payload
		require.Equal(t, []any{c.want, 512 * c.want, "p"},
			[]any{payload["reads"], payload["read_bytes"], payload["tenant_id"]})
	}
	w.script("detach_volume")
	require.True(t, slices.ContainsFunc(slices.Concat(w.commits...), func(e event.Event) bool {
		return e.Table == "volume_traffic" && e.Deleted
	}))
}
