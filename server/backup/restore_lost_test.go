package backup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (c *cloud) volume(id structs.VolumeID) *volumes.Volume {
	return volumes.GetVolume(c.core.Stale(), id)
}

func (c *cloud) newVolume() structs.VolumeID {
	v, err := c.volumes.Create(c.ctx, alice, volume.Spec{SizeGiB: 1, Name: new("spare")})
	c.must(err)
	return v.ID
}

// jobRequest returns the host's request for the first job of a volume.
func (c *cloud) jobRequest(id structs.VolumeID) *backups.Request {
	v := c.volume(id)
	return &backups.Request{HostID: v.Engine, Work: backups.Work{VolumeID: id, Job: v.Jobs[0].Number}}
}

// saveVolume plays the host of a volume whose backup is due.
func (c *cloud) saveVolume(id structs.VolumeID) *backups.Backup {
	c.nextNight()
	c.round()
	req := c.jobRequest(id)
	plan, err := c.Plan(c.ctx, req)
	require.NoError(c.t, err)
	c.must(c.Commit(c.ctx, req, &backups.Result{Machine: plan.Machine}))
	return newest(backups.OfSource(c.core.Stale(), id))
}

// loseHost fences the host, and adds another one.
func (c *cloud) loseHost() {
	require.NoError(c.t, c.core.FenceHost(c.ctx, instances.GetHost(c.core.Stale(), c.host), c.now()))
	c.host = c.core.AddHost("new").ID
	propose(c, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: networks.Agent{HostID: c.host, Host: "new",
		Tunnel: networks.GetAgent(c.core.Stale(), instances.HostByName(c.core.Stale(), "host").ID).Tunnel.Next()}})
	require.NoError(c.t, c.stores().AddStore(c.host))
}

// restoreLost returns the statuses by id.
func (c *cloud) restoreLost(req api.LostRestoreRequest) map[string]string {
	all, err := c.RestoreLost(c.ctx, root, &req)
	require.NoError(c.t, err)
	statuses := map[string]string{}
	for _, item := range all {
		statuses[item.ID] = item.Status
	}
	return statuses
}

func TestBackupOfAVolumeYields(t *testing.T) {
	c := newWholeCloud(t)
	id := c.newVolume()
	c.nextNight()
	c.round()
	stale := c.jobRequest(id)
	_, err := c.Plan(c.ctx, &backups.Request{HostID: "other", Work: stale.Work})
	requireKind(t, structs.KindConflict, "executes no backup", err)
	propose(c, volumes.VolumeExtend, &volumes.ExtendRequest{Action: volumes.Action{VolumeID: id}, SizeGiB: 2})
	require.Equal(t, volumes.JobGrow, c.volume(id).Jobs[0].Kind)
	require.Equal(t, backups.Cancelled, slices.Collect(backups.OfSource(c.core.Stale(), id))[0].Status)
	requireKind(t, structs.KindConflict, "executes no backup", c.Commit(c.ctx, stale, &backups.Result{}))
	c.must(nil)

	b := c.saveVolume(id)
	require.Equal(t, []any{backups.KindVolume, "spare", int64(2 << 30)}, []any{b.Kind, b.SourceName, b.Content.Size})
	_, _, err = c.restore(alice, b.ID, api.BackupRestoreRequest{Name: "x"})
	requireKind(t, structs.KindInvalid, "-volume NAME", err)
}

func TestRestoreOneDisk(t *testing.T) {
	c := newCloud(t)
	b, with := c.backUp(c.boot(), "data"), Services{Volume: c.volumes}
	for _, disk := range []*int{nil, new(3), new(-1)} {
		_, err := c.Restore(c.ctx, alice, with, b, &api.BackupRestoreRequest{Volume: "v", Disk: disk})
		requireKind(t, structs.KindInvalid, `0 for "root" with 1 GiB`, err)
	}
	_, err := c.Restore(c.ctx, mallory, with, b, &api.BackupRestoreRequest{Volume: "v", Disk: new(0)})
	requireKind(t, structs.KindNotFound, "does not exist", err)
	_, err = c.Restore(c.ctx, alice, with, b, &api.BackupRestoreRequest{Volume: "v", Disk: new(0), ProjectID: "q"})
	requireKind(t, structs.KindForbidden, "another project", err)

	r, err := c.Restore(c.ctx, alice, with, b, &api.BackupRestoreRequest{Volume: "v", Disk: new(0)})
	require.NoError(t, err)
	id := structs.VolumeID(r.VolumeID)
	require.Equal(t, volumes.JobCreateFromSaved, volumes.AssignmentOf(c.core.Stale(), c.host, id).Job.Kind)
	plan, err := c.Plan(c.ctx, c.jobRequest(id))
	require.NoError(t, err)
	require.Len(t, plan.Disks, 1)
	require.NotEmpty(t, plan.Disks[0].Chunks)
	requireKind(t, structs.KindConflict, "being restored to a volume", c.Delete(c.ctx, alice, b, false))
	c.must(nil)
	require.True(t, c.volume(id).Bootable)
	require.NoError(t, c.Delete(c.ctx, alice, b, false))
}

