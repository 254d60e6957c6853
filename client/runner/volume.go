package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Volumes makes the volumes of guests usable on the host.
type Volumes interface {
	// Disk waits until a guest can use a volume, and returns it for the driver.
	Disk(ctx context.Context, d *volumes.GuestDisk) (*driver.Volume, error)
	// KeepPlain keeps the hypervisor from having the files of a volume until release is called. With holes it also sees
	// which parts of the volume are empty. stillLent says that the hypervisor has not given the files back.
	KeepPlain(ctx context.Context, d *volumes.GuestDisk, holes bool) (release func(), stillLent bool)
	// CopyDisk overwrites the place of a moving volume that d selects with the data of the other place.
	CopyDisk(ctx context.Context, d *volumes.GuestDisk) error
	// Reimage writes an image to a volume of a guest that is powered off.
	Reimage(ctx context.Context, d *volumes.GuestDisk, img *images.Image) error
	// AwaitJobs waits until the jobs that a volume had when d was made have ended. It returns false if
	// ctx ends first.
	AwaitJobs(ctx context.Context, d *volumes.GuestDisk) bool
}

// needsVolumes has the steps that give the driver a specification. The image step is among them
// because its deadline allows for the creation of a volume.
var needsVolumes = map[instances.StepName]bool{
	instances.StepImage: true, instances.StepSpawn: true, instances.StepStart: true, instances.StepReboot: true,
	instances.StepResume: true, instances.StepRebuild: true, instances.StepRescue: true, instances.StepUnrescue: true,
	instances.StepImport: true, instances.StepBoot: true, instances.StepReturn: true, instances.StepPrepare: true,
	instances.StepMigrate: true, instances.StepArrive: true, instances.StepCheckSource: true,
	instances.StepCheckDestination: true, instances.StepSave: true, instances.StepCheckBackup: true,
	instances.StepFill: true, instances.StepOffer: true, instances.StepReceive: true,
}

// copiesVolumes has the steps in which the hypervisor reads all data of volumes.
var copiesVolumes = map[instances.StepName]bool{
	instances.StepSave: true, instances.StepOffer: true, instances.StepSwap: true, instances.StepUnswap: true,
}

// occupiesGuest has further steps that keep the driver too long from giving the files of a volume back.
var occupiesGuest = map[instances.StepName]bool{
	instances.StepSnapshot: true, instances.StepSuspend: true, instances.StepDetach: true, instances.StepSwap: true,
	instances.StepUnswap: true,
}

// closesVolumes has the steps that would hide the failure to flush lent files, and so lose writes.
var closesVolumes = map[instances.StepName]bool{
	instances.StepSuspend: true, instances.StepDetach: true, instances.StepSwap: true, instances.StepUnswap: true,
}

var errStillLent = structs.Errorf(structs.KindConflict,
	"the guest cannot give the files of a direct volume back; the disk of its host may be full")

// keepVolumesPlain keeps the volumes that a step concerns on their NBD exports. The caller must call release.
func (j *job) keepVolumesPlain(ctx context.Context, step instances.StepName) (release func(), err error) {
	var releases []func()
	stillLent := false
	for i := range j.work.Volumes {
		d := &j.work.Volumes[i]
		changed := d.VolumeID == j.work.Operation.Args.VolumeID
		if !needsVolumes[step] && !occupiesGuest[step] && !changed {
			continue
		}
		holes := copiesVolumes[step] && (changed || needsVolumes[step])
		release, lent := j.r.cfg.Volumes.KeepPlain(ctx, d, holes)
		releases, stillLent = append(releases, release), stillLent || lent
		if lent && closesVolumes[step] && (changed || step == instances.StepSuspend) {
			err = errStillLent
		}
	}
	if s, _ := operation.Lookup(j.work.Operation); stillLent && step == instances.StepReboot && !s.Graceful {
		err = j.cutPower(ctx, "/take-back") // the next start needs the files
	}
	return func() {
		for _, release := range releases {
			release()
		}
	}, err
}

// cutPower stops the guest within a step. The driver ignores a second call with the same operation id, so call is
// appended to that.
func (j *job) cutPower(ctx context.Context, call string) error {
	ref := *j.ref()
	ref.OperationID += call
	if err := j.r.cfg.Driver.Stop(ctx, &driver.StopRequest{InstanceRef: ref}); !errors.Is(err, driver.ErrNotFound) {
		return err
	}
	return nil
}

// connectVolumes returns the volumes of a guest for the driver.
func (r *Runner) connectVolumes(ctx context.Context, disks []volumes.GuestDisk) ([]driver.Volume, error) {
	var all []driver.Volume
	for i := range disks {
		v, err := r.cfg.Volumes.Disk(ctx, &disks[i])
		if err != nil {
			return nil, err
		}
		all = append(all, *v)
	}
	return all, nil
}

