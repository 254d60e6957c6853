package tasks_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// subject is that of all tasks. It has the form that folders of backups need.
const subject = "s/t"

// begin has functions for each kind: open creates a subject that needs the work, and finish
// writes the result of the last step to it.
var begin = map[string]struct{ open, finish func(w *world) }{
	"image-import": {func(w *world) {
		do(w, images.ImageCreate.Propose, &images.ImageCreateRequest{Image: images.Image{ID: "i",
			Status: images.ImageQueued}})
		i := *images.GetImage(w.Store.Snapshot(), "i")
		i.Status, i.TaskID = images.ImageImporting, subject
		do(w, images.ImageImportBegin.Propose, &images.ImageImportRequest{Image: i, IfIndex: i.ModifyIndex,
			Task: images.ImageTask{ID: subject, ImageID: "i", Status: images.ImageTaskPending}})
	}, func(w *world) {
		t := images.GetImageTask(w.Store.Snapshot(), subject)
		do(w, images.ImageTaskWrite.Propose, &images.ImageTaskWriteRequest{ID: subject, Attempt: t.Attempt,
			Status: images.ImageTaskSuccess, Now: w.now})
	}},
	"image-caching": {func(w *world) {
		do(w, commands.HostRegister.Propose, &instances.HostRegisterRequest{Host: instances.Host{ID: "h", Name: "h"}})
		do(w, instances.AggregateCreate.Propose, &instances.AggregateCreateRequest{UUID: "u", Name: "a"})
		do(w, instances.AggregateAddHost.Propose, &instances.AggregateHostRequest{ID: 1, HostID: "h"})
		do(w, commands.ImageCachingBegin.Propose, &instances.ImageCachingBeginRequest{ID: subject, AggregateID: 1,
			Images: []structs.ImageID{"i"}})
	}, func(w *world) {
		do(w, commands.ImageCachingReport.Propose, &instances.ImageCachingReportRequest{ID: subject,
			Done: []instances.ImageCachingHost{{HostID: "h"}}, Now: w.now})
	}},
	"backup-prune": {func(w *world) {
		w.addBackup()
		do(w, commands.BackupDelete.Propose, &commands.BackupDeleteRequest{ID: "b"})
	}, func(w *world) {
		do(w, backups.Pruned.Propose, &backups.PrunedRequest{Key: backups.KeyOf(subject),
			IDs: []structs.InstanceBackupID{"b"}})
	}},
	"backup-verify": {func(w *world) {
		w.addBackup()
		do(w, backups.Upkeep.Propose, &backups.UpkeepRequest{Key: backups.KeyOf(subject), Verify: true})
	}, func(w *world) {
		do(w, backups.Verified.Propose, &backups.VerifiedRequest{Verdicts: []backups.Verdict{{ID: "b"}}})
	}},
	"backup-cloud": {func(w *world) {
		do(w, settings.FormatRaise.Propose, &settings.FormatRaiseRequest{Format: fsm.FormatCurrent})
		do(w, commands.BackupBegin.Propose, &commands.BackupRequest{
			Backup: backups.Backup{ID: subject, Key: cloudFolder}})
	}, func(w *world) {
		do(w, backups.Scan.Propose, &backups.ScanRequest{Key: cloudFolder,
			Found: []backups.Backup{{ID: subject, Content: &backups.Content{}}}})
	}},
}

var cloudFolder = backups.Key{Target: "t", Kind: backups.KindCloud, SourceID: "c"}

func (w *world) addBackup() {
	do(w, settings.FormatRaise.Propose, &settings.FormatRaiseRequest{Format: fsm.FormatCurrent})
	do(w, backups.Scan.Propose, &backups.ScanRequest{Key: backups.KeyOf(subject),
		Found: []backups.Backup{{ID: "b", Content: &backups.Content{}}}})
}

type world struct {
	t *testing.T
	*fsmtest.Machine
	now structs.Time
}

func do[Req, Resp any](w *world, propose func(context.Context, fsm.Proposer, *Req) (Resp, error), req *Req) Resp {
	w.t.Helper()
	resp, err := propose(w.t.Context(), w, req)
	require.NoError(w.t, err)
	return resp
}

// claim claims the subject's task in its present state for a server.
func (w *world) claim(k *tasks.Kind, id structs.ServerID) (*tasks.Task, error) {
	c := steps.Claim{ServerID: id}
	if t := tasks.Get(w.Store.Snapshot(), k.Name, subject); t != nil {
		c.Step, c.Attempt, c.Generation, c.Beat = t.Step, t.Attempt, t.Generation, t.Beat
	}
	w.now += structs.Time(time.Second)
	return tasks.Claim.Propose(w.t.Context(), w, &tasks.ClaimRequest{Kind: k.Name, Subject: subject, Claim: c,
		Now: w.now})
}

func (w *world) report(t *tasks.Task, o steps.Outcome) error {
	o.Step, o.Attempt, o.Undo, o.Generation = t.Step, t.Attempt, t.Status == steps.Undoing, t.Generation
	w.now += structs.Time(time.Second)
	return fsmtest.Propose(w, tasks.Report, &tasks.ReportRequest{Kind: t.Kind, Subject: t.Subject, Outcome: o,
		Now: w.now})
}

