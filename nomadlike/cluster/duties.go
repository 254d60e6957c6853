package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/operation"
	"github.com/kilonova-cloud/kilonova/nomadlike/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func now() structs.Time { return structs.TimeOf(time.Now()) }

// ensureSettings writes the default settings of a new cluster.
func (s *Server) ensureSettings(ctx context.Context) (func(), error) {
	if settings.HasClusterSettings(s.store.Snapshot()) {
		return nil, nil
	}
	d := settings.DefaultClusterSettings()
	d.ClusterID, d.Region, d.CreatedAt = nomadlike.NewUUID(), s.cfg.Region, now()
	d.Format = commonFormat(s.Survey(ctx))
	_, err := settings.ClusterSettingsSet.Propose(ctx, asLeader{s}, &settings.ClusterSettingsRequest{
		Settings: d, OnlyIfAbsent: true})
	return nil, err
}

// ensureImplications creates the default role implications in a cluster that was bootstrapped by a
// version without such records.
func (s *Server) ensureImplications(ctx context.Context) (func(), error) {
	if c := settings.GetClusterSettings(s.store.Snapshot()); !c.Bootstrapped || c.RolesImply {
		return nil, nil
	}
	_, err := identities.IdentityUpsert.Propose(ctx, asLeader{s}, &identities.IdentityUpsertRequest{Implications: true})
	return nil, err
}

// rotateTokenKeys adds and removes token keys as determined by nomadlike.RotateTokenKeys.
func (s *Server) rotateTokenKeys(ctx context.Context) error {
	req := nomadlike.RotateTokenKeys(slices.Collect(identities.TokenKeys(s.store.Snapshot())), now(), s.cfg.TokenTTL)
	if req == nil {
		return nil
	}
	_, err := identities.TokenKeyRotate.Propose(ctx, asLeader{s}, req)
	return err
}

