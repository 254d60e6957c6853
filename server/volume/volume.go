package volume

import (
	"context"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of volumes.
var (
	RuleList           = Policy.Define("volume:get_all", reader)
	RuleShow           = Policy.DefineForTarget("volume:get", reader)
	RuleDelete         = Policy.DefineForTarget("volume:delete", member)
	RuleUpdate         = Policy.DefineForTarget("volume:update", member)
	RuleSetReadOnly    = Policy.DefineForTarget("volume:update_readonly_flag", member)
	RuleReset          = Policy.DefineForTarget("volume_extension:volume_admin_actions:reset_status", admin)
	RuleForceDelete    = Policy.DefineForTarget("volume_extension:volume_admin_actions:force_delete", admin)
	RuleShowEncryption = Policy.DefineForTarget("volume_extension:volume_encryption_metadata", reader)

	ruleDeleteAnyStatus = Policy.DefineForTarget("volume:force_delete", admin)
)

// The rules that hide fields of a volume.
var (
	RuleShowProject       = Policy.DefineForTarget("volume_extension:volume_tenant_attribute", reader)
	RuleShowHost          = Policy.DefineForTarget("volume_extension:volume_host_attribute", admin)
	RuleShowMigration     = Policy.DefineForTarget("volume_extension:volume_mig_status_attribute", admin)
	RuleShowImageMetadata = Policy.DefineForTarget("volume_extension:volume_image_metadata:show", reader)
)

var volumeKind = kind[structs.VolumeID, volumes.Volume]{noun: "Volume", get: volumes.GetVolume, all: volumes.Volumes,
	ofProject: volumes.ProjectVolumes, hides: RuleShow, newest: newestVolumes,
	created: func(v *volumes.Volume) structs.Time { return v.CreatedAt },
	owner:   func(_ state.Reader, v *volumes.Volume) policy.Target { return Owner(v) }}

func newestVolumes(rd state.Reader, p *structs.ProjectID, from structs.Time) iter.Seq[*volumes.Volume] {
	if p == nil {
		return volumes.NewestVolumes(rd, from)
	}
	return volumes.ProjectVolumesFrom(rd, *p, from)
}

// Owner returns a volume as the target of rules.
func Owner(v *volumes.Volume) policy.Target {
	return policy.Target{UserID: v.UserID, ProjectID: v.ProjectID}
}

// ShowVolume returns a volume.
func (s *Service) ShowVolume(ctx context.Context, caller policy.Caller,
	id structs.VolumeID) (state.Reader, *volumes.Volume, error) {
	return volumeKind.find(ctx, s, caller, id)
}

// Volume is ShowVolume without the state.
func (s *Service) Volume(ctx context.Context, caller policy.Caller, id structs.VolumeID) (*volumes.Volume, error) {
	return s.volume(ctx, caller, id)
}

// volume returns a volume if all rules allow the caller to act on it.
func (s *Service) volume(ctx context.Context, caller policy.Caller, id structs.VolumeID,
	rules ...*policy.Rule) (*volumes.Volume, error) {
	_, v, err := volumeKind.find(ctx, s, caller, id, rules...)
	return v, err
}

// ListVolumes returns the volumes of a scope.
func (s *Service) ListVolumes(ctx context.Context, caller policy.Caller,
	scope Scope) (state.Reader, []*volumes.Volume, error) {
	return volumeKind.list(ctx, s, caller, RuleList, scope)
}

// NewestVolumes is ListVolumes for a page that begins at a marker.
func (s *Service) NewestVolumes(ctx context.Context, caller policy.Caller, scope Scope,
	marker string) (Newest[volumes.Volume], error) {
	return volumeKind.listNewest(ctx, s, caller, RuleList, scope, marker)
}

// Volumes returns the volumes of the caller's project, newest first.
func (s *Service) Volumes(ctx context.Context, caller policy.Caller) ([]*volumes.Volume, error) {
	_, all, err := s.ListVolumes(ctx, caller, Scope{})
	return all, err
}

// action returns the common fields of a command that the caller asks for.
func action(caller policy.Caller, id structs.VolumeID) volumes.Action {
	return volumes.Action{VolumeID: id, RequestID: caller.RequestID, Now: now()}
}

// DeleteOptions widen what Delete does.
type DeleteOptions struct {
	Cascade bool // deletes the snapshots, too
	Force   bool // allows any status; for administrators
	Retire  bool // keeps a volume that has snapshots until they are deleted
}

// Delete begins to delete a volume.
func (s *Service) Delete(ctx context.Context, caller policy.Caller, id structs.VolumeID, o DeleteOptions) error {
	rules := []*policy.Rule{RuleDelete}
	if o.Force {
		rules = append(rules, ruleDeleteAnyStatus)
	}
	return s.delete(ctx, caller, id, o, rules...)
}

// ForceDelete begins to delete a volume in any status.
func (s *Service) ForceDelete(ctx context.Context, caller policy.Caller, id structs.VolumeID) error {
	return s.delete(ctx, caller, id, DeleteOptions{Force: true}, RuleForceDelete, RuleDelete)
}

func (s *Service) delete(ctx context.Context, caller policy.Caller, id structs.VolumeID, o DeleteOptions,
	rules ...*policy.Rule) error {
	rd, _, err := volumeKind.find(ctx, s, caller, id, rules...)
	if err != nil {
		return err
	}
	if err := checkThawed(rd, id); err != nil {
		return err
	}
	return propose(ctx, s, volumes.VolumeDelete, &volumes.DeleteRequest{Action: action(caller, id),
		Cascade: o.Cascade, Force: o.Force, Retire: o.Retire})
}

// Update changes the name, description or metadata of a volume.
func (s *Service) Update(ctx context.Context, caller policy.Caller, id structs.VolumeID,
	e volumes.Edit) (*volumes.Volume, error) {
	return s.update(ctx, caller, id, volumes.Changes{Edit: e}, RuleUpdate)
}

// SetBootable says whether instances may boot from a volume.
func (s *Service) SetBootable(ctx context.Context, caller policy.Caller, id structs.VolumeID, bootable bool) error {
	_, err := s.update(ctx, caller, id, volumes.Changes{Bootable: &bootable}, RuleUpdate)
	return err
}

// SetReadOnly says whether the future attachments of a volume are read-only.
func (s *Service) SetReadOnly(ctx context.Context, caller policy.Caller, id structs.VolumeID, readOnly bool) error {
	_, err := s.update(ctx, caller, id, volumes.Changes{ReadOnly: &readOnly}, RuleSetReadOnly)
	return err
}

func (s *Service) update(ctx context.Context, caller policy.Caller, id structs.VolumeID, c volumes.Changes,
	rules ...*policy.Rule) (*volumes.Volume, error) {
	if _, err := s.volume(ctx, caller, id, rules...); err != nil {
		return nil, err
	}
	return volumes.VolumeUpdate.Propose(ctx, s.core, &volumes.UpdateRequest{Action: action(caller, id), Changes: c})
}

// Reset overwrites the statuses of a volume.
func (s *Service) Reset(ctx context.Context, caller policy.Caller, id structs.VolumeID, reset volumes.Reset) error {
	if _, err := s.volume(ctx, caller, id, RuleReset); err != nil {
		return err
	}
	return propose(ctx, s, volumes.VolumeReset, &volumes.ResetRequest{Action: action(caller, id), Reset: reset})
}

// Encryption returns the id of a volume's key and the encryption of its type, or "" and nil.
func (s *Service) Encryption(ctx context.Context, caller policy.Caller,
	id structs.VolumeID) (keyID string, e *volumes.Encryption, err error) {
	rd, v, err := volumeKind.find(ctx, s, caller, id, RuleShowEncryption)
	if err != nil {
		return "", nil, err
	}
	return v.KeyID, volumes.GetType(rd, v.TypeID).Encryption, nil
}