// TestEveryStepFailsInTurn lets each step of each kind fail, or lose its server, once, twice
// and always. Each claim and report is sent twice. The work must end, the subject must not need it
// any more, and a replay of the log must result in the same state.
func TestEveryStepFailsInTurn(t *testing.T) {
	t.Parallel()
	modes := map[string]*steps.Outcome{
		"retryable": {Error: "it broke", ErrorKind: structs.KindUnavailable, Retryable: true},
		"final":     {Error: "it broke", ErrorKind: structs.KindInvalid},
		"lost":      nil,
	}
	for _, k := range tasks.Kinds() {
		require.Contains(t, begin, k.Name, "no functions for this kind in begin")
		for _, s := range k.Steps {
			for mode, outcome := range modes {
				for _, times := range []int{0, 1, 2, 1000} {
					t.Run(fmt.Sprintf("%s/%s/%s/%d", k.Name, s.Name, mode, times), func(t *testing.T) {
						t.Parallel()
						w := &world{t: t, Machine: fsmtest.New(), now: structs.Time(time.Hour)}
						begin[k.Name].open(w)
						require.Equal(t, []string{subject}, open(w, k))
						left, rounds := times, 0
						for ; len(open(w, k)) > 0; rounds++ {
							require.Less(t, rounds, 100, "the work does not end")
							left = w.round(k, s.Name, outcome, left)
						}
						require.Nil(t, tasks.Get(w.Store.Snapshot(), k.Name, subject))
						_, err := w.claim(k, "x")
						require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
						require.Equal(t, w.Bytes(t), w.Replay(t))
					})
				}
			}
		}
	}
}

// round lets a server make one attempt. If the task is at the given step and left is not 0, the
// attempt ends with outcome, or the server is lost if outcome is nil. round returns the new left.
func (w *world) round(k *tasks.Kind, at steps.Name, outcome *steps.Outcome, left int) int {
	before := tasks.Get(w.Store.Snapshot(), k.Name, subject)
	t, err := w.claim(k, "a")
	require.NoError(w.t, err)
	if t.Status.Final() {
		return left
	}
	if before != nil { // a second server that read the same state is refused
		_, err := tasks.Claim.Propose(w.t.Context(), w, &tasks.ClaimRequest{Kind: k.Name, Subject: subject, Now: w.now,
			Claim: steps.Claim{ServerID: "b", Step: before.Step, Attempt: before.Attempt, Generation: before.Generation,
				Beat: before.Beat}})
		require.True(w.t, structs.IsKind(err, structs.KindConflict), "%v", err)
	}
	o := steps.Outcome{}
	if left > 0 && t.Step == at {
		left--
		if outcome == nil {
			return left // the server is lost
		}
		o = *outcome
	} else if t.Step == k.Steps[len(k.Steps)-1].Name {
		begin[k.Name].finish(w)
	}
	require.NoError(w.t, w.report(t, o))
	require.True(w.t, structs.IsKind(w.report(t, steps.Outcome{}), structs.KindConflict),
		"a second report must be refused")
	return left
}

func open(w *world, k *tasks.Kind) (ids []string) {
	for id := range k.Open(w.Store.Snapshot()) {
		require.True(w.t, k.Wants(w.Store.Snapshot(), id))
		ids = append(ids, id)
	}
	for t := range tasks.OfKind(w.Store.Snapshot(), k.Name) {
		if !slices.Contains(ids, t.Subject) {
			ids = append(ids, t.Subject)
		}
	}
	return ids
}

// TestImportFailsAfterLostServers: after the last lost attempt the import fails, and the image
// accepts data again.
func TestImportFailsAfterLostServers(t *testing.T) {
	t.Parallel()
	w := &world{t: t, Machine: fsmtest.New(), now: 1}
	begin["image-import"].open(w)
	for range 6 {
		_, err := w.claim(images.ImportTask, "a")
		require.NoError(t, err)
	}
	task := images.GetImageTask(w.Store.Snapshot(), subject)
	require.Equal(t, images.ImageTaskFailure, task.Status)
	require.Equal(t, "the import was begun 5 times and never came to its end: server a was lost", task.Message)
	i := images.GetImage(w.Store.Snapshot(), "i")
	require.Equal(t, []any{images.ImageQueued, structs.ImageTaskID("")}, []any{i.Status, i.TaskID})
}

// TestRenewal: a server can renew its claim until another server has taken over the attempt.
func TestRenewal(t *testing.T) {
	t.Parallel()
	w := &world{t: t, Machine: fsmtest.New(), now: 1}
	begin["image-caching"].open(w)
	first, err := w.claim(commands.ImageCachingTask, "a")
	require.NoError(t, err)
	renew := func() error {
		return fsmtest.Propose(w, tasks.Claim, &tasks.ClaimRequest{Kind: first.Kind, Subject: subject, Now: w.now,
			Claim: steps.Claim{ServerID: "a", Step: first.Step, Attempt: first.Attempt, Generation: first.Generation,
				Renew: true}})
	}
	require.NoError(t, renew())
	require.NoError(t, renew(), "a repeated renewal must succeed, because the server may not know the result of "+
		"the first")
	require.Equal(t, uint64(3), tasks.Get(w.Store.Snapshot(), first.Kind, subject).Beat)
	second, err := w.claim(commands.ImageCachingTask, "b")
	require.NoError(t, err)
	require.Equal(t, []any{structs.ServerID("b"), 2}, []any{second.ServerID, second.Attempt})
	require.True(t, structs.IsKind(renew(), structs.KindConflict))
	require.True(t, structs.IsKind(w.report(first, steps.Outcome{}), structs.KindConflict))
	require.NoError(t, w.report(second, steps.Outcome{}))
}
