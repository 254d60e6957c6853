package backup

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func gibOf(d *target.Disk) int64 { return (d.Size + 1<<30 - 1) >> 30 }

// chooseDisk returns the index of the disk that a request names. Its error lists the disks.
func chooseDisk(m *target.Manifest, asked *int) (int, error) {
	switch {
	case asked == nil && len(m.Disks) == 1:
		return 0, nil
	case asked != nil && *asked >= 0 && *asked < len(m.Disks):
		return *asked, nil
	}
	var all []string
	for i, d := range m.Disks {
		name := cmp.Or(cmp.Or(d.Volume, &target.Volume{}).Name, d.Name)
		all = append(all, fmt.Sprintf("%d for %.80q with %d GiB", i, name, gibOf(&d)))
	}
	return 0, invalid("want the number of a disk of the backup: %s", strings.Join(all, ", "))
}

// restoreDisk creates a volume from one disk of a backup.
func (s *Service) restoreDisk(ctx context.Context, caller policy.Caller, rd state.Reader, storage *volume.Service,
	m *target.Manifest, req *api.BackupRestoreRequest) (*api.BackupRestore, error) {
	if storage == nil {
		return nil, conflict("one disk cannot be restored to a volume of an external Block Storage service: " +
			"restore the backup to a new instance")
	}
	index, err := chooseDisk(m, req.Disk)
	if err != nil {
		return nil, err
	}
	if len([]rune(req.Volume)) > 255 {
		return nil, invalid("the name of the volume is too long (want at most 255 characters)")
	}
	caller, err = inProject(rd, caller, req.ProjectID)
	if err != nil {
		return nil, err
	}
	d := &m.Disks[index]
	old := cmp.Or(d.Volume, &target.Volume{})
	restore := &api.BackupRestore{RequestID: caller.RequestID, Notes: []string{}}
	wish := volume.Spec{Name: &req.Volume, SizeGiB: gibOf(d), Type: cmp.Or(req.VolumeType, old.Type), Zone: req.Zone,
		Metadata: old.Metadata}
	if req.VolumeType == "" && old.Type != "" && !hasType(rd, old.Type) {
		wish.Type = ""
		restore.Notes = append(restore.Notes, fmt.Sprintf("The volume has the default type, because the type %q does "+
			"not exist.", old.Type))
	}
	spec, err := storage.Prepare(ctx, caller, wish)
	if err != nil {
		return nil, err
	}
	if t := volumes.GetType(rd, spec.TypeID); d.Encrypted && (t == nil || t.Encryption == nil) {
		return nil, invalid("disk %d of the backup was encrypted (want an encrypted volume type of this cloud)", index)
	}
	spec.Saved = &volumes.SavedDisk{BackupID: structs.InstanceBackupID(m.ID), Index: index}
	spec.Attributes.Bootable, spec.Attributes.ImageMetadata = old.Bootable, old.ImageMetadata
	if d.BootIndex == 0 {
		spec.Attributes.Bootable, spec.Attributes.ImageMetadata = true, m.Instance.ImageProperties
	}
	v, err := volumes.VolumeCreate.Propose(ctx, s.core, &volumes.CreateRequest{Spec: *volume.Fresh(*spec),
		RequestID: caller.RequestID, Now: s.now()})
	if err != nil {
		return nil, err
	}
	restore.VolumeID = string(v.ID)
	return restore, nil
}
