package backup

import (
	"bytes"
	"crypto/sha256"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/inventory"
)

func (c *cloud) chunkFiles() (files []string) {
	require.NoError(c.t, filepath.WalkDir(c.dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && strings.Contains(strings.TrimPrefix(path, c.dir), "chunks") {
			files = append(files, path)
		}
		return err
	}))
	return files
}

func TestOtherOperationsCancelABackup(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	attached := disksOf(c.core.Stale(), c.instance(id))[2].Name
	for i, other := range []func() error{
		func() error { return c.compute.Reboot(c.ctx, alice, id, true) },
		func() error { return c.compute.Attachments.DetachVolume(c.ctx, alice, c.instance(id), attached) },
		func() error { return c.compute.Stop(c.ctx, alice, id) },
		func() error { return c.compute.Delete(c.ctx, alice, id) },
	} {
		b := c.begin(id)
		require.Equal(t, instances.TaskNone, c.instance(id).Task)
		_, err := c.Create(c.ctx, alice, id, "")
		requireKind(t, structs.KindConflict, "saveBackup", err)
		req, result := c.request(id), c.send(id, "data")
		c.must(other())
		require.Equal(t, backups.Cancelled, c.record(b).Status, i)
		require.Empty(t, c.instance(id).OperationID, i)
		requireKind(t, structs.KindConflict, "executes no backup", c.Commit(c.ctx, req, result))
	}
	c.clock = c.clock.Add(keepFailures + time.Minute)
	require.NoError(t, c.Scan(c.ctx))
	c.runTasks()
	require.Empty(t, c.records(id))
	require.Empty(t, c.chunkFiles())
}

func TestShutdownDuringABackupIsRecorded(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	b := c.begin(id)
	propose(c, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: c.host,
		Epoch: instances.GetHost(c.core.Stale(), c.host).Epoch,
		Syncs: []instances.InstanceSync{{InstanceID: id, Power: instances.PowerShutdown}}})
	require.Equal(t, instances.VMStopped, c.instance(id).VM)
	require.Equal(t, b, c.complete(id, "data"))
	require.Equal(t, instances.VMStopped, c.instance(id).VM)
}

func TestHostReachesOnlyItsOwnTransfer(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	c.backUp(id, "old")
	c.begin(id)
	req, sum := c.request(id), sha256.Sum256(chunkOf("old"))
	req.Sum = sum[:]
	reply, err := c.Chunk(c.ctx, backups.MethodHas, req)
	require.NoError(t, err)
	require.True(t, reply.Has)
	_, err = c.Chunk(c.ctx, backups.MethodGet, req)
	requireKind(t, structs.KindConflict, "does not use", err)
	requireKind(t, structs.KindConflict, "other disks", c.Commit(c.ctx, req, &backups.Result{}))
	req.HostID = "another"
	_, err = c.Plan(c.ctx, req)
	requireKind(t, structs.KindConflict, "executes no backup", err)
}

func TestPruneAndBackupExcludeEachOther(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	first, second := c.backUp(id, "one"), c.backUp(id, "two")

	c.begin(id)
	req, result := c.request(id), c.send(id, "three")
	require.NoError(t, c.Delete(c.ctx, alice, first, false))
	require.Nil(t, c.claimTask(backups.PruneTask), "it would remove the chunk that no manifest names yet")
	require.NoError(t, c.Commit(c.ctx, req, result))
	require.NoError(t, c.Commit(c.ctx, req, result), "a repetition")
	c.endStep(id, "")

	prune := c.claimTask(backups.PruneTask)
	c.begin(id)
	plan, err := c.Plan(c.ctx, c.request(id))
	require.NoError(t, err)
	require.True(t, plan.Wait)
	prune()
	c.complete(id, "two")
	require.Nil(t, c.record(first))
	require.Len(t, c.chunkFiles(), 2)

	restored, _, err := c.restore(alice, second, api.BackupRestoreRequest{Name: "copy"})
	require.NoError(t, err)
	for _, b := range c.records(id) {
		if err := c.Delete(c.ctx, alice, b.ID, false); b.ID == second {
			requireKind(t, structs.KindConflict, "being restored", err)
		}
	}
	c.runTasks()
	require.Len(t, c.records(id), 1)
	req, sum := c.request(restored), sha256.Sum256(chunkOf("two"))
	req.Sum = sum[:]
	_, err = c.Chunk(c.ctx, backups.MethodGet, req)
	require.NoError(t, err, "a deleted backup had the same chunk")
}

