package kept

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

const (
	// maxName is the limit of the Block Storage API for the name of a volume, in characters.
	maxName = 255
	// adoptInstead is the way to disks that cannot be copied.
	adoptInstead = "an administrator can bring the old guest back with `kilonova host orphans -adopt`"
)

func conflict(format string, args ...any) error {
	return structs.Errorf(structs.KindConflict, format, args...)
}

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

// Restore begins to copy a kept local disk to a new volume in the disk's project, or makes a kept volume an
// ordinary one. storage is nil with an external Block Storage service.
func (s *Service) Restore(ctx context.Context, caller policy.Caller, storage *volume.Service, id string,
	req api.KeptDiskRestoreRequest) (structs.VolumeID, error) {
	f, err := s.find(ctx, caller, RuleRestore, id)
	switch {
	case err != nil:
		return "", err
	case len([]rune(req.Name)) > maxName:
		return "", invalid("the name of the volume is too long (want at most %d characters)", maxName)
	case f.root != nil:
		return f.root.VolumeID, s.releaseRoot(ctx, f, req)
	case storage == nil:
		return "", conflict("cannot copy a kept disk to an external Block Storage service: " + adoptInstead)
	}
	return s.copyToVolume(ctx, caller, storage, f, req)
}

func (s *Service) releaseRoot(ctx context.Context, f found, req api.KeptDiskRestoreRequest) error {
	switch {
	case req.VolumeType != "" || (req.Disk != "" && req.Disk != viewRoot(f.rd, f.root).Disks[0]):
		return invalid("a kept volume keeps its type, and is its only disk: name neither")
	case req.Name != "" && volumes.GetVolume(f.rd, f.root.VolumeID) == nil:
		return invalid("cannot rename a volume of an external Block Storage service: restore it without a name")
	}
	_, err := volumes.KeptRootRelease.Propose(ctx, s.core,
		&volumes.KeptRootRequest{VolumeID: f.root.VolumeID, Name: req.Name, Now: s.now()})
	return err
}

func (s *Service) copyToVolume(ctx context.Context, caller policy.Caller, storage *volume.Service, f found,
	req api.KeptDiskRestoreRequest) (structs.VolumeID, error) {
	k, names := f.orphan.Kept, diskNames(f.orphan.Kept)
	if len(names) == 0 {
		return "", conflict("the host keeps only the TPM of %s: "+adoptInstead, k.Name)
	}
	name := cmp.Or(req.Disk, names[0])
	index := slices.Index(names, name)
	if index < 0 {
		return "", invalid("invalid disk %.40q (want %s)", req.Disk, strings.Join(names, " or "))
	}
	// Only the host knows the size. This also proves that it can read the disks, before a volume exists.
	shown, err := s.askHost(ctx, f.rd, f.orphan, backups.SessionRequest{Verb: backups.VerbShow}, caller.IsAdmin())
	if err != nil {
		return "", err
	}
	if len(shown.Result.Disks) != len(names) {
		return "", conflict("the host has opened %d disks of %s instead of %d", len(shown.Result.Disks), k.Name,
			len(names))
	}
	caller.ProjectID = k.ProjectID // which may be another one for an administrator
	const gib = 1 << 30
	spec, err := storage.Prepare(ctx, caller, volume.Spec{Type: req.VolumeType,
		Name:    new(cmp.Or(req.Name, clip.Middle(k.Name+"-"+name, maxName))),
		SizeGiB: (shown.Result.Disks[index].Size + gib - 1) / gib})
	if err != nil {
		return "", err
	}
	if t := volumes.GetType(f.rd, spec.TypeID); k.Encrypted && (t == nil || t.Encryption == nil) {
		return "", invalid("the disks of %s are encrypted: name an encrypted volume type", k.Name)
	}
	spec.Saved = &volumes.SavedDisk{KeptID: k.ID, Index: index}
	if name == backups.RootDisk {
		spec.Attributes.Bootable, spec.Attributes.ImageMetadata = true, k.ImageProps
	}
	v, err := volumes.VolumeCreate.Propose(ctx, s.core, &volumes.CreateRequest{Spec: *volume.Fresh(*spec),
		RequestID: caller.RequestID, Now: s.now()})
	if err != nil {
		return "", err
	}
	return v.ID, nil
}

// Serve serves backups.MethodKept. A host reads only the disk that a job of one of its volumes names, and only while
// that job runs.
func (s *Service) Serve(ctx context.Context, req *backups.KeptRequest) (*backups.SessionReply, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	v := volumes.GetVolume(rd, req.VolumeID)
	if v == nil || v.Engine != req.HostID || !v.BeingRestored() || v.Jobs[0].Number != req.Job {
		return nil, conflict("the host creates no volume from a kept disk with that id")
	}
	source := v.Jobs[0].Saved
	o := instances.GetKeptOrphan(rd, source.KeptID)
	if o == nil {
		return nil, invalid("the kept disk was deleted")
	}
	if req.Verb != backups.VerbMap && req.Verb != backups.VerbRead {
		return nil, invalid("unknown request %.40q", req.Verb)
	}
	return s.askHost(ctx, rd, o, backups.SessionRequest{Verb: req.Verb, Disk: source.Index, Index: req.Index}, false)
}

// askHost passes a request to the host of a kept orphan. Unless admin is set, its error names no hosts and files.
func (s *Service) askHost(ctx context.Context, rd state.Reader, o *instances.Orphan, req backups.SessionRequest,
	admin bool) (*backups.SessionReply, error) {
	k := o.Kept
	switch h := instances.GetHost(rd, o.HostID); {
	case o.Remove:
		return nil, conflict("the kept disks of %s are being deleted", k.Name)
	case !h.Reachable():
		return nil, conflict("the host that keeps the disks of %s is down: wait until it is back, or restore a backup",
			k.Name)
	case !k.Off:
		return nil, conflict("the host has yet to stop the old guest of %s: try again; a host of an older release "+
			"must be upgraded first", k.Name)
	case !operation.OpensDisks(h):
		return nil, conflict("the hypervisor that keeps the disks of %s cannot copy them: "+adoptInstead, k.Name)
	}
	req.HostID, req.OperationID = o.HostID, structs.OperationID(k.ID)
	req.Kept = &backups.KeptGuest{InstanceID: o.Guest.InstanceID, Generation: o.Guest.Generation, Disks: diskNames(k),
		RootGiB: k.Flavor.LocalRootGiB(), ExtraSpecs: k.Flavor.ExtraSpecs, ImageProps: k.ImageProps,
		Key: volumes.InstanceKey(rd, o.Guest.InstanceID)}
	for _, d := range k.Ephemerals {
		req.Kept.EphemeralGiB = append(req.Kept.EphemeralGiB, d.GiB)
	}
	reply, err := s.hosts.DiskSession(ctx, &req)
	if err == nil || ctx.Err() != nil {
		return reply, err
	}
	s.logger.Warn("cannot read kept disks", "instance_id", o.Guest.InstanceID, "host_id", o.HostID, "error", err)
	switch {
	case structs.IsKind(err, structs.KindNotFound):
		return nil, conflict("the host does not have the disks of %s any more: restore a backup", k.Name)
	case admin:
		return nil, structs.Errorf(structs.KindUnavailable, "the host cannot read the disks of %s: %v", k.Name, err)
	}
	return nil, structs.Errorf(structs.KindUnavailable, "the host cannot read the disks of %s; an administrator sees why",
		k.Name)
}
