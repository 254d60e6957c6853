package volume

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of backups. RuleBackupOwner hides the project and the user.
var (
	RuleListBackups       = Policy.Define("backup:get_all", reader)
	RuleShowBackup        = Policy.DefineForTarget("backup:get", reader)
	RuleCreateBackup      = Policy.DefineForTarget("backup:create", member)
	RuleUpdateBackup      = Policy.DefineForTarget("backup:update", member)
	RuleDeleteBackup      = Policy.DefineForTarget("backup:delete", member)
	RuleRestoreBackup     = Policy.DefineForTarget("backup:restore", member)
	RuleResetBackup       = Policy.DefineForTarget("volume_extension:backup_admin_actions:reset_status", admin)
	RuleForceDeleteBackup = Policy.DefineForTarget("volume_extension:backup_admin_actions:force_delete", admin)
	RuleBackupOwner       = Policy.DefineForTarget("backup:backup_project_attribute", admin)
)

var backupKind = kind[structs.BackupID, volumes.Backup]{noun: "Backup", get: volumes.GetBackup, all: volumes.Backups,
	ofProject: volumes.ProjectBackups,
	owner: func(_ state.Reader, b *volumes.Backup) policy.Target {
		return policy.Target{UserID: b.UserID, ProjectID: b.ProjectID}
	}}

// ShowBackup returns a backup.
func (s *Service) ShowBackup(ctx context.Context, caller policy.Caller,
	id structs.BackupID) (state.Reader, *volumes.Backup, error) {
	return backupKind.find(ctx, s, caller, id, RuleShowBackup)
}

// ListBackups returns the backups of a scope.
func (s *Service) ListBackups(ctx context.Context, caller policy.Caller,
	scope Scope) (state.Reader, []*volumes.Backup, error) {
	return backupKind.list(ctx, s, caller, RuleListBackups, scope)
}

// BackupSpec describes a new backup.
type BackupSpec struct {
	VolumeID                     structs.VolumeID
	SnapshotID                   structs.SnapshotID // of the volume, to copy in its place; may be ""
	Name, Description, Container *string
	Metadata                     map[string]string
	Zone                         string // "" is that of the volume
	InUse                        bool   // allows it for an attached volume
	Incremental                  bool
}

// CreateBackup begins to make a backup, which belongs to the caller's project.
func (s *Service) CreateBackup(ctx context.Context, caller policy.Caller, spec BackupSpec) (structs.BackupID, error) {
	rd, _, err := volumeKind.find(ctx, s, caller, spec.VolumeID, RuleCreateBackup)
	if err == nil && spec.SnapshotID != "" {
		_, err = snapshotKind.in(rd, caller, spec.SnapshotID, RuleShowSnapshot)
	}
	if err != nil {
		return "", err
	}
	b := volumes.Backup{ID: structs.BackupID(nomadlike.NewUUID()), SnapshotID: spec.SnapshotID, UserID: caller.UserID,
		Name: spec.Name, Description: spec.Description, Container: spec.Container, Metadata: spec.Metadata,
		Zone: spec.Zone, KeyID: nomadlike.NewUUID()}
	return b.ID, propose(ctx, s, volumes.BackupCreate, &volumes.BackupCreateRequest{
		Action: action(caller, spec.VolumeID), Backup: b, InUse: spec.InUse, Incremental: spec.Incremental,
		Owner: caller.ProjectID})
}

// UpdateBackup changes the name, description or metadata of a backup.
func (s *Service) UpdateBackup(ctx context.Context, caller policy.Caller, id structs.BackupID,
	e volumes.Edit) (*volumes.Backup, error) {
	if _, _, err := backupKind.find(ctx, s, caller, id, RuleShowBackup, RuleUpdateBackup); err != nil {
		return nil, err
	}
	return volumes.BackupUpdate.Propose(ctx, s.core, &volumes.BackupUpdateRequest{ID: id, Edit: e, Now: now()})
}

// ResetBackup overwrites the status of a backup.
func (s *Service) ResetBackup(ctx context.Context, caller policy.Caller, id structs.BackupID,
	status volumes.Status) error {
	if _, _, err := backupKind.find(ctx, s, caller, id, RuleShowBackup, RuleResetBackup); err != nil {
		return err
	}
	return propose(ctx, s, volumes.BackupUpdate, &volumes.BackupUpdateRequest{ID: id, Status: status, Now: now()})
}

// DeleteBackup deletes a backup.
func (s *Service) DeleteBackup(ctx context.Context, caller policy.Caller, id structs.BackupID) error {
	if _, _, err := backupKind.find(ctx, s, caller, id, RuleShowBackup, RuleDeleteBackup); err != nil {
		return err
	}
	return propose(ctx, s, volumes.BackupDelete, &volumes.BackupDeleteRequest{ID: id})
}

// ForceDeleteBackup deletes a backup in any status.
func (s *Service) ForceDeleteBackup(ctx context.Context, caller policy.Caller, id structs.BackupID) error {
	_, _, err := backupKind.find(ctx, s, caller, id, RuleShowBackup, RuleForceDeleteBackup, RuleDeleteBackup)
	if err != nil {
		return err
	}
	return propose(ctx, s, volumes.BackupDelete, &volumes.BackupDeleteRequest{ID: id, Force: true})
}

// Restore begins to write a backup to a volume, and returns the volume. If to is "", it creates one
// with the attributes of the backup's volume, and with the name, unless that is nil.
func (s *Service) Restore(ctx context.Context, caller policy.Caller, id structs.BackupID, to structs.VolumeID,
	name *string) (*volumes.Volume, error) {
	rd, b, err := backupKind.find(ctx, s, caller, id, RuleShowBackup, RuleRestoreBackup)
	if err != nil {
		return nil, err
	}
	if to == "" {
		return s.Create(ctx, caller, Spec{Name: cmp.Or(name, b.Volume.Name, new("restore_backup_"+string(id))),
			Description: b.Volume.Description, Metadata: b.Volume.Metadata, Origin: volumes.Origin{BackupID: id}})
	}
	v, err := volumeKind.in(rd, caller, to, RuleRestoreBackup)
	if err != nil {
		return nil, err
	}
	return v, propose(ctx, s, volumes.BackupRestore, &volumes.BackupRestoreRequest{Action: action(caller, to),
		BackupID: id})
}
