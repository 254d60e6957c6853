package cluster

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// reapBatch is the number of records at which the reaper ends a log entry.
const reapBatch = 2000

// Evaluations that have placed their instance only serve the explanation in its status. The newest
// keepPlaced stay for KeepFinished, the others for keepPlacedFor.
const (
	keepPlaced    = 5000
	keepPlacedFor = time.Minute
)

// grownHistories has the instances that may have more than keepOperations operations or migrations, so that
// the reaper need not look at the others.
type grownHistories struct {
	mu  sync.Mutex
	ids map[structs.InstanceID]bool // nil if they are unknown, as on followers
}

// committed is a state.CommitFunc.
func (g *grownHistories) committed(_ uint64, changes []state.Change) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ids == nil {
		return
	}
	for _, c := range changes {
		switch v := c.After.(type) {
		case *instances.Operation:
			if v.Kind != instances.OpBuild {
				g.ids[v.InstanceID] = true
			}
		case *instances.Migration:
			g.ids[v.InstanceID] = true
		}
	}
}

// take returns the instances whose history has changed since the last call, and a state with those changes.
// After forget it returns all instances that have more than a build.
func (g *grownHistories) take(snapshot func() state.Reader) ([]structs.InstanceID, state.Reader) {
	g.mu.Lock()
	ids := g.ids
	g.ids = map[structs.InstanceID]bool{}
	g.mu.Unlock()
	r := snapshot()
	if ids == nil {
		ids = map[structs.InstanceID]bool{}
		for op := range instances.Actions(r) {
			ids[op.InstanceID] = true
		}
	}
	return slices.Sorted(maps.Keys(ids)), r
}

// forget drops the instances, and records none until the next take.
func (g *grownHistories) forget() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ids = nil
}

func (s *Server) startReaper(ctx context.Context) (func(), error) {
	stop, err := periodic(time.Minute, s.signals.of("reaper"), s.reap)(ctx)
	return func() { stop(); s.grown.forget() }, err
}

// reap deletes old records:
//
//   - Instances that were deleted more than KeepFinished ago, with their operations, evaluations and
//     migrations. They stay longer if KeepDeleted requires it, or if a guest may remain on a host
//     that is down. If there are more than keepDeleted, some are deleted earlier; see surplus.
//   - Operations and migrations of existing instances, except the newest keepOperations.
//   - Evaluations that ended more than KeepFinished ago, and those beyond keepPlaced.
//   - Usage records, which take the place of those instances, after keepUsage.
//   - Expired console tokens and revocations of tokens.
//
// Its cost depends on the deleted instances and the records to delete, not on the size of the cloud.
func (s *Server) reap(ctx context.Context) error {
	at, _ := s.trustedTime() // during a hold nothing is old, and only the limits on numbers apply
	if err := s.expireConsoleTokens(ctx, s.store.Snapshot(), at); err != nil {
		return err
	}
	if err := s.forgetUsage(ctx, s.store.Snapshot(), at); err != nil {
		return err
	}
	grown, r := s.grown.take(s.store.Snapshot)
	old := at.Add(-s.cfg.KeepFinished)
	kept := old
	if s.cfg.KeepDeleted != nil && at != 0 {
		kept = min(old, s.cfg.KeepDeleted(r, at))
	}
	var list reapList
	list.addDeleted(r, kept)
	list.addHistories(r, grown)
	list.addEvaluations(r, old, at)
	list.addRevocations(r, at)
	err := list.propose(ctx, asLeader{s})
	if err != nil {
		s.grown.forget()
	}
	return err
}

// keepUsage is the time for which usage records are kept: 13 whole months before the present one.
const keepUsage = 430 * 24 * time.Hour

// forgetUsage removes old usage records. After an upgrade, it also notes since when there are any.
func (s *Server) forgetUsage(ctx context.Context, r state.Reader, at structs.Time) error {
	req := &instances.UsageForgetRequest{Before: at.Add(-keepUsage), Limit: reapBatch}
	oldest := instances.OldestUsageRecord(r)
	switch {
	case at == 0:
		return nil
	case instances.GetUsageHorizon(r).Unknown:
		req.Since = s.unreapedSince(r, at)
	case oldest == nil || oldest.TerminatedAt >= req.Before:
		return nil
	}
	_, err := instances.UsageForget.Propose(ctx, asLeader{s}, req)
	return err
}

// unreapedSince returns a time after which no instance was deleted whose record the reaper has removed.
func (s *Server) unreapedSince(r state.Reader, at structs.Time) structs.Time {
	since := at.Add(-s.cfg.KeepFinished)
	switch {
	case len(slices.Collect(instances.AllDeletedInstances(r))) >= keepDeleted: // see surplus
		return at
	case settings.GetClusterSettings(r).CreatedAt > since:
		return 0
	}
	return since
}

// reapList has the log entries of one run of the reaper.
type reapList []*instances.ReapRequest

// open returns the entry to which the next records are added.
func (l *reapList) open() *instances.ReapRequest {
	if n := len(*l); n == 0 || reaped((*l)[n-1]) >= reapBatch {
		*l = append(*l, &instances.ReapRequest{})
	}
	return (*l)[len(*l)-1]
}

