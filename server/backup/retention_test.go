package backup

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

type ids = []structs.InstanceBackupID

func keepingLast(n int) backups.Policy {
	p := nightly
	p.Keep = backups.Keep{Last: n}
	return p
}

// runPolicy asks for a run of the policy nightly, and plays the host of its only instance.
func (c *cloud) runPolicy(caller policy.Caller, id structs.InstanceID, text string) structs.InstanceBackupID {
	c.t.Helper()
	c.clock = c.clock.Add(time.Second)
	require.NoError(c.t, c.RunPolicy(c.ctx, caller, nightly.Name))
	require.Contains(c.t, c.round(), id)
	b := c.complete(id, text)
	c.runTasks()
	return b
}

// available returns the available backups of a source after a scan, newest first.
func (c *cloud) available(id structs.InstanceID) (all ids) {
	c.t.Helper()
	require.NoError(c.t, c.Scan(c.ctx))
	c.runTasks()
	for _, b := range c.records(id) {
		if b.Status == backups.Available {
			all = append(all, b.ID)
		}
	}
	return all
}

func (c *cloud) standing(caller policy.Caller) Standing {
	p, err := FindPolicy(c.core.Stale(), caller, nightly.Name)
	require.NoError(c.t, err)
	return slices.Collect(Standings(c.core.Stale(), p, c.clock))[0]
}

func (c *cloud) loseDisks(id structs.InstanceID) (loss *instances.DiskLoss) {
	c.core.Write(func(tx *state.Txn) {
		loss = &instances.DiskLoss{InstanceID: id, Index: tx.Index(), ProjectID: "p", Name: "web", At: c.now()}
		instances.PutDiskLoss(tx, loss)
	})
	return loss
}

func TestLastBackupBeforeALossStays(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	require.NoError(t, c.setPolicy(alice, keepingLast(1)))
	c.runPolicy(alice, id, "old")

	// This run begins before the loss, and ends after it.
	require.NoError(t, c.RunPolicy(c.ctx, alice, nightly.Name))
	c.clock = c.clock.Add(time.Second)
	c.round()
	first := c.loseDisks(id)
	good := c.complete(id, "good")
	c.runTasks()
	c.runPolicy(alice, id, "blank")
	between := c.runPolicy(alice, id, "between")
	c.loseDisks(id)
	last := c.runPolicy(alice, id, "blank again")
	require.Equal(t, ids{last, between, good}, c.available(id))

	lost := func() []api.LostRestore {
		all, err := c.RestoreLost(c.ctx, root, &api.LostRestoreRequest{})
		require.NoError(t, err)
		return all
	}
	require.Contains(t, lost()[0].Note, "-in-place "+string(good))
	c.must(c.compute.Stop(c.ctx, alice, id))
	_, _, err := c.restore(alice, good, api.BackupRestoreRequest{InPlace: true})
	require.NoError(t, err)
	c.endStep(id, "")
	c.endStep(id, "")
	require.Empty(t, lost())

	c.must(c.compute.Delete(c.ctx, alice, id))
	c.clock = c.clock.Add(1000 * day)
	require.Equal(t, ids{last, between, good}, c.available(id), "age does not expire them either")
	c.core.Write(func(tx *state.Txn) { instances.DeleteDiskLoss(tx, first) })
	require.Equal(t, ids{last, between}, c.available(id))
}

func TestBackupsExpireOnlyByTheirOwnPolicy(t *testing.T) {
	c := newWholeCloud(t)
	id, member := c.boot(), alice
	member.ProjectID = root.ProjectID
	forAll := keepingLast(30)
	forAll.AllProjects = true
	require.NoError(t, c.setPolicy(root, forAll))
	for range 3 {
		c.runPolicy(root, id, "data")
	}
	requireAll := func() {
		t.Helper()
		require.Len(t, c.available(id), 3)
		require.Len(t, c.available(structs.InstanceID(cloudSource(c.core.Stale()).ID)), 3)
	}
	requireKind(t, structs.KindConflict, "give -all-projects", c.setPolicy(root, keepingLast(30)))

	require.NoError(t, c.DeletePolicy(c.ctx, root, nightly.Name))
	require.NoError(t, c.setPolicy(member, keepingLast(1)))
	requireAll()
	requireKind(t, structs.KindForbidden, "administrator", c.Delete(c.ctx, alice, c.records(id)[0].ID, false))
	forAll.Keep.Last = 1
	require.NoError(t, c.setPolicy(root, forAll))
	requireAll()
}