func TestLostInstancesAndVolumesKeepTheirIDs(t *testing.T) {
	c := newWholeCloud(t)
	spare := c.newVolume()
	c.saveVolume(spare)
	saved, bare := c.boot(), c.boot()
	b := c.backUp(saved, "data")
	diskOf := func(id structs.InstanceID) string {
		return string(slices.Collect(volumes.InstanceDisks(c.core.Stale(), id))[0].VolumeID)
	}
	require.Empty(t, c.restoreLost(api.LostRestoreRequest{}))
	c.core.Write(func(tx *state.Txn) { images.DropImage(tx, imageID) })
	lostHost, lostGeneration := c.host, c.volume(spare).Generation
	c.loseHost()

	want := map[string]string{string(spare): api.LostRestoring, diskOf(saved): api.LostRestoring,
		string(saved): api.LostRestoring, diskOf(bare): api.LostNoBackup, string(bare): api.LostNoBackup}
	index := c.core.Stale().Index()
	require.Equal(t, want, c.restoreLost(api.LostRestoreRequest{DryRun: true}))
	require.Equal(t, index, c.core.Stale().Index())
	want[string(saved)] = api.LostWaiting
	require.Equal(t, want, c.restoreLost(api.LostRestoreRequest{}))

	// A volume that fails is not begun again by the same command, and never counts as having data.
	require.NoError(t, c.stores().EndJob(spare, structs.Errorf(structs.KindInvalid, "damaged")))
	require.True(t, c.volume(spare).NoData)
	c.must(nil)
	delete(want, diskOf(saved))
	want[string(spare)], want[string(saved)] = api.LostFailed, api.LostRestoring
	require.Equal(t, want, c.restoreLost(api.LostRestoreRequest{Begun: []string{string(spare), diskOf(saved)}}))
	requireKind(t, structs.KindConflict, "being restored", c.Delete(c.ctx, alice, b, false))
	evacuation := instances.GetOperation(c.core.Stale(), c.instance(saved).OperationID)
	require.Equal(t, blankImageName, images.GetImage(c.core.Stale(), evacuation.Args.ImageID).Name)

	c.must(nil)
	require.Equal(t, c.host, c.instance(saved).HostID)
	require.Equal(t, []string{"root", "ephemeral0", ""}, c.instance(saved).Incomplete.Disks)
	c.endStep(saved, "")
	c.endStep(saved, "")
	require.Equal(t, instances.VMActive, c.instance(saved).VM)
	require.Nil(t, c.instance(saved).Incomplete)
	require.Equal(t, api.LostRestoring, c.restoreLost(api.LostRestoreRequest{})[string(spare)])
	c.must(nil)
	require.Equal(t, volumes.Available, c.volume(spare).Status)
	require.Equal(t, volumes.InUse, c.volume(structs.VolumeID(diskOf(saved))).Status)
	require.Greater(t, volumes.AssignmentOf(c.core.Stale(), lostHost, spare).Renewed, lostGeneration,
		"the lost host must set its copy aside")
	c.core.Write(func(tx *state.Txn) {
		h := instances.GetHost(tx, lostHost).Copy()
		h.Format = fsm.FormatKeeping - 1
		volumes.HostChanged(tx, h.ForVolumes(), c.now())
	})
	require.Nil(t, volumes.AssignmentOf(c.core.Stale(), lostHost, spare), "an older agent would delete the copy")
}

func TestLostListsARestoreThatBrokeOff(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	b := c.backUp(id, "data")
	c.must(c.compute.Stop(c.ctx, alice, id))
	_, _, err := c.restore(alice, b, api.BackupRestoreRequest{InPlace: true})
	require.NoError(t, err)
	c.endStep(id, "")
	c.endStep(id, "the host is full")
	require.Equal(t, map[string]string{string(id): api.LostRefused}, c.restoreLost(api.LostRestoreRequest{}))
}

func TestLostNotesAnUnreadableManifest(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	b := c.backUp(id, "data")
	require.NoError(t, os.WriteFile(filepath.Join(c.dir, "instances", string(id), "manifests", "newer"), nil, 0o600))
	require.ErrorContains(t, c.Scan(c.ctx), "delete that file")
	c.loseHost()
	all, err := c.RestoreLost(c.ctx, root, &api.LostRestoreRequest{DryRun: true})
	require.NoError(t, err)
	require.Len(t, all, 2)
	for _, item := range all {
		require.Equal(t, []string{api.LostRestoring, string(b), "a damaged manifest may be of a newer backup"},
			[]string{item.Status, item.BackupID, item.Note})
	}
}

func TestLostWaitsForAllHostsOfARestoredState(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	c.backUp(id, "data")
	c.core.AddHost("other")
	c.restoreState()
	require.Equal(t, api.LostRefused, c.restoreLost(api.LostRestoreRequest{})[string(id)], "its host is not down yet")
	c.loseHost()
	require.Equal(t, api.LostRefused, c.restoreLost(api.LostRestoreRequest{DryRun: true})[string(id)])
}

func TestLostNeedsAFence(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	c.backUp(id, "data")
	spare := c.newVolume()
	c.core.Write(func(tx *state.Txn) {
		h := instances.GetHost(tx, c.host).Copy()
		h.Status = instances.HostDown
		instances.PutHost(tx, h)
	})
	all, err := c.RestoreLost(c.ctx, root, &api.LostRestoreRequest{})
	require.NoError(t, err)
	var listed []string
	for _, item := range all {
		require.Equal(t, api.LostRefused, item.Status)
		require.Contains(t, item.Note, "`kilonova host fence -confirm-off host`")
		listed = append(listed, item.ID)
	}
	attached := slices.Collect(volumes.InstanceDisks(c.core.Stale(), id))[0].VolumeID
	require.ElementsMatch(t, []string{string(id), string(attached), string(spare)}, listed)
}