func TestFailedRunLeavesItsChunksToTheNext(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	failed := c.begin(id)
	c.send(id, "sent")
	c.endStep(id, "cannot write /secret/path")
	require.Equal(t, backups.Failed, c.record(failed).Status)
	require.NotContains(t, c.record(failed).Cause, "secret")
	c.runTasks()
	require.Len(t, c.chunkFiles(), 1)

	c.backUp(id, "other")
	c.runTasks()
	require.Len(t, c.records(id), 1)
	require.Len(t, c.chunkFiles(), 1)
}

func TestWeeklyVerificationMarksDamage(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	both := []structs.InstanceBackupID{c.backUp(id, "same"), c.backUp(id, "same")}
	require.NoError(t, os.WriteFile(c.chunkFiles()[0], []byte("rot"), 0o600))
	require.NoError(t, c.Upkeep(c.ctx, c.core))
	require.Nil(t, c.claimTask(backups.VerifyTask))
	c.clock = c.clock.Add(verifyInterval + time.Minute)
	require.NoError(t, c.Upkeep(c.ctx, c.core))
	c.runTasks()
	for _, b := range both {
		require.Equal(t, backups.Damaged, c.record(b).Status)
	}
	require.Empty(t, c.chunkFiles(), "the next run must send the chunk")

	c.backUp(id, "same")
	c.runTasks()
	require.Equal(t, backups.Available, c.record(both[1]).Status)
	require.NoError(t, c.Verify(c.ctx, alice, both[0]))
	require.NotNil(t, c.claimTask(backups.VerifyTask))
}

func TestFailedPruneIsReportedAndRepeated(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	b := c.backUp(id, "data")
	require.NoError(t, os.Rename(c.dir, c.dir+".away"))
	require.NoError(t, c.Delete(c.ctx, alice, b, false))
	c.runTasks()
	require.ErrorContains(t, c.Upkeep(c.ctx, c.core), "target store")
	require.Error(t, c.Scan(c.ctx))

	require.NoError(t, os.Rename(c.dir+".away", c.dir))
	c.clock = c.clock.Add(retryFailed)
	require.Error(t, c.Upkeep(c.ctx, c.core))
	c.runTasks()
	require.NoError(t, c.Upkeep(c.ctx, c.core))
	require.Empty(t, c.records(id))
}

func TestLimits(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	refused := func(kind structs.Kind, text, targetName string) {
		t.Helper()
		_, err := c.Create(c.ctx, alice, id, targetName)
		requireKind(t, kind, text, err)
		require.Empty(t, c.instance(id).OperationID)
	}
	refused(structs.KindInvalid, "this one has: store", "other")
	c.Quota = new(int64(1))
	b := c.backUp(id, "data")
	refused(structs.KindQuota, "quota", "")
	c.Quota = nil

	_, err := c.Create(c.ctx, mallory, id, "")
	requireKind(t, structs.KindNotFound, "could not be found", err)
	requireKind(t, structs.KindNotFound, "does not exist", c.Delete(c.ctx, mallory, b, false))
	requireKind(t, structs.KindForbidden, "administrator", c.Delete(c.ctx, alice, b, true))

	c.core.Write(func(tx *state.Txn) {
		h := instances.GetHost(tx, c.host).Copy()
		h.Format = fsm.FormatOwners - 1
		instances.PutHost(tx, h)
	})
	refused(structs.KindConflict, "older agent", "")
	c.Targets = &Targets{}
	refused(structs.KindConflict, "no target for backups", "")
}

