package backup

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// Services create what a backup is restored to.
type Services struct {
	Compute *compute.Service
	Volume  *volume.Service // nil with an external Block Storage service
}

// Restore begins to restore a backup to a new instance, to the disks of its own, or to a new volume.
func (s *Service) Restore(ctx context.Context, caller policy.Caller, with Services,
	id structs.InstanceBackupID, req *api.BackupRestoreRequest) (*api.BackupRestore, error) {
	rd, b, err := s.find(ctx, caller, RuleRestore, id)
	if err != nil {
		return nil, err
	}
	req.Name, req.Volume = strings.TrimSpace(req.Name), strings.TrimSpace(req.Volume)
	if err := checkRestore(b, req); err != nil {
		return nil, err
	}
	if err := backups.CheckRestorable(rd, id); err != nil {
		return nil, err
	}
	m, err := s.Targets.describe(ctx, b)
	if err != nil && !caller.IsAdmin() { // it names files and buckets
		s.Logger.Warn("cannot read a manifest", "backup_id", id, "error", err)
		return nil, structs.Errorf(structs.KindOf(err), "cannot read backup %s; an administrator sees why", id)
	}
	if err != nil {
		return nil, err
	}
	if req.InPlace {
		return s.rollBack(ctx, caller, rd, m, req)
	}
	if req.Volume != "" {
		return s.restoreDisk(ctx, caller, rd, with.Volume, m, req)
	}
	c := &copier{computing: with.Compute, caller: caller, rd: rd, manifest: m, req: req}
	return c.create(ctx)
}

func checkRestore(b *backups.Backup, req *api.BackupRestoreRequest) error {
	forInstance := req.Name+req.FlavorID+req.InstanceID != "" || len(req.Networks) > 0 || req.Stopped || req.InPlace
	forNew := req.Name+req.FlavorID+req.VolumeType+req.Zone+req.ProjectID != "" || len(req.Networks) > 0 || req.Stopped
	switch {
	case b.Kind == backups.KindCloud:
		return invalid("backup %s is of the cloud: restore it with `kilonova operator backup restore`", b.ID)
	case req.Volume != "" && forInstance:
		return invalid("a restore to a volume takes only a disk, a volume type, a zone and a project")
	case req.Volume != "":
		return nil
	case b.Kind == backups.KindVolume || req.Disk != nil:
		return invalid("one disk is restored to a new volume (want its name, as with -volume NAME)")
	case req.InPlace && forNew:
		return invalid("a restore in place takes no name, flavor, network, volume type, zone or project, and " +
			"always leaves the instance stopped")
	case !req.InPlace && (req.Name == "" || req.InstanceID != ""):
		return invalid("want either the name of a new instance, or a restore in place")
	}
	return nil
}

// rollBack restores a backup to the instance of which it was made, or to the one whose restore from it has broken
// off.
func (s *Service) rollBack(ctx context.Context, caller policy.Caller, rd state.Reader, m *target.Manifest,
	req *api.BackupRestoreRequest) (*api.BackupRestore, error) {
	id := structs.InstanceID(m.Instance.ID)
	if req.InstanceID != "" {
		id = structs.InstanceID(req.InstanceID)
	}
	ins, err := findInstance(rd, caller, RuleRestore, id)
	if structs.IsKind(err, structs.KindNotFound) && req.InstanceID == "" {
		return nil, conflict("instance %s of the backup does not exist: restore it to a new instance", id)
	}
	if err != nil {
		return nil, err
	}
	if ins.VM == instances.VMActive {
		return nil, conflict("instance %s is running: stop it first", id)
	}
	op := newOperation(caller, id, instances.OpRestoreBackup)
	op.Args.StayOff, op.Args.Restore = true, ins.Incomplete
	if ins.Incomplete == nil || string(ins.Incomplete.BackupID) != m.ID {
		op.Args.Restore, err = sameDisks(rd, ins, m)
		if err != nil {
			return nil, err
		}
	}
	begun, err := commands.OperationCreate.Propose(ctx, s.core, &instances.OperationCreateRequest{Operation: op,
		Admin: caller.IsAdmin(), IfIndex: ins.ModifyIndex, Now: s.now()})
	if err == nil && begun == "" {
		return nil, conflict("instance %s has changed meanwhile: try again", id)
	}
	return &api.BackupRestore{InstanceID: string(id), RequestID: caller.RequestID, Notes: leftOutNotes(m)}, err
}

// leftOutNotes returns a note for each disk that a backup lacks. It is not nil.
func leftOutNotes(m *target.Manifest) []string {
	notes := []string{}
	for _, name := range m.LeftOut {
		notes = append(notes, "The backup has left out the disk "+name+", so that is not restored.")
	}
	return notes
}

// hardwareProperties are the properties of an image on which the content of disks and firmware depends. A rebuild
// may have changed them since a backup.
var hardwareProperties = []string{"hw_firmware_type", "os_secure_boot", "hw_disk_bus", "hw_tpm_version"}

const advice = "restore it to a new instance"

func sameHardware(ins *instances.Instance, m *target.Manifest) error {
	for _, name := range hardwareProperties {
		if ins.ImageProps[name] != m.Instance.ImageProperties[name] {
			return conflict("the instance has another %s than at the backup: %s", name, advice)
		}
	}
	return nil
}

// sameDisks returns the restore of an instance that has the disks of a backup.
func sameDisks(rd state.Reader, ins *instances.Instance, m *target.Manifest) (*instances.Restore, error) {
	if string(ins.ID) != m.Instance.ID {
		return nil, conflict("backup %s is of another instance than %s: %s", m.ID, ins.ID, advice)
	}
	if err := sameHardware(ins, m); err != nil {
		return nil, err
	}
	has, saved := namesOf(disksOf(rd, ins)), namesOf(m.Disks)
	has = slices.DeleteFunc(has, func(name string) bool { return slices.Contains(m.LeftOut, name) })
	for _, d := range m.Disks {
		if d.Volume != nil && !slices.Contains(has, d.Name) {
			return nil, conflict("the instance lacks the backup's volume %s: attach it, or %s", d.Name, advice)
		}
	}
	if !slices.Equal(slices.Sorted(slices.Values(has)), slices.Sorted(slices.Values(saved))) {
		return nil, conflict("the instance has the disks [%s], and the backup has [%s]: detach newer volumes, or %s",
			strings.Join(has, ", "), strings.Join(saved, ", "), advice)
	}
	for i, name := range saved {
		if a := volumes.DiskOf(rd, ins.ID, structs.VolumeID(name)); a != nil && a.ReadOnly {
			saved[i] = ""
		}
	}
	return &instances.Restore{BackupID: structs.InstanceBackupID(m.ID), Disks: saved}, nil
}

func namesOf(disks []target.Disk) (names []string) {
	for _, d := range disks {
		names = append(names, d.Name)
	}
	return names
}
