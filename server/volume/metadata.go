package volume

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of metadata.
var (
	RuleShowMetadata   = Policy.DefineForTarget("volume:get_volume_metadata", reader)
	RuleAddMetadata    = Policy.DefineForTarget("volume:create_volume_metadata", member)
	RuleUpdateMetadata = Policy.DefineForTarget("volume:update_volume_metadata", member)
	RuleDeleteMetadata = Policy.DefineForTarget("volume:delete_volume_metadata", member)

	RuleSetImageMetadata    = Policy.DefineForTarget("volume_extension:volume_image_metadata:set", member)
	RuleDeleteImageMetadata = Policy.DefineForTarget("volume_extension:volume_image_metadata:remove", member)

	RuleShowSnapshotMetadata   = Policy.DefineForTarget("volume:get_snapshot_metadata", reader)
	RuleUpdateSnapshotMetadata = Policy.DefineForTarget("volume:update_snapshot_metadata", member)
	RuleDeleteSnapshotMetadata = Policy.DefineForTarget("volume:delete_snapshot_metadata", member)
)

// Metadata returns the attributes of a volume, for their metadata and image metadata.
func (s *Service) Metadata(ctx context.Context, caller policy.Caller,
	id structs.VolumeID) (*volumes.Attributes, error) {
	v, err := s.volume(ctx, caller, id, RuleShowMetadata)
	if err != nil {
		return nil, err
	}
	return &v.Attributes, nil
}

// AddMetadata adds or overwrites keys of a volume's metadata, and returns all.
func (s *Service) AddMetadata(ctx context.Context, caller policy.Caller, id structs.VolumeID,
	keys map[string]string) (map[string]string, error) {
	v, err := s.update(ctx, caller, id, volumes.Changes{Edit: volumes.Edit{Metadata: volumes.MapEdit{Set: keys}}},
		RuleAddMetadata)
	if err != nil {
		return nil, err
	}
	return v.Metadata, nil
}

// EditMetadata changes the metadata of a volume, and returns it. If check is not nil, it receives
// the metadata that the edit is applied to, and its error prevents the edit.
func (s *Service) EditMetadata(ctx context.Context, caller policy.Caller, id structs.VolumeID, e volumes.MapEdit,
	check func(map[string]string) error) (map[string]string, error) {
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (map[string]string, error) {
		v, err := volumeKind.in(rd, caller, id, editRules(e, []*policy.Rule{RuleUpdateMetadata},
			[]*policy.Rule{RuleShowMetadata, RuleDeleteMetadata})...)
		if err != nil {
			return nil, err
		}
		r := &volumes.UpdateRequest{Action: action(caller, id),
			Changes: volumes.Changes{Edit: volumes.Edit{Metadata: e}}}
		if check != nil {
			if err := check(v.Metadata); err != nil {
				return nil, err
			}
			r.IfIndex = v.ModifyIndex
		}
		if v, err = volumes.VolumeUpdate.Propose(ctx, s.core, r); err != nil {
			return nil, err
		}
		return v.Metadata, nil
	})
}

// editRules returns the rules for an edit: those for deleting keys, those for anything else, or
// both.
func editRules(e volumes.MapEdit, set, remove []*policy.Rule) []*policy.Rule {
	switch {
	case len(e.Delete) == 0:
		return set
	case e.Replace || len(e.Set) > 0:
		return slices.Concat(set, remove)
	}
	return remove
}

// EditImageMetadata changes the image metadata of a volume, and returns it.
func (s *Service) EditImageMetadata(ctx context.Context, caller policy.Caller, id structs.VolumeID,
	e volumes.MapEdit) (map[string]string, error) {
	v, err := s.update(ctx, caller, id, volumes.Changes{ImageMetadata: e}, editRules(e,
		[]*policy.Rule{RuleSetImageMetadata, RuleUpdateMetadata},
		[]*policy.Rule{RuleDeleteImageMetadata, RuleShowMetadata, RuleDeleteMetadata})...)
	if err != nil {
		return nil, err
	}
	return v.ImageMetadata, nil
}

// SnapshotMetadata returns the metadata of a snapshot.
func (s *Service) SnapshotMetadata(ctx context.Context, caller policy.Caller,
	id structs.SnapshotID) (map[string]string, error) {
	snap, err := s.snapshot(ctx, caller, id, RuleShowSnapshot, RuleShowSnapshotMetadata)
	if err != nil {
		return nil, err
	}
	return snap.Metadata, nil
}

// EditSnapshotMetadata changes the metadata of a snapshot, and returns it.
func (s *Service) EditSnapshotMetadata(ctx context.Context, caller policy.Caller, id structs.SnapshotID,
	e volumes.MapEdit) (map[string]string, error) {
	snap, err := s.updateSnapshot(ctx, caller, &volumes.SnapshotUpdateRequest{ID: id, Edit: volumes.Edit{Metadata: e}},
		editRules(e, []*policy.Rule{RuleShowSnapshot, RuleUpdateSnapshotMetadata},
			[]*policy.Rule{RuleShowSnapshot, RuleShowSnapshotMetadata, RuleDeleteSnapshotMetadata})...)
	if err != nil {
		return nil, err
	}
	return snap.Metadata, nil
}