func TestRestoreToANewInstance(t *testing.T) {
	c := newCloud(t)
	id := c.boot("prod")
	b, old := c.backUp(id, "data"), compute.InterfacesOf(c.core.Stale(), id)[0]

	beside, notes, err := c.restore(alice, b, api.BackupRestoreRequest{Name: "beside", Stopped: true})
	require.NoError(t, err)
	require.Len(t, notes, 1)
	require.Contains(t, notes[0], old.FixedIPs[0].Address+" is in use")
	c.endStep(beside, "")
	c.endStep(beside, "")
	require.Equal(t, instances.VMStopped, c.instance(beside).VM)

	c.must(c.compute.Delete(c.ctx, alice, id))
	_, _, err = c.restore(alice, b, api.BackupRestoreRequest{InPlace: true})
	requireKind(t, structs.KindConflict, "restore it to a new instance", err)
	restored, notes, err := c.restore(alice, b, api.BackupRestoreRequest{Name: "web"})
	require.NoError(t, err)
	require.Empty(t, notes)
	ins, port := c.instance(restored), compute.InterfacesOf(c.core.Stale(), restored)[0]
	require.Equal(t, instances.VMStopped, ins.VM)
	require.Equal(t, []any{old.MAC, old.FixedIPs, []string{"prod"}, "v", "q35"},
		[]any{port.MAC, port.FixedIPs, ins.Tags, ins.Metadata["k"], ins.ImageProps["hw_machine_type"]})
	require.Empty(t, ins.EphemeralDisks())

	plan, err := c.Plan(c.ctx, c.request(restored))
	require.NoError(t, err)
	require.Len(t, plan.Disks, 3)
	for i, d := range disksOf(c.core.Stale(), ins) {
		require.Equal(t, []any{d.Name, d.Size}, []any{plan.Disks[i].Name, plan.Disks[i].Size})
	}
	c.endStep(restored, "")
	c.endStep(restored, "the target is gone")
	requireKind(t, structs.KindConflict, "only a part of backup", c.compute.Start(c.ctx, alice, restored))
	requireKind(t, structs.KindConflict, "to complete its restore", c.Delete(c.ctx, alice, b, false))
	c.compute.ReclaimAfter = time.Hour
	c.must(c.compute.Delete(c.ctx, alice, restored))
	c.must(c.compute.Restore(c.ctx, alice, restored))
	require.Equal(t, instances.VMStopped, c.instance(restored).VM)
	_, _, err = c.restore(alice, b, api.BackupRestoreRequest{InPlace: true, InstanceID: string(beside)})
	requireKind(t, structs.KindConflict, "another instance", err)
	_, _, err = c.restore(alice, b, api.BackupRestoreRequest{InPlace: true, InstanceID: string(restored)})
	require.NoError(t, err)
	c.endStep(restored, "")
	c.endStep(restored, "")
	c.must(c.compute.Start(c.ctx, alice, restored))

	started, _, err := c.restore(alice, b, api.BackupRestoreRequest{Name: "started",
		Networks: map[string]string{"private": ""}})
	require.NoError(t, err)
	c.endStep(started, "")
	c.endStep(started, "")
	require.Equal(t, instances.VMActive, c.instance(started).VM)
	require.Empty(t, compute.InterfacesOf(c.core.Stale(), started))
}

func TestRefusedRestoresCreateNothing(t *testing.T) {
	c := newCloud(t)
	c.core.Write(func(tx *state.Txn) {
		f := instances.GetFlavor(tx, "1").Copy()
		f.ExtraSpecs = map[string]string{"hw:ephemeral_encryption": "true"}
		instances.PutFlavor(tx, f)
	})
	b := c.backUp(c.boot(), "data")
	for want, req := range map[string]api.BackupRestoreRequest{
		"want either":           {},
		"takes no name":         {InPlace: true, Name: "a"},
		"was encrypted":         {Name: "a"},
		"no interface on a":     {Name: "a", Networks: map[string]string{"other": networkID}},
		"has no network":        {Name: "a", Networks: map[string]string{"private": imageID}},
		"Flavor 2 could not":    {Name: "a", FlavorID: "2"},
		"only an administrator": {Name: "a", ProjectID: "q"},
		"stop it first":         {InPlace: true},
	} {
		_, _, err := c.restore(alice, b, req)
		require.ErrorContains(t, err, want)
		require.Equal(t, 1, instances.CountInstances(c.core.Stale(), "p"), want)
	}
	_, _, err := c.restore(root, b, api.BackupRestoreRequest{Name: "in ops"})
	require.ErrorContains(t, err, "has no network", "that of another project")
	_, _, err = c.restore(mallory, b, api.BackupRestoreRequest{Name: "stolen"})
	requireKind(t, structs.KindNotFound, "does not exist", err)
}

