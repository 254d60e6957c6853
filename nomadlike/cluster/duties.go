package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func now() structs.Time { return structs.TimeOf(time.Now()) }

// ensureSettings writes the default settings of a new cluster, or raises the format of an old one. It
// must be the first duty: all other code relies on fsm.FormatPrevious.
func (s *Server) ensureSettings(ctx context.Context) (func(), error) {
	if settings.HasClusterSettings(s.store.Snapshot()) {
		return nil, s.raiseOldFormat(ctx)
	}
	format, err := commonFormat(s.Survey(ctx))
	if err != nil {
		return nil, err
	}
	d := settings.DefaultClusterSettings()
	d.ClusterID, d.Region, d.CreatedAt = nomadlike.NewUUID(), s.cfg.Region, now()
	d.Format = format
	_, err = settings.ClusterSettingsSet.Propose(ctx, asLeader{s}, &settings.ClusterSettingsRequest{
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
	keys := slices.Collect(identities.TokenKeys(s.store.Snapshot()))
	if _, ok := s.trustedTime(); !ok && len(keys) > 0 { // without a first key, nobody can log in
		return nil
	}
	req := nomadlike.RotateTokenKeys(keys, s.wallTime(), s.cfg.TokenTTL)
	if req == nil || regions.CopiesIdentities(s.store.Snapshot()) {
		return nil
	}
	_, err := identities.TokenKeyRotate.Propose(ctx, asLeader{s}, req)
	return err
}

// reclaim deletes the instances that were soft-deleted more than ReclaimAfter ago. From then on
// they cannot be restored.
func (s *Server) reclaim(ctx context.Context) error {
	at, ok := s.trustedTime()
	if s.cfg.ReclaimAfter == 0 || !ok {
		return nil
	}
	var errs []error
	old := at.Add(-s.cfg.ReclaimAfter)
	for ins := range instances.InstancesInState(s.store.Snapshot(), instances.VMSoftDeleted, "", structs.MaxTime) {
		if ins.DeletedAt.IsZero() || ins.DeletedAt > old || ins.OperationID != "" {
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
	at, trusted := s.trustedTime()
	r, old := s.store.Snapshot(), at.Add(-after)
	for ins := range instances.InstancesInState(r, instances.VMShelved, "", structs.MaxTime) {
		if ins.OperationID != "" {
			continue
		}
		c, h := instances.GetClaim(r, ins.ID, ins.HostID), instances.GetHost(r, ins.HostID)
		saved := ins.Flavor.RootOnVolume || ins.HasShelvedImage(r)
		if c == nil || h == nil || h.Status == instances.HostDown && h.Fence == nil || !saved {
			continue
		}
		expired := trusted && after > 0 && !ins.ShelvedAt.IsZero() && ins.ShelvedAt <= old
		if failed := c.Presence == instances.Uncertain; !expired && !failed {
			continue
		}
		if s.cfg.CheckImage != nil && ins.HasExternalShelvedImage(r) {
			if err := s.cfg.CheckImage(ctx, ins.ShelvedImageID); err != nil {
				errs = append(errs, fmt.Errorf("instance %s stays on its host, because its image %s may be gone: %w",
					ins.ID, ins.ShelvedImageID, err))
				continue
			}
		}
		_, err := commands.OperationCreate.Propose(ctx, asLeader{s}, &instances.OperationCreateRequest{
			Admin: true, Now: now(), IfIndex: ins.ModifyIndex, Operation: instances.Operation{
				ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: ins.ID, ProjectID: ins.ProjectID,
				UserID: ins.UserID, Kind: instances.OpShelveOffload}})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