func TestAChangeOfAPolicyCountsItsCost(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	require.NoError(t, c.setPolicy(alice, keepingLast(5)))
	for range 3 {
		c.runPolicy(alice, id, "data")
	}
	p := keepingLast(1)
	p.Tag = "other"
	change, err := c.SetPolicy(c.ctx, alice, p)
	require.NoError(t, err)
	require.Equal(t, PolicyChange{Dropped: 1}, change)
	require.Len(t, c.available(id), 3, "the new rule is not meant for this instance")
	change, err = c.SetPolicy(c.ctx, alice, keepingLast(1))
	require.NoError(t, err)
	require.Equal(t, PolicyChange{Expiring: 2}, change)
	require.Len(t, c.available(id), 1)
}

func TestTruncatedChunkMakesNoAvailableBackup(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	b := c.begin(id)
	req, result := c.request(id), c.send(id, "data")
	require.NoError(t, os.Truncate(c.chunkFiles()[0], 0))
	requireKind(t, structs.KindUnavailable, "its length is invalid", c.Commit(c.ctx, req, result))
	c.complete(id, "data")

	require.NoError(t, os.Truncate(c.chunkFiles()[0], 100))
	other := cloudAt(t, target.Options{Name: "theirs", Dir: c.dir, ReadOnly: true})
	require.NoError(t, other.Scan(other.ctx))
	require.Equal(t, backups.Damaged, other.record(b).Status)
}

func TestBackupExpiresOnlyForOneThatCanBeRead(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	require.NoError(t, c.setPolicy(alice, keepingLast(1)))
	good := c.runPolicy(alice, id, "good")
	before := c.chunkFiles()

	require.NoError(t, c.RunPolicy(c.ctx, alice, nightly.Name))
	c.clock = c.clock.Add(time.Second)
	c.round()
	req, result := c.request(id), c.send(id, "rotten")
	chunk := slices.DeleteFunc(c.chunkFiles(), func(name string) bool { return name == before[0] })[0]
	data, err := os.ReadFile(chunk)
	require.NoError(t, err)
	data[len(data)-1]++
	require.NoError(t, os.WriteFile(chunk, data, 0o600))
	require.NoError(t, c.Commit(c.ctx, req, result))
	c.endStep(id, "")
	require.Equal(t, ids{good}, c.available(id))
	require.True(t, c.standing(alice).Overdue)
	require.Empty(t, c.round(), "a pause follows")
}

func TestDatesInTheFutureStopNoBackups(t *testing.T) {
	c := newCloud(t)
	right := c.clock
	c.clock = right.Add(300 * day)
	require.NoError(t, c.setPolicy(alice, keepingLast(2)))
	id := c.boot()
	misdated := c.runPolicy(alice, id, "misdated")

	c.clock = right
	c.nextNight()
	right = c.clock
	require.True(t, c.standing(alice).Due)
	require.Equal(t, []structs.InstanceID{id}, c.round())
	first := c.complete(id, "first")
	require.Empty(t, c.round())
	require.Equal(t, ids{first, misdated}, c.available(id))

	// A request with a date in the future asks for one backup, and not for those of later instances.
	c.clock = right.Add(300 * day)
	require.NoError(t, c.RunPolicy(c.ctx, alice, nightly.Name))
	c.clock = right.Add(time.Second)
	require.True(t, c.standing(alice).Pending)
	c.round()
	second := c.complete(id, "second")
	c.compute.Now = c.core.Clock
	c.boot()
	require.Empty(t, c.round())
	require.Equal(t, ids{second, first}, c.available(id))
}

func TestNothingExpiresWhileTheClockIsInDoubt(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	require.NoError(t, c.setPolicy(alice, keepingLast(2)))
	c.runPolicy(alice, id, "one")
	c.runPolicy(alice, id, "two")
	c.must(c.compute.Delete(c.ctx, alice, id))
	c.core.Guard = clock.New(c.core.Clock, "")
	c.clock = c.clock.Add(40 * day)
	require.Len(t, c.available(id), 2)
	c.core.Guard.Accept()
	require.Len(t, c.available(id), 1)
}