func TestRollBack(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	b := c.backUp(id, "data")
	c.must(c.compute.Stop(c.ctx, alice, id))
	rollBack := func() error {
		_, _, err := c.restore(alice, b, api.BackupRestoreRequest{InPlace: true})
		return err
	}

	require.NoError(t, rollBack())
	require.NoError(t, os.Remove(c.chunkFiles()[0]))
	req, sum := c.request(id), sha256.Sum256(chunkOf("data"))
	req.Sum = sum[:]
	_, err := c.Chunk(c.ctx, backups.MethodCheck, req)
	requireKind(t, structs.KindInvalid, backups.DamagedText, err)
	c.endStep(id, err.Error())
	require.Nil(t, c.instance(id).Incomplete, "nothing was written")
	c.runTasks()
	require.Equal(t, backups.Damaged, c.record(b).Status)

	b = c.backUp(id, "data")
	require.NoError(t, rollBack())
	c.endStep(id, "")
	c.endStep(id, "the host is full")
	_, err = c.Create(c.ctx, alice, id, "")
	for _, err := range []error{err, c.compute.Start(c.ctx, alice, id), c.compute.Reboot(c.ctx, alice, id, true),
		c.compute.Rescue(c.ctx, alice, id, "", "", false)} {
		requireKind(t, structs.KindConflict, "only a part of backup", err)
	}
	require.NoError(t, rollBack())
	c.endStep(id, "")
	c.endStep(id, "")
	require.Nil(t, c.instance(id).Incomplete)
	require.Equal(t, instances.VMStopped, c.instance(id).VM)

	for a := range volumes.InstanceDisks(c.core.Stale(), id) {
		c.must(c.compute.Attachments.DetachVolume(c.ctx, alice, c.instance(id), string(a.VolumeID)))
	}
	requireKind(t, structs.KindConflict, "the instance lacks the backup's volume", rollBack())
}

func TestAnotherCloudReadsTheTarget(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	b, gone := c.backUp(id, "data"), c.backUp(id, "more")

	other := cloudAt(t, target.Options{Name: "theirs", Dir: c.dir})
	own := other.boot()
	other.begin(own)
	_, err := other.Plan(other.ctx, other.request(own))
	requireKind(t, structs.KindConflict, "read_only", err)
	other.endStep(own, err.Error())
	requireKind(t, structs.KindConflict, "is written by the cluster", other.setPolicy(alice, nightly))
	expired := c.backUp(id, "expired")
	require.ErrorContains(t, other.Scan(other.ctx), "is written by the cluster")
	require.NoError(t, c.Delete(c.ctx, alice, expired, false))
	c.runTasks()
	require.Error(t, other.Scan(other.ctx))
	require.Nil(t, other.record(expired), "what the writer deletes is no damage")

	other.useTarget(target.Options{Name: "theirs", Dir: c.dir, ReadOnly: true})
	require.NoError(t, other.Scan(other.ctx))
	require.Equal(t, c.record(b).Content, other.record(b).Content)
	requireKind(t, structs.KindConflict, "read-only", other.Delete(other.ctx, root, b, false))
	_, _, err = other.restore(alice, b, api.BackupRestoreRequest{Name: "rescued"})
	require.NoError(t, err)

	require.NoError(t, c.Delete(c.ctx, alice, gone, false))
	c.runTasks()
	require.NoError(t, other.Scan(other.ctx))
	require.Nil(t, other.record(gone))
}

