package volume

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of group snapshots. RuleShowGroupSnapshotProject hides the project.
var (
	RuleListGroupSnapshots       = Policy.Define("group:get_all_group_snapshots", reader)
	RuleShowGroupSnapshot        = Policy.DefineForTarget("group:get_group_snapshot", reader)
	RuleCreateGroupSnapshot      = Policy.DefineForTarget("group:create_group_snapshot", member)
	RuleDeleteGroupSnapshot      = Policy.DefineForTarget("group:delete_group_snapshot", member)
	RuleResetGroupSnapshot       = Policy.DefineForTarget("group:reset_group_snapshot_status", admin)
	RuleShowGroupSnapshotProject = Policy.Define("group:group_snapshot_project_attribute", admin)
)

var groupSnapshotKind = kind[string, volumes.GroupSnapshot]{noun: "GroupSnapshot", get: volumes.GetGroupSnapshot,
	all: volumes.GroupSnapshots, ofProject: volumes.ProjectGroupSnapshots,
	owner: func(_ state.Reader, s *volumes.GroupSnapshot) policy.Target {
		return policy.Target{UserID: s.UserID, ProjectID: s.ProjectID}
	}}

// ShowGroupSnapshot returns a group snapshot.
func (s *Service) ShowGroupSnapshot(ctx context.Context, caller policy.Caller, id string) (state.Reader,
	*volumes.GroupSnapshot, error) {
	return groupSnapshotKind.find(ctx, s, caller, id, RuleShowGroupSnapshot)
}

// ListGroupSnapshots returns the group snapshots of a scope.
func (s *Service) ListGroupSnapshots(ctx context.Context, caller policy.Caller, scope Scope) (state.Reader,
	[]*volumes.GroupSnapshot, error) {
	return groupSnapshotKind.list(ctx, s, caller, RuleListGroupSnapshots, scope)
}

// CreateGroupSnapshot begins to take a snapshot of a group. It belongs to the project of the group.
func (s *Service) CreateGroupSnapshot(ctx context.Context, caller policy.Caller, groupID string,
	name, description *string) (*volumes.GroupSnapshot, error) {
	rd, _, err := groupKind.find(ctx, s, caller, groupID, RuleShowGroup, RuleCreateGroupSnapshot, RuleCreateSnapshot)
	if err != nil {
		return nil, err
	}
	if err := checkGroupThawed(rd, groupID); err != nil {
		return nil, err
	}
	return volumes.GroupSnapshotCreate.Propose(ctx, s.core, &volumes.GroupSnapshotCreateRequest{
		Snapshot: volumes.GroupSnapshot{ID: nomadlike.NewUUID(), GroupID: groupID, UserID: caller.UserID, Name: name,
			Description: description}, RequestID: caller.RequestID, Now: now()})
}

// DeleteGroupSnapshot begins to delete a group snapshot with its snapshots.
func (s *Service) DeleteGroupSnapshot(ctx context.Context, caller policy.Caller, id string) error {
	rd, _, err := groupSnapshotKind.find(ctx, s, caller, id, RuleShowGroupSnapshot, RuleDeleteGroupSnapshot)
	if err != nil {
		return err
	}
	for part := range volumes.MemberSnapshots(rd, id) {
		err = cmp.Or(err, checkThawed(rd, part.VolumeID))
	}
	if err != nil {
		return err
	}
	return propose(ctx, s, volumes.GroupSnapshotDelete, &volumes.GroupSnapshotRequest{ID: id,
		RequestID: caller.RequestID, Now: now()})
}

// ResetGroupSnapshot overwrites the status of a group snapshot.
func (s *Service) ResetGroupSnapshot(ctx context.Context, caller policy.Caller, id string,
	status volumes.Status) error {
	_, _, err := groupSnapshotKind.find(ctx, s, caller, id, RuleShowGroupSnapshot, RuleResetGroupSnapshot)
	if err != nil {
		return err
	}
	return propose(ctx, s, volumes.GroupSnapshotReset, &volumes.GroupSnapshotRequest{ID: id, Status: status,
		Now: now()})
}