func TestPolicyFollowsTheDefaultTarget(t *testing.T) {
	for _, format := range []fsm.Format{fsm.FormatKeeping - 1, fsm.FormatKeeping} {
		c := cloudAt(t, target.Options{Name: "local-one", Dir: t.TempDir()})
		id := c.boot()
		c.core.Write(func(tx *state.Txn) {
			s := *settings.GetClusterSettings(tx)
			s.Format = format
			settings.PutClusterSettings(tx, &s)
		})
		require.NoError(t, c.setPolicy(alice, nightly))
		require.Equal(t, "local-one", c.record(c.runPolicy(alice, id, "data")).Target)
		propose(c, settings.FormatRaise, &settings.FormatRaiseRequest{Format: fsm.FormatKeeping})
		c.useTarget(target.Options{Name: "offsite", Dir: t.TempDir()})
		require.Equal(t, "offsite", c.record(c.runPolicy(alice, id, "data")).Target)
	}
}

func TestBackupLeavesDisksOut(t *testing.T) {
	c := newCloud(t)
	id := c.boot()
	shared := disksOf(c.core.Stale(), c.instance(id))[2].Name
	c.core.Write(func(tx *state.Txn) {
		v, ins := volumes.GetVolume(tx, structs.VolumeID(shared)).Copy(), instances.GetInstance(tx, id).Copy()
		v.Multiattach, ins.Metadata = true, map[string]string{excludeKey: "root, ephemeral0"}
		tx.Undo([]state.Change{{Table: "volumes", Before: v}})
		instances.PutInstance(tx, ins)
	})
	b := c.backUp(id, "data")
	require.Equal(t, 1, c.record(b).Content.Disks)
	require.Equal(t, []string{"ephemeral0", shared}, c.record(b).Content.LeftOut)

	c.must(c.compute.Stop(c.ctx, alice, id))
	_, notes, err := c.restore(alice, b, api.BackupRestoreRequest{InPlace: true})
	require.NoError(t, err)
	require.Len(t, notes, 2)
	plan, err := c.Plan(c.ctx, c.request(id))
	require.NoError(t, err)
	require.Len(t, plan.Disks, 1)
}

func TestPolicySkipsAndExcludes(t *testing.T) {
	c := newCloud(t)
	id, p := c.boot(), nightly
	c.must(c.compute.Rescue(c.ctx, alice, id, "", "", false))
	require.NoError(t, c.setPolicy(alice, p))
	c.nextNight()
	require.Empty(t, c.round())
	require.Contains(t, c.standing(alice).Obstacle, string(instances.VMRescued))
	require.Zero(t, c.gauge(metricOverdue))

	c.must(c.compute.Unrescue(c.ctx, alice, id))
	p.Exclude = []string{string(id)}
	requireKind(t, structs.KindInvalid, "cannot exclude", c.setPolicy(mallory, p))
	require.NoError(t, c.setPolicy(alice, p))
	require.Empty(t, c.round())

	p.Exclude = []string{disksOf(c.core.Stale(), c.instance(id))[2].Name}
	require.NoError(t, c.setPolicy(alice, p))
	require.Len(t, c.round(), 1)
	require.Equal(t, p.Exclude, c.record(c.complete(id, "data")).Content.LeftOut)
}

// The upgrade records an earlier loss late, and the backups of that time do not say when they began.
func TestLastBackupBeforeALossFromBeforeTheUpgrade(t *testing.T) {
	t.Parallel()
	older := func(id structs.InstanceBackupID, index uint64) *backups.Backup {
		return &backups.Backup{ID: id, CreateIndex: index, Status: backups.Available, CreatedAt: structs.Time(index)}
	}
	all := []*backups.Backup{older("blank", 30), older("good", 10), older("old", 5)}
	loss := &instances.DiskLoss{Index: 20, CreateIndex: 40}
	require.EqualValues(t, "good", lastBefore(slices.Values(all), loss).ID)
}

func TestUpgradeLeavesAnOperatorsTargetThatIsNamedLocal(t *testing.T) {
	t.Parallel()
	nas, err := target.New(target.Options{Name: "local-nas", Dir: t.TempDir(), Passphrase: []byte("passphrase")})
	require.NoError(t, err)
	targets, p := &Targets{Own: []*target.Target{nas}}, &backups.Policy{Target: "local-nas", Inherited: true}
	require.Equal(t, "local-nas", targets.Of(p))
	targets.Local = "local-nas"
	require.Empty(t, targets.Of(p))
}
