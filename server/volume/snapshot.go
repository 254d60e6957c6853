package volume

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of snapshots. RuleSnapshotAttributes hides the project and the progress.
var (
	RuleListSnapshots       = Policy.Define("volume:get_all_snapshots", reader)
	RuleShowSnapshot        = Policy.DefineForTarget("volume:get_snapshot", reader)
	RuleCreateSnapshot      = Policy.DefineForTarget("volume:create_snapshot", member)
	RuleDeleteSnapshot      = Policy.DefineForTarget("volume:delete_snapshot", member)
	RuleUpdateSnapshot      = Policy.DefineForTarget("volume:update_snapshot", member)
	RuleResetSnapshot       = Policy.DefineForTarget("volume_extension:snapshot_admin_actions:reset_status", admin)
	RuleForceDeleteSnapshot = Policy.DefineForTarget("volume_extension:snapshot_admin_actions:force_delete", admin)
	RuleSnapshotAttributes  = Policy.DefineForTarget("volume_extension:extended_snapshot_attributes", reader)

	RuleReportSnapshot = Policy.DefineForTarget("snapshot_extension:snapshot_actions:update_snapshot_status", member)
)

var snapshotKind = kind[structs.SnapshotID, volumes.Snapshot]{noun: "Snapshot", get: volumes.GetSnapshot,
	all: volumes.Snapshots, ofProject: volumes.ProjectSnapshots,
	owner: func(_ state.Reader, s *volumes.Snapshot) policy.Target {
		return policy.Target{UserID: s.UserID, ProjectID: s.ProjectID}
	}}

// Snapshot returns a snapshot.
func (s *Service) Snapshot(ctx context.Context, caller policy.Caller,
	id structs.SnapshotID) (*volumes.Snapshot, error) {
	return s.snapshot(ctx, caller, id, RuleShowSnapshot)
}

func (s *Service) snapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID,
	rules ...*policy.Rule) (*volumes.Snapshot, error) {
	_, snap, err := snapshotKind.find(ctx, s, caller, id, rules...)
	return snap, err
}

// ListSnapshots returns the snapshots of a scope.
func (s *Service) ListSnapshots(ctx context.Context, caller policy.Caller,
	scope Scope) (state.Reader, []*volumes.Snapshot, error) {
	return snapshotKind.list(ctx, s, caller, RuleListSnapshots, scope)
}

// Snapshots returns the snapshots of the caller's project, newest first.
func (s *Service) Snapshots(ctx context.Context, caller policy.Caller) ([]*volumes.Snapshot, error) {
	_, all, err := s.ListSnapshots(ctx, caller, Scope{})
	return all, err
}

// MaySnapshot returns an error unless the caller may take snapshots of a volume.
func (s *Service) MaySnapshot(ctx context.Context, caller policy.Caller, id structs.VolumeID) error {
	rd, _, err := volumeKind.find(ctx, s, caller, id, RuleCreateSnapshot)
	if err != nil {
		return err
	}
	return checkThawed(rd, id)
}

// SnapshotSpec describes a new snapshot.
type SnapshotSpec struct {
	VolumeID          structs.VolumeID
	Name, Description *string
	Metadata          map[string]string
	InUse             bool // allows it for an attached volume
}

// CreateSnapshot begins to take a snapshot, which belongs to the project of its volume.
func (s *Service) CreateSnapshot(ctx context.Context, caller policy.Caller,
	spec SnapshotSpec) (*volumes.Snapshot, error) {
	if err := s.MaySnapshot(ctx, caller, spec.VolumeID); err != nil {
		return nil, err
	}
	return volumes.SnapshotCreate.Propose(ctx, s.core, &volumes.SnapshotCreateRequest{
		Snapshot: volumes.Snapshot{ID: structs.SnapshotID(nomadlike.NewUUID()), VolumeID: spec.VolumeID,
			UserID: caller.UserID, Name: spec.Name, Description: spec.Description, Metadata: spec.Metadata},
		InUse: spec.InUse, RequestID: caller.RequestID, Now: now()})
}

// CopySnapshot begins to copy a snapshot, and returns the id of the copy. A retired volume holds it.
func (s *Service) CopySnapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID,
	name string) (structs.SnapshotID, error) {
	holder, err := s.Prepare(ctx, caller, Spec{Name: &name, Origin: volumes.Origin{SnapshotID: id}})
	if err != nil {
		return "", err
	}
	if err := caller.Authorize(RuleCreateSnapshot, caller.Own()); err != nil {
		return "", err
	}
	r := &volumes.SnapshotCopyRequest{ID: structs.SnapshotID(nomadlike.NewUUID()),
		CreateRequest: volumes.CreateRequest{Spec: *Fresh(*holder), RequestID: caller.RequestID, Now: now()}}
	_, err = volumes.SnapshotCopy.Propose(ctx, s.core, r)
	return r.ID, err
}

// DeleteSnapshot begins to delete a snapshot.
func (s *Service) DeleteSnapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID) error {
	return s.deleteSnapshot(ctx, caller, id, false, RuleShowSnapshot, RuleDeleteSnapshot)
}

// ForceDeleteSnapshot begins to delete a snapshot in any status.
func (s *Service) ForceDeleteSnapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID) error {
	return s.deleteSnapshot(ctx, caller, id, true, RuleShowSnapshot, RuleForceDeleteSnapshot, RuleDeleteSnapshot)
}

func (s *Service) deleteSnapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID, force bool,
	rules ...*policy.Rule) error {
	snap, err := s.snapshot(ctx, caller, id, rules...)
	if err != nil {
		return err
	}
	if err := checkThawed(s.core.Stale(), snap.VolumeID); err != nil {
		return err
	}
	return propose(ctx, s, volumes.SnapshotDelete, &volumes.SnapshotDeleteRequest{
		Action: action(caller, snap.VolumeID), SnapshotID: id, Force: force})
}

// UpdateSnapshot changes the name or description of a snapshot.
func (s *Service) UpdateSnapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID,
	name, description volumes.Text) (*volumes.Snapshot, error) {
	return s.updateSnapshot(ctx, caller, &volumes.SnapshotUpdateRequest{ID: id,
		Edit: volumes.Edit{Name: name, Description: description}}, RuleShowSnapshot, RuleUpdateSnapshot)
}

// ResetSnapshot overwrites the status of a snapshot.
func (s *Service) ResetSnapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID,
	status volumes.Status) error {
	_, err := s.updateSnapshot(ctx, caller, &volumes.SnapshotUpdateRequest{ID: id, Status: status}, RuleResetSnapshot)
	return err
}

// ReportSnapshot records how the creation or deletion of a snapshot goes on outside the cluster.
func (s *Service) ReportSnapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID,
	status volumes.Status, progress string) error {
	_, err := s.updateSnapshot(ctx, caller, &volumes.SnapshotUpdateRequest{ID: id, Status: status, Reported: true,
		Progress: progress}, RuleReportSnapshot)
	return err
}

func (s *Service) updateSnapshot(ctx context.Context, caller policy.Caller, r *volumes.SnapshotUpdateRequest,
	rules ...*policy.Rule) (*volumes.Snapshot, error) {
	if _, err := s.snapshot(ctx, caller, r.ID, rules...); err != nil {
		return nil, err
	}
	r.Now = now()
	return volumes.SnapshotUpdate.Propose(ctx, s.core, r)
}