// reclaim deletes the instances that were soft-deleted more than ReclaimAfter ago. From then on
// they cannot be restored.
func (s *Server) reclaim(ctx context.Context) error {
	if s.cfg.ReclaimAfter == 0 {
		return nil
	}
	var errs []error
	old := now().Add(-s.cfg.ReclaimAfter)
	for ins := range instances.AllInstances(s.store.Snapshot()) {
		if ins.VM != instances.VMSoftDeleted || ins.DeletedAt.IsZero() || ins.DeletedAt > old || ins.OperationID != "" {
			continue
		}
		_, err := commands.OperationCreate.Propose(ctx, asLeader{s}, &instances.OperationCreateRequest{
			Admin: true, Now: now(), IfIndex: ins.ModifyIndex, Operation: instances.Operation{
				ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: ins.ID, ProjectID: ins.ProjectID,
				UserID: ins.UserID, Kind: instances.OpDelete}})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *Server) offloadShelved(ctx context.Context) error {
	return s.offloadAfter(ctx, s.cfg.OffloadAfter)
}

// offloadAfter removes instances from their hosts that were shelved more than the given time ago, if
// that is above 0. It also repeats offloads that have failed.
func (s *Server) offloadAfter(ctx context.Context, after time.Duration) error {
	var errs []error
	r, old := s.store.Snapshot(), now().Add(-after)
	for ins := range instances.AllInstances(r) {
		if ins.VM != instances.VMShelved || ins.OperationID != "" {
			continue
		}
		c, h := instances.GetClaim(r, ins.ID, ins.HostID), instances.GetHost(r, ins.HostID)
		saved := ins.Flavor.RootOnVolume || ins.HasShelvedImage(r)
		if c == nil || h == nil || h.Status == instances.HostDown && h.Fence == nil || !saved {
			continue
		}
		expired := after > 0 && !ins.ShelvedAt.IsZero() && ins.ShelvedAt <= old
		if failed := c.Presence == instances.Uncertain; !expired && !failed {
			continue
		}
		_, err := commands.OperationCreate.Propose(ctx, asLeader{s}, &instances.OperationCreateRequest{
			Admin: true, Now: now(), IfIndex: ins.ModifyIndex, Operation: instances.Operation{
				ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: ins.ID, ProjectID: ins.ProjectID,
				UserID: ins.UserID, Kind: instances.OpShelveOffload}})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// reapBatch is the maximum number of records that one log entry of the reaper deletes.
const reapBatch = 2000

// reap deletes old records:
//
//   - Instances that were deleted more than KeepFinished ago, with their operations, evaluations and
//     migrations. They stay longer if KeepDeleted requires it, or if a guest may remain on a host
//     that is down. If there are more than keepDeleted, some are deleted earlier; see surplus.
//   - Operations and migrations of existing instances, except the newest keepOperations.
//   - Evaluations that ended more than KeepFinished ago.
//   - Expired console tokens and revocations of tokens.
//
// If there are more records than fit into one log entry, reap wakes its duty for the rest.
func (s *Server) reap(ctx context.Context) error {
	r, at := s.store.Snapshot(), now()
	if err := s.expireConsoleTokens(ctx, r, at); err != nil {
		return err
	}
	old := at.Add(-s.cfg.KeepFinished)
	var req instances.ReapRequest
	full := func() bool {
		return reaped(&req) >= reapBatch
	}
	kept := old
	if s.cfg.KeepDeleted != nil {
		kept = min(old, s.cfg.KeepDeleted(r, at))
	}
	gone := slices.DeleteFunc(slices.Collect(instances.AllDeletedInstances(r)), func(i *instances.Instance) bool {
		return i.Cleanup
	})
	slices.SortFunc(gone, func(a, b *instances.Instance) int { return cmp.Compare(a.DeletedAt, b.DeletedAt) })
	expired := sort.Search(len(gone), func(i int) bool { return gone[i].DeletedAt >= kept })
	for _, ins := range slices.Concat(gone[:expired], surplus(gone[expired:], keepDeleted)) {
		if full() {
			break
		}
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
	for ins := range instances.AllInstances(r) {
		n := 0
		for op := range instances.OperationsOfInstance(r, ins.ID) {
			if n++; n > keepOperations && op.Status.Final() && !operation.Creates(op.Kind) && !full() {
				req.Operations = append(req.Operations, op.ID)
			}
		}
		n = 0
		for m := range instances.MigrationsOfInstance(r, ins.ID) {
			if n++; n > keepOperations && !m.Open() && !full() {
				req.Migrations = append(req.Migrations, m.ID)
			}
		}
	}
	for e := range instances.Evaluations(r) {
		if e.Status != instances.EvalPending && e.UpdatedAt < old && !full() {
			req.Evaluations = append(req.Evaluations, e.ID)
		}
	}
	needed := revocationsNeededFrom(r, at)
	for rev := range identities.Revocations(r) {
		if rev.ExpiresAt < needed && !full() {
			req.Revocations = append(req.Revocations, rev.AuditID)
		}
	}
	if reaped(&req) == 0 {
		return nil
	}
	if full() {
		s.duties.wake("reaper")
	}
	_, err := commands.Reap.Propose(ctx, asLeader{s}, &req)
	return err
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
// the projects that have the most, so that no project can displace another's records of usage. The
// list must begin with the oldest.
func surplus(gone []*instances.Instance, keep int) []*instances.Instance {
	if len(gone) <= keep {
		return nil
	}
	newer := make(map[*instances.Instance]int, len(gone)) // the number of newer ones in its project
	counts := map[structs.ProjectID]int{}
	for _, ins := range slices.Backward(gone) {
		newer[ins] = counts[ins.ProjectID]
		counts[ins.ProjectID]++
	}
	order := slices.SortedStableFunc(slices.Values(gone), func(a, b *instances.Instance) int {
		return cmp.Compare(newer[b], newer[a])
	})
	return order[:len(gone)-keep]
}

// keepDeleted is the maximum number of deleted instances whose records are kept. Each one uses
// about 10 KiB of memory on each server.
const keepDeleted = 5000

// keepOperations is the number of operations, besides the build, and of migrations that are kept
// for each existing instance.
const keepOperations = 100