// prepareVolumes connects the volumes that a step needs.
func (j *job) prepareVolumes(ctx context.Context, step instances.StepName) (err error) {
	if needsVolumes[step] || step == instances.StepDiscard && j.sameHost() {
		j.volumes, err = j.r.connectVolumes(ctx, j.work.Volumes)
	}
	return err
}

// supplySecrets gives the driver the guest's key and the secrets of its volumes, before a call that
// needs them and has no specification. Drivers keep secrets in memory only, so a restart loses them.
func (j *job) supplySecrets(ctx context.Context, spec *driver.InstanceSpec) error {
	if spec.Key == nil && !slices.ContainsFunc(spec.Volumes, func(v driver.Volume) bool {
		return v.Encryption != nil || v.RBD != nil || v.ISCSI != nil || v.SMB != nil || v.NVMe != nil
	}) {
		return nil
	}
	w := j.work
	w.Image = nil // Recover would download it
	_, err := j.r.Recover(ctx, spec, w)
	return err
}

// changedDisk returns the volume that the operation attaches, detaches or extends.
func (j *job) changedDisk() (*volumes.GuestDisk, error) {
	id := j.work.Operation.Args.VolumeID
	i := slices.IndexFunc(j.work.Volumes, func(d volumes.GuestDisk) bool { return d.VolumeID == id })
	if i < 0 {
		return nil, structs.Errorf(structs.KindNotFound, "volume %s was removed from the instance", id)
	}
	return &j.work.Volumes[i], nil
}

func stepAttach(ctx context.Context, j *job) (instances.PowerState, error) {
	d, err := j.changedDisk()
	if err != nil {
		return instances.PowerNoState, err
	}
	v, err := j.r.cfg.Volumes.Disk(ctx, d)
	if err == nil {
		_, err = j.r.cfg.Driver.AttachVolume(ctx, &driver.VolumeRequest{InstanceRef: *j.ref(), Volume: *v})
	}
	return instances.PowerNoState, err
}

// detachConnect limits how long stepDetach waits for the details of a volume.
const detachConnect = 10 * time.Second

// stepDetach also detaches a volume whose store is lost. The driver then gets only its id.
func stepDetach(ctx context.Context, j *job) (instances.PowerState, error) {
	req := &driver.VolumeRequest{InstanceRef: *j.ref()}
	req.Volume.ID = string(j.work.Operation.Args.VolumeID)
	if d, err := j.changedDisk(); err == nil {
		short, cancel := context.WithTimeout(ctx, detachConnect)
		defer cancel()
		if v, err := j.r.cfg.Volumes.Disk(short, d); err == nil {
			req.Volume = *v
		}
	}
	err := j.r.cfg.Driver.DetachVolume(ctx, req)
	if errors.Is(err, driver.ErrNotFound) { // the guest is gone
		err = nil
	}
	return instances.PowerNoState, err
}

func stepExtend(ctx context.Context, j *job) (instances.PowerState, error) {
	d, err := j.changedDisk()
	if err != nil {
		return instances.PowerNoState, err
	}
	return instances.PowerNoState, j.r.cfg.Driver.ExtendVolume(ctx, &driver.ExtendVolumeRequest{InstanceRef: *j.ref(),
		VolumeID: string(d.VolumeID), SizeBytes: d.SizeGiB << 30})
}

// reimageRoot powers the guest off and writes the image of a rebuild to its root volume.
func (j *job) reimageRoot(ctx context.Context) error {
	if err := j.cutPower(ctx, "/reimage"); err != nil {
		return err
	}
	for i := range j.work.Volumes {
		if d := &j.work.Volumes[i]; d.BootIndex == 0 {
			return j.r.cfg.Volumes.Reimage(ctx, d, j.work.Image)
		}
	}
	return structs.Errorf(structs.KindNotFound, "the instance has no root volume")
}

// hasOtherVolumes reports whether the definition of a guest differs from its instance in the volumes,
// because some were attached or detached while the instance was on another host. An external
// volume has a new connection after that, which may lead elsewhere.
func (j *job) hasOtherVolumes(ctx context.Context) bool {
	if slices.ContainsFunc(j.work.Volumes, func(d volumes.GuestDisk) bool { return d.External != "" }) {
		return true
	}
	st, err := j.r.cfg.Driver.Inspect(ctx, string(j.work.Instance.ID))
	if err != nil {
		return false
	}
	ids := map[string]bool{}
	for _, d := range st.Devices {
		ids[d.ID] = true
	}
	for _, i := range j.work.Interfaces {
		delete(ids, string(i.PortID))
	}
	missing := func(v driver.Volume) bool { return !ids[v.ID] }
	return len(ids) != len(j.volumes) || slices.ContainsFunc(j.volumes, missing)
}
