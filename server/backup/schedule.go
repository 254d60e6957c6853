package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	// retryFailed is the pause after a failed run or task, and retryCancelled that after a cancelled run.
	retryFailed    = 15 * time.Minute
	retryCancelled = time.Minute
	verifyInterval = week
	// maxVerifying limits the weekly verifications that wait or run, so that prunes get slots of the workers.
	maxVerifying = 2
)

// Keep is the duty of the leader. It begins the runs of policies and the weekly verifications, and reports what
// has failed.
func (s *Service) Keep(ctx context.Context, l duty.Lead) {
	loop := duty.Loop{Every: 20 * time.Second, Pace: time.Second}
	loop.Run(ctx, func(round *duty.Round) error {
		rd := l.Stale()
		for range backups.WithStatus(round.Watch(rd), backups.Creating) { // the end of a run frees its host
			break
		}
		for range backups.Policies(round.Watch(rd)) { // a user may ask for a run
			break
		}
		duty.Report(ctx, "upkeep", s.Upkeep(ctx, l))
		return s.BeginRuns(ctx, l)
	})
}

// run is a backup that is due.
type run struct {
	Standing
	policy *backups.Policy
}

func (r run) triedAt() structs.Time {
	if r.Run == nil {
		return 0
	}
	return r.Run.CreatedAt
}

// ready reports whether a run that is due can begin.
func (r run) ready(now time.Time) bool {
	pause := time.Duration(0)
	switch {
	case r.Run == nil || r.unasked:
	case r.Run.Status == backups.Creating:
		return false
	case r.Run.Status == backups.Cancelled:
		pause = retryCancelled
	case r.Run.Status != backups.Available:
		pause = retryFailed
	}
	return r.Due && !r.busy && now.Sub(past(r.triedAt(), now)) >= pause
}

// BeginRuns begins the backups that are due, one on each host. The source that has waited longest goes first.
func (s *Service) BeginRuns(ctx context.Context, l duty.Lead) (failures error) {
	rd, now := l.Stale(), s.Now()
	var due []run
	for p := range backups.Policies(rd) {
		for st := range Standings(rd, p, now) {
			if r := (run{st, p}); r.ready(now) {
				due = append(due, r)
			}
		}
	}
	slices.SortStableFunc(due, func(a, b run) int { return cmp.Compare(a.triedAt(), b.triedAt()) })
	busy := map[structs.HostID]bool{}
	for b := range backups.WithStatus(rd, backups.Creating) {
		if of, ok := sourceOf(rd, b.Key); ok {
			busy[of.hostID] = true
		}
	}
	for _, r := range due {
		if busy[r.hostID] {
			continue
		}
		begun, err := s.beginRun(ctx, l, rd, r)
		if structs.Transient(err) {
			return err
		}
		busy[r.hostID], failures = begun, errors.Join(failures, err)
	}
	return failures
}

// beginRun records a refusal as a failed backup, so that users see why a source has none.
func (s *Service) beginRun(ctx context.Context, l duty.Lead, rd state.Reader, r run) (begun bool, _ error) {
	owner := policy.Caller{ProjectID: r.ProjectID, RequestID: "req-" + nomadlike.NewUUID()}
	op := newOperation(owner, structs.InstanceID(r.ID), instances.OpSaveBackup)
	op.Args.Reason = fmt.Sprintf("The backup policy %s is due.", r.policy.Name)
	req := s.newRun(r.Source, s.Targets.Of(r.policy), op)
	req.Backup.PolicyID, req.Backup.PolicyName = r.policy.ID, r.policy.Name
	req.Backup.AllProjects = r.policy.AllProjects
	// Without a server that has the default target, the run is refused, and those of other policies go on.
	err := s.chooseTarget(ctx, &req.Backup)
	if err == nil {
		err = s.begin(ctx, l, rd, req)
		if err == nil || structs.Transient(err) {
			return err == nil, err
		}
	}
	if present, _ := sourceOf(l.Stale(), req.Backup.Key); present != r.Source { // the next round decides anew
		return false, nil
	}
	s.Logger.Warn("backup refused", "source", req.Backup.Source(), "policy", r.policy.Name, "error", err)
	req.Backup.Error, req.Backup.Cause = err.Error(), err.Error()
	_, err = backups.Refuse.Propose(ctx, l, &req.Backup)
	return false, err
}

// chooseTarget gives a backup without a target the present default.
func (s *Service) chooseTarget(ctx context.Context, b *backups.Backup) error {
	if b.Target != "" {
		return nil
	}
	to, err := s.Targets.writable(ctx, "")
	if err == nil {
		b.Target = to.Name
	}
	return err
}

// Upkeep asks for the verifications that are due, and repeats failed prunes. It returns the first lasting failure
// of a task.
func (s *Service) Upkeep(ctx context.Context, l duty.Lead) (failure error) {
	rd, now := l.Stale(), s.Now()
	verifying := 0
	for f := range backups.Folders(rd) {
		if f.Verify {
			verifying++
		}
	}
	for f := range backups.Folders(rd) {
		if text := cmp.Or(f.PruneError, f.VerifyError); text != "" && failure == nil {
			failure = fmt.Errorf("backups of %s in target %s: %s", f.Source(), f.Target, text)
		}
		// The cloud that writes to a read-only target verifies it.
		due := now.Sub(past(f.VerifiedAt, now)) > verifyInterval
		verify := due && !f.Verify && !f.ReadOnly && verifying < maxVerifying
		if (!verify && !f.PruneHeld) || now.Sub(past(f.FailedAt, now)) < retryFailed {
			continue
		}
		if verify {
			verifying++
		}
		if _, err := backups.Upkeep.Propose(ctx, l, &backups.UpkeepRequest{Key: f.Key, Verify: verify}); err != nil {
			return err
		}
	}
	return failure
}
