package volume

import (
	"context"
	"maps"
	"regexp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of work on the data of a volume.
var (
	RuleExtend            = Policy.DefineForTarget("volume:extend", member)
	RuleRevert            = Policy.DefineForTarget("volume:revert_to_snapshot", member)
	RuleReimage           = Policy.DefineForTarget("volume:reimage", member)
	RuleRetype            = Policy.DefineForTarget("volume:retype", member)
	RuleUpload            = Policy.DefineForTarget("volume_extension:volume_actions:upload_image", member)
	RuleMigrate           = Policy.DefineForTarget("volume_extension:volume_admin_actions:migrate_volume", admin)
	RuleCompleteMigration = Policy.DefineForTarget("volume_extension:volume_admin_actions:migrate_volume_completion",
		admin)

	ruleExtendAttached  = Policy.DefineForTarget("volume:extend_attached_volume", member)
	ruleReimageReserved = Policy.DefineForTarget("volume:reimage_reserved", member)
	ruleUploadPublic    = Policy.DefineForTarget("volume_extension:volume_actions:upload_public", admin)
)

// Extend begins to grow a volume. inUse allows it for an attached one.
func (s *Service) Extend(ctx context.Context, caller policy.Caller, id structs.VolumeID, sizeGiB int64,
	inUse bool) error {
	v, err := s.volume(ctx, caller, id)
	if err != nil {
		return err
	}
	rule := RuleExtend
	if inUse = inUse && v.Status == volumes.InUse; inUse {
		rule = caller.RequireInstead(ruleExtendAttached)
	}
	if err := caller.Authorize(rule, Owner(v)); err != nil {
		return err
	}
	return propose(ctx, s, volumes.VolumeExtend, &volumes.ExtendRequest{Action: action(caller, id), SizeGiB: sizeGiB,
		InUse: inUse})
}

// Revert begins to give a volume the data of its newest snapshot.
func (s *Service) Revert(ctx context.Context, caller policy.Caller, id structs.VolumeID, to structs.SnapshotID) error {
	if _, err := s.volume(ctx, caller, id, RuleRevert); err != nil {
		return err
	}
	return propose(ctx, s, volumes.VolumeRevert, &volumes.RevertRequest{Action: action(caller, id), SnapshotID: to})
}

// Reimage begins to overwrite a volume with an image. reserved allows it for a reserved volume.
func (s *Service) Reimage(ctx context.Context, caller policy.Caller, id structs.VolumeID, image structs.ImageID,
	reserved bool) error {
	v, err := s.volume(ctx, caller, id)
	if err != nil {
		return err
	}
	rule := RuleReimage
	if reserved = reserved && v.Status == volumes.Reserved; reserved {
		rule = caller.RequireInstead(ruleReimageReserved)
	}
	if err := caller.Authorize(rule, Owner(v)); err != nil {
		return err
	}
	img, err := s.useImage(ctx, caller, string(image))
	if err != nil {
		return err
	}
	r := &volumes.ReimageRequest{Action: action(caller, id), ImageID: img.ID, Reserved: reserved,
		SnapshotID: rootSnapshot(img)}
	if r.SnapshotID != "" {
		// The owner of an image can write the id of any snapshot into it.
		if _, _, err := snapshotKind.find(ctx, s, caller, r.SnapshotID, RuleShowSnapshot); err != nil {
			return err
		}
		r.BackupID = structs.BackupID(nomadlike.NewUUID())
	}
	return propose(ctx, s, volumes.VolumeReimage, r)
}

// Retype gives a volume the type with an id or name. migrate allows moving it to stores that match.
func (s *Service) Retype(ctx context.Context, caller policy.Caller, id structs.VolumeID, ref string,
	migrate bool) error {
	rd, v, err := volumeKind.find(ctx, s, caller, id, RuleRetype)
	if err != nil {
		return err
	}
	t, err := typeNamed(rd, caller, ref)
	if err != nil {
		return err
	}
	if err := checkMultiattach(caller, t); err != nil {
		return err
	}
	if migrate && v.MustLeaveStore(rd, t) {
		return s.move(ctx, rd, v, &volumes.MoveRequest{Action: action(caller, id), UserID: caller.UserID, TypeID: t.ID})
	}
	return propose(ctx, s, volumes.VolumeRetype, &volumes.RetypeRequest{Action: action(caller, id), TypeID: t.ID,
		Migrate: migrate})
}

// Migrate begins to move a volume to the store with the name of a service or pool. lock gives an
// available volume the status maintenance while it moves to a store with another name.
func (s *Service) Migrate(ctx context.Context, caller policy.Caller, id structs.VolumeID, to string,
	lock bool) error {
	rd, v, err := volumeKind.find(ctx, s, caller, id, RuleMigrate)
	if err != nil {
		return err
	}
	if err := v.CheckUngrouped("migrate it"); err != nil { // not in the command, which drains also use
		return err
	}
	store := storeNamed(rd, to)
	switch {
	case store == nil:
		return volumes.Invalid("host", "No available service named '%s' (want HOST@STORE).", to)
	case store.Name != v.Store:
		return s.move(ctx, rd, v, &volumes.MoveRequest{Action: action(caller, id),
			UserID: caller.UserID, Store: store.Name, HostID: store.HostID, Lock: lock})
	}
	return propose(ctx, s, volumes.VolumeMigrate, &volumes.MigrateRequest{Action: action(caller, id),
		HostID: store.HostID, Chosen: true})
}

// move begins a move to another store, which takes no snapshots along. The state knows only managed ones.
func (s *Service) move(ctx context.Context, rd state.Reader, v *volumes.Volume, r *volumes.MoveRequest) error {
	if hasStableData(v) && v.Move == nil && v.Reachable(rd) {
		found, err := s.manageable(ctx, rd, snapshotsOf(rd, v))
		if err != nil { // it may name a host
			return volumes.Invalid("volume", "The store of volume %s does not say which snapshots it has. Its hosts "+
				"must be up and upgraded.", v.ID)
		}
		if slices.ContainsFunc(found, func(m *Manageable) bool { return m.ID == "" }) {
			return volumes.Invalid("volume", "Volume %s has unmanaged snapshots, which a move would delete.", v.ID)
		}
	}
	return propose(ctx, s, commands.VolumeMove, r)
}

// CompleteMigration is the call by which Nova ends a move of Cinder. Moves end without it here, so
// it is KindInvalid for every volume.
func (s *Service) CompleteMigration(ctx context.Context, caller policy.Caller, id structs.VolumeID) error {
	if _, err := s.volume(ctx, caller, id, RuleCompleteMigration); err != nil {
		return err
	}
	return volumes.Invalid("volume", "Volume %s has no migration that waits for its completion.", id)
}

// Upload begins to copy a volume to a new image of the caller's project. img has the name, formats,
// visibility and protection; Upload completes it. It returns the volume as it was before.
func (s *Service) Upload(ctx context.Context, caller policy.Caller, id structs.VolumeID,
	img *images.Image) (state.Reader, *volumes.Volume, error) {
	rules := []*policy.Rule{RuleUpload}
	if img.Visibility == "public" {
		rules = append(rules, ruleUploadPublic)
	}
	rd, v, err := volumeKind.find(ctx, s, caller, id, rules...)
	if err != nil {
		return nil, nil, err
	}
	r := &volumes.UploadRequest{Action: action(caller, id),
		Limits: images.GetImageLimits(rd, caller.ProjectID, s.opts.ImageLimits)}
	img.ID, img.ProjectID, img.Status = structs.ImageID(nomadlike.NewUUID()), caller.ProjectID, images.ImageQueued
	img.Properties, img.CreatedAt, img.UpdatedAt = imageProperties(v), r.Now, r.Now
	undo, err := s.opts.Images.Create(ctx, caller, img)
	if err != nil {
		return nil, nil, err
	}
	r.Image = *img
	err = propose(ctx, s, volumes.VolumeUpload, r)
	// After a timeout the job may exist, and then it needs the image.
	if err != nil && !structs.IsKind(err, structs.KindUnavailable) && !structs.IsKind(err, structs.KindTimeout) {
		undo()
	}
	return rd, v, err
}

// ofOldImage matches the keys of image metadata that describe the data of the volume's image.
var ofOldImage = regexp.MustCompile(`^(checksum|container_format|disk_format|image_id|image_name|min_disk|min_ram|` +
	`name|size|signature_verified|img_signature.*|os_glance.*)$`)

// imageProperties returns the properties that a volume passes on to an image.
func imageProperties(v *volumes.Volume) map[string]string {
	properties := maps.Clone(v.ImageMetadata)
	maps.DeleteFunc(properties, func(key, _ string) bool { return ofOldImage.MatchString(key) })
	return properties
}