func (l *reapList) propose(ctx context.Context, p fsm.Proposer) error {
	for _, req := range *l {
		if _, err := commands.Reap.Propose(ctx, p, req); err != nil {
			return err
		}
	}
	return nil
}

// addDeleted adds the instances that were deleted before kept, and the surplus of the others.
func (l *reapList) addDeleted(r state.Reader, kept structs.Time) {
	gone := slices.DeleteFunc(slices.Collect(instances.AllDeletedInstances(r)), func(i *instances.Instance) bool {
		return i.Cleanup
	})
	slices.SortFunc(gone, func(a, b *instances.Instance) int { return cmp.Compare(a.DeletedAt, b.DeletedAt) })
	expired := sort.Search(len(gone), func(i int) bool { return gone[i].DeletedAt >= kept })
	for _, ins := range slices.Concat(gone[:expired], surplus(gone[expired:], keepDeleted)) {
		req := l.open() // one entry for all records of an instance, or a crash would leave some behind
		req.Instances = append(req.Instances, ins.ID)
		for op := range instances.OperationsOfInstance(r, ins.ID) {
			req.Operations = append(req.Operations, op.ID)
		}
		for e := range instances.EvaluationsOfInstance(r, ins.ID) {
			req.Evaluations = append(req.Evaluations, e.ID)
		}
		for m := range instances.MigrationsOfInstance(r, ins.ID) {
			req.Migrations = append(req.Migrations, m.ID)
		}
	}
}

// addHistories adds the old operations and migrations of instances.
func (l *reapList) addHistories(r state.Reader, ids []structs.InstanceID) {
	for _, id := range ids {
		if ins := instances.GetInstance(r, id); ins == nil || ins.Deleted() {
			continue
		}
		for op := range beyond(instances.OperationsOfInstance(r, id), keepOperations) {
			if op.Status.Final() && !operation.Creates(op.Kind) {
				req := l.open()
				req.Operations = append(req.Operations, op.ID)
			}
		}
		for m := range beyond(instances.MigrationsOfInstance(r, id), keepOperations) {
			if !m.Open() {
				req := l.open()
				req.Migrations = append(req.Migrations, m.ID)
			}
		}
	}
}

// beyond skips the first n values.
func beyond[T any](all iter.Seq[T], n int) iter.Seq[T] {
	return state.Where(all, func(T) bool { n--; return n < 0 })
}

// addEvaluations adds the evaluations that ended before old, and those beyond keepPlaced.
func (l *reapList) addEvaluations(r state.Reader, old, at structs.Time) {
	excess := instances.CountEndedEvaluations(r, instances.EvalComplete) - keepPlaced
	for _, status := range []instances.EvaluationStatus{instances.EvalComplete, instances.EvalFailed} {
		for e := range instances.EndedEvaluations(r, status) {
			early := status == instances.EvalComplete && excess > 0 && e.UpdatedAt < at.Add(-keepPlacedFor)
			if e.UpdatedAt >= old && !early {
				break
			}
			req := l.open()
			req.Evaluations = append(req.Evaluations, e.ID)
			excess--
		}
	}
}

func (l *reapList) addRevocations(r state.Reader, at structs.Time) {
	needed := revocationsNeededFrom(r, at)
	for rev := range identities.Revocations(r) {
		if rev.ExpiresAt < needed {
			req := l.open()
			req.Revocations = append(req.Revocations, rev.AuditID)
		}
	}
}

// revocationsNeededFrom returns the earliest expiry of a token whose revocation still matters. A
// console outlives the token that asked for it, and must not open again.
func revocationsNeededFrom(r state.Reader, at structs.Time) structs.Time {
	for t := range instances.ConsoleTokens(r) {
		at = min(at, t.CreatedAt)
	}
	return at
}

func reaped(r *instances.ReapRequest) int {
	return len(r.Instances) + len(r.Operations) + len(r.Evaluations) + len(r.Revocations) + len(r.Migrations)
}

// surplus returns the deleted instances that have to go so that keep remain. They are the oldest of
// the projects that have the most, so that no project can displace another's deleted instances. The
// list must begin with the oldest.
func surplus(gone []*instances.Instance, keep int) []*instances.Instance {
	if len(gone) <= keep {
		return nil
	}
	newer := make(map[structs.InstanceID]int, len(gone)) // the number of newer ones in its project
	counts := map[structs.ProjectID]int{}
	for _, ins := range slices.Backward(gone) {
		newer[ins.ID] = counts[ins.ProjectID]
		counts[ins.ProjectID]++
	}
	order := slices.SortedStableFunc(slices.Values(gone), func(a, b *instances.Instance) int {
		return cmp.Compare(newer[b.ID], newer[a.ID])
	})
	return order[:len(gone)-keep]
}

// keepDeleted is the maximum number of deleted instances whose records are kept. Each one uses
// about 10 KiB of memory on each server.
const keepDeleted = 5000

// keepOperations is the number of operations, besides the build, and of migrations that are kept
// for each existing instance.
const keepOperations = 100