func TestRestoredCloudTakesTheTargetOver(t *testing.T) {
	former := newCloud(t)
	id := former.boot()
	pruned := former.backUp(id, "old")
	var saved bytes.Buffer
	former.core.Write(func(tx *state.Txn) { require.NoError(t, tx.Persist(&saved)) })
	newer := former.backUp(id, "new")
	require.NoError(t, former.Delete(former.ctx, alice, pruned, false))
	former.runTasks()

	c := cloudAt(t, target.Options{Name: "store", Dir: former.dir})
	_, err := c.core.Restore(c.ctx, saved.Bytes())
	require.NoError(t, err)
	require.NoError(t, c.Scan(c.ctx))
	require.Equal(t, backups.Available, c.record(newer).Status)
	require.Nil(t, c.record(pruned))

	// The copy only reads, and the real cloud goes on.
	_, err = c.Create(c.ctx, alice, id, "")
	requireKind(t, structs.KindConflict, "operator take-over", err)
	requireKind(t, structs.KindConflict, "operator take-over", c.Delete(c.ctx, alice, newer, false))
	require.NoError(t, os.WriteFile(c.chunkFiles()[0], []byte("rot"), 0o600))
	require.NoError(t, c.Verify(c.ctx, alice, newer))
	c.runTasks()
	require.Equal(t, backups.Damaged, c.record(newer).Status)
	require.Len(t, c.chunkFiles(), 1, "its verification removes nothing")
	last := former.backUp(id, "last")
	require.NoError(t, former.Scan(former.ctx))

	require.NoError(t, c.TakeOver(c.ctx))
	require.NoError(t, c.Delete(c.ctx, alice, newer, false))
	c.runTasks()
	require.Nil(t, c.record(newer))
	require.NoError(t, former.Delete(former.ctx, alice, last, false))
	former.runTasks()
	require.ErrorContains(t, former.Upkeep(former.ctx, former.core), "read_only")
	require.Len(t, c.chunkFiles(), 1)

	// The real cloud gets its target back, even if its clock is behind.
	former.clock = former.clock.Add(-day)
	require.NoError(t, former.TakeOver(former.ctx))
	require.ErrorContains(t, c.Scan(c.ctx), "is written by a copy")
}

func TestRenamedTargetKeepsItsBackups(t *testing.T) {
	c := newCloud(t)
	b := c.backUp(c.boot(), "data")
	c.useTarget(target.Options{Name: "renamed", Dir: c.dir})
	require.NoError(t, c.Scan(c.ctx))
	require.Equal(t, "renamed", c.record(b).Target)
}

func TestPurgeRemovesBackupsAndPolicies(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	c.backUp(id, "data")
	require.NoError(t, c.setPolicy(alice, nightly))
	c.begin(id)
	for range 4 {
		_, err := inventory.Purge(c.ctx, c.core, root, "p")
		c.must(err)
		c.runTasks()
	}
	require.Empty(t, c.records(id))
	require.Empty(t, c.chunkFiles())
	require.Nil(t, backups.GetPolicy(c.core.Stale(), policyID("p", nightly.Name)))
}

func TestPurgeReportsAFailedPrune(t *testing.T) {
	c := newCloud(t)
	c.backUp(c.boot(), "data")
	reason := func() string {
		left, err := inventory.Purge(c.ctx, c.core, root, "p")
		c.must(err)
		i := slices.IndexFunc(left, func(g api.ResourceGroup) bool { return g.Kind == "backup" })
		return left[i].Resources[0].Reason
	}
	require.NoError(t, os.Rename(c.dir, c.dir+".away"))
	require.Empty(t, reason())
	c.runTasks()
	require.Contains(t, reason(), "does not exist")
	require.NoError(t, os.Rename(c.dir+".away", c.dir))
	c.runTasks()
	require.Empty(t, c.chunkFiles(), "the purge has repeated the prune")
}
