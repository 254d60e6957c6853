package runner

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// job has the state that the steps of one task share.
type job struct {
	r               *Runner
	work            instances.Work
	image           *driver.Image // of the operation, once fetched is true
	fetched         bool
	kernel, ramdisk *driver.Image // that the guest boots from, or nil
	releases        []func()      // of images, see ImageSource.Get, and of a freeze

	password string // of the guest's administrator, or ""

	signals <-chan instances.MigrationSignal // sent to the operation while the task runs
	drive   string                           // path of the config drive, or ""
	volumes []driver.Volume                  // of the guest, if the step needs them
	data    []byte                           // result of the step for steps on other hosts
	ports   []networks.PortReport            // connected by the step
	events  []instances.VIFEvent             // of the step
	machine *instances.Machine               // of the guest that the step has made
	// completed is set by an undoing step that found that the step to be undone had succeeded, and
	// left its result in place.
	completed bool

	term        uint64 // of the lease, for Config.Admit
	interrupted bool   // the step did not begin or was cancelled because the lease has ended
}

// stepFunc executes a step. It returns the guest's power state, or PowerNoState if unknown.
type stepFunc func(ctx context.Context, j *job) (instances.PowerState, error)

// done releases the job's images, and thaws a guest that it has frozen.
func (j *job) done() {
	for _, release := range j.releases {
		release()
	}
}

// stepFuncs has the function of each host step, by its name in the operation's table. Every
// function must be idempotent by operation id: it is called again after a crash of the client or
// the driver.
var stepFuncs = map[instances.StepName]stepFunc{
	instances.StepImage:   stepImage,
	instances.StepSpawn:   stepSpawn,
	instances.StepStart:   stepStart,
	instances.StepStop:    stepStop,
	instances.StepReboot:  stepReboot,
	instances.StepDestroy: stepDestroy,

	instances.StepRebuild:     stepRebuild,
	instances.StepRescue:      stepRescue,
	instances.StepUnrescue:    stepUnrescue,
	instances.StepPause:       refStep(driver.Driver.Pause, instances.PowerPaused),
	instances.StepUnpause:     refStep(driver.Driver.Unpause, instances.PowerRunning),
	instances.StepSuspend:     refStep(driver.Driver.Suspend, instances.PowerSuspended),
	instances.StepResume:      startStep(driver.Driver.Resume),
	instances.StepCrashDump:   refStep(driver.Driver.TriggerCrashDump, instances.PowerNoState),
	instances.StepSetPassword: stepSetPassword,
	instances.StepPowerOff:    stepPowerOff,
	instances.StepSnapshot:    stepSnapshot,
	instances.StepUpload:      stepUpload,

	instances.StepSave:        stepSave,
	instances.StepCheckBackup: stepCheckBackup,
	instances.StepFill:        stepFill,
	instances.StepOffer:       stepOffer,
	instances.StepReceive:     stepReceive,

	instances.StepPlug:   stepPlug,
	instances.StepUnplug: stepUnplug,
	instances.StepAttach: stepAttach,
	instances.StepDetach: stepDetach,
	instances.StepExtend: stepExtend,
	instances.StepFreeze: stepFreeze,
	instances.StepThaw:   stepThaw,
	instances.StepSwap:   stepSwap,
	instances.StepUnswap: stepUnswap,

	instances.StepAwaitSnapshots: stepAwaitSnapshots,

	instances.StepExport:           stepExport,
	instances.StepImport:           stepImport,
	instances.StepBoot:             stepBoot,
	instances.StepDiscard:          stepDiscard,
	instances.StepReturn:           stepReturn,
	instances.StepForget:           stepForget,
	instances.StepVerify:           stepVerify,
	instances.StepFence:            stepFence,
	instances.StepCheckDestination: checkStep(driver.Driver.CheckMigrateDestination),
	instances.StepCheckSource:      checkStep(driver.Driver.CheckMigrateSource),
	instances.StepPrepare:          stepPrepare,
	instances.StepMigrate:          stepMigrate,
	instances.StepHalt:             stepHalt,
	instances.StepRollback:         stepRollback,
	instances.StepArrive:           stepArrive,
}

// readsDisks has the steps that read the guest's disks and therefore need their backing files.
var readsDisks = map[instances.StepName]bool{
	instances.StepStart: true, instances.StepReboot: true, instances.StepResume: true, instances.StepSnapshot: true,
	instances.StepExport: true, instances.StepSave: true, instances.StepCheckBackup: true, instances.StepFill: true,
	instances.StepOffer: true, instances.StepReceive: true,
}

// runsGuest are the steps that start a guest or give it an interface. The interfaces must be
// connected before, so that the guest never runs without its filters.
var runsGuest = map[instances.StepName]bool{
	instances.StepSpawn: true, instances.StepStart: true, instances.StepReboot: true, instances.StepResume: true,
	instances.StepRebuild: true, instances.StepRescue: true, instances.StepUnrescue: true, instances.StepBoot: true,
	instances.StepReturn: true, instances.StepPrepare: true, instances.StepPlug: true,
}

// do executes a step. First it connects the interfaces and volumes of a guest that will run, and
// fetches missing backing files for a step that reads the guest's disks.
func (j *job) do(ctx context.Context, step instances.StepName) (instances.PowerState, error) {
	if err := j.openPassword(); err != nil {
		return j.power(ctx), err
	}
	external := slices.ContainsFunc(j.work.Interfaces, instances.Interface.External)
	if (runsGuest[step] || external && step == instances.StepArrive) && j.r.cfg.Connect != nil {
		if err := j.connect(ctx, step); err != nil {
			return j.power(ctx), err
		}
	}
	if j.needsPorts(step) {
		if err := j.r.switches.Await(ctx, &j.work); err != nil {
			return j.power(ctx), err
		}
		defer j.r.switches.Refresh(j.work.Instance.ID)
	}
	release, err := j.keepVolumesPlain(ctx, step)
	defer release()
	if err != nil {
		return j.power(ctx), err
	}
	if err := j.prepareVolumes(ctx, step); err != nil {
		return j.power(ctx), err
	}
	if err := j.prepareDrive(ctx, step); err != nil {
		return j.power(ctx), err
	}
	if readsDisks[step] {
		if err := j.restoreImages(ctx); err != nil {
			return j.power(ctx), err
		}
	}
	if err := j.noteHardware(step); err != nil {
		j.r.cfg.Logger.Warn("hardware of the guest not noted", "instance_id", j.work.Instance.ID, "error", err)
	}
	if _, err := j.admit(ctx, step); err != nil { // the preparations may have outlasted the lease
		return instances.PowerNoState, err
	}
	power, err := stepFuncs[step](ctx, j)
	if err == nil && external && j.r.cfg.Disconnect != nil {
		if gone := j.lost(step); len(gone) > 0 {
			err = j.r.cfg.Disconnect(ctx, j.work.Instance.ID, gone)
		}
	}
	if err == nil {
		j.record(instances.VIFUnplugged, j.lost(step), nil)
	}
	return power, err
}

// openPassword decrypts the operation's password. Undoing needs none, and must work even if the
// operation failed for a wrong key.
func (j *job) openPassword() (err error) {
	op := j.work.Operation
	j.password = op.Args.Secret
	if len(op.Args.SealedSecret) > 0 && op.Status != instances.OpUndoing {
		j.password, err = j.r.cfg.SecretKey.Open(op.ID, op.Args.SealedSecret)
	}
	return err
}

// restoreImages fetches the backing files of the guest's disks that are missing in the image cache.
func (j *job) restoreImages(ctx context.Context) error {
	files, err := j.r.cfg.Driver.BackingFiles(ctx, string(j.work.Instance.ID))
	if errors.Is(err, driver.ErrNotSupported) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, file := range files {
		if err := j.r.cfg.Images.Restore(ctx, file, j.work.Image); err != nil {
			return structs.Errorf(structs.KindOf(err), "restore the base image %s of the instance: %w",
				j.work.Instance.ImageID, err)
		}
	}
	return nil
}

// refStep returns a step that calls one driver method with the instance's reference. power is the
// guest's power state after success.
func refStep(call func(driver.Driver, context.Context, *driver.InstanceRef) error,
	power instances.PowerState) stepFunc {
	return func(ctx context.Context, j *job) (instances.PowerState, error) {
		if err := call(j.r.cfg.Driver, ctx, j.ref()); err != nil {
			return j.power(ctx), err
		}
		return power, nil
	}
}

// startStep is refStep for a method that starts the guest.
func startStep(call func(driver.Driver, context.Context, *driver.InstanceRef) error) stepFunc {
	return func(ctx context.Context, j *job) (instances.PowerState, error) {
		if err := j.supplySecrets(ctx, j.spec()); err != nil {
			return j.power(ctx), err
		}
		return refStep(call, instances.PowerRunning)(ctx, j)
	}
}

func stepImage(ctx context.Context, j *job) (instances.PowerState, error) {
	return instances.PowerNoState, j.fetch(ctx)
}

// fetch gets the operation's image from the cache, once per job. Every step that uses the image
// calls it, because a task may begin after the image step when the agent was restarted.
func (j *job) fetch(ctx context.Context) error {
	id := operation.ImageOf(j.work.Operation, j.work.Instance)
	if j.fetched || id == "" {
		return nil
	}
	if j.work.Image == nil {
		return structs.Errorf(structs.KindInvalid, "image %s was deleted, so the host cannot fetch it", id)
	}
	var err error
	if j.image, err = j.get(ctx, j.work.Image); err != nil {
		return err
	}
	if j.image != nil {
		j.image.Key = j.work.ImageKey
	}
	err = j.fetchKernel(ctx)
	j.fetched = err == nil
	return err
}

// fetchKernel gets the kernel and ramdisk that the guest boots from, if it has any.
func (j *job) fetchKernel(ctx context.Context) (err error) {
	boot := j.work.Operation.BootImages(j.work.Instance)
	if boot.Kernel != "" && j.work.Kernel == nil || boot.Ramdisk != "" && j.work.Ramdisk == nil {
		return structs.Errorf(structs.KindInvalid, "the image of the guest's kernel or ramdisk was deleted")
	}
	if j.kernel, err = j.get(ctx, j.work.Kernel); err == nil {
		j.ramdisk, err = j.get(ctx, j.work.Ramdisk)
	}
	return err
}

// get returns an image from the cache, where it stays until the job is done. img may be nil.
func (j *job) get(ctx context.Context, img *images.Image) (*driver.Image, error) {
	if img == nil {
		return nil, nil
	}
	file, release, err := j.r.cfg.Images.Get(ctx, img, j.r.capabilities().ImageFormats)
	if err == nil {
		j.releases = append(j.releases, release)
	}
	return file, err
}

// stepSpawn creates the guest with its disks, and starts it unless staysOff.
func stepSpawn(ctx context.Context, j *job) (instances.PowerState, error) {
	if err := j.fetch(ctx); err != nil {
		return instances.PowerNoState, err
	}
	spec := j.spec()
	spec.PowerOn = !j.staysOff()
	if op := j.work.Operation; op.Kind == instances.OpEvacuate {
		spec.LostHostID = string(op.SourceID)
	}
	// Only a build injects files. Like Nova, an evacuation does not, and an unshelved disk has
	// them.
	if operation.Creates(j.work.Operation.Kind) {
		if err := j.addFiles(ctx, spec); err != nil {
			return instances.PowerNoState, err
		}
	}
	if spec.Image != nil && spec.Image.ID == string(j.work.Instance.ShelvedImageID) &&
		spec.Image.VirtualSize > spec.RootGiB<<30 {
		spec.RootGiB = 0 // a reverted resize has left the disk larger than the flavor
	}
	st, err := j.r.cfg.Driver.Create(ctx, spec)
	if err != nil {
		return instances.PowerNoState, err
	}
	j.machine = j.r.MachineOf(st)
	if st.Inherited {
		j.data = []byte(instances.DisksInherited)
	}
	return instances.PowerState(st.Power), nil
}

// staysOff reports whether the guest is created without being started. This applies to evacuations
// of stopped instances, to all evacuations since microversion 2.95, and to guests that wait for a backup.
func (j *job) staysOff() bool {
	args := j.work.Operation.Args
	return args.StayOff || args.PriorVM == instances.VMStopped || j.work.Instance.Incomplete != nil
}

// stepStart starts the guest, unless its disks have only a part of a backup.
func stepStart(ctx context.Context, j *job) (instances.PowerState, error) {
	if j.work.Instance.Incomplete != nil {
		return instances.PowerShutdown, nil
	}
	if err := j.redefine(ctx); err != nil {
		return j.power(ctx), err
	}
	return startOrRecover(ctx, j, j.spec())
}

// redefine has the driver apply its present settings to a guest that is about to start, which also ends
// a rescue that has failed halfway. If the driver refuses the settings, the guest starts as it was,
// unless an operator has asked for other hardware.
func (j *job) redefine(ctx context.Context) error {
	err := j.r.cfg.Driver.Redefine(ctx, j.spec())
	switch {
	case err == nil:
		j.dropRescueDrive()
		return j.renewPorts(ctx)
	case errors.Is(err, driver.ErrInvalid) || errors.Is(err, driver.ErrConflict):
		if j.work.Instance.Remodelled {
			return err
		}
		j.r.cfg.Logger.Warn("guest keeps its old definition", "instance_id", j.work.Instance.ID, "error", err)
	case !errors.Is(err, driver.ErrNotSupported) && !errors.Is(err, driver.ErrNotFound):
		return err
	}
	return j.supplySecrets(ctx, j.spec())
}

// MachineOf returns what the host and its driver have chosen for a guest, or nil if that is nothing.
func (r *Runner) MachineOf(st *driver.InstanceStatus) *instances.Machine {
	m := instances.Machine{Name: st.HypervisorName, Type: st.MachineType, ConfigDrive: r.forcesDrive()}
	if m == (instances.Machine{}) {
		return nil
	}
	return &m
}

// startOrRecover starts the guest. If the hypervisor has lost its definition, it is defined again
// from spec and its disks.
func startOrRecover(ctx context.Context, j *job, spec *driver.InstanceSpec) (instances.PowerState, error) {
	err := j.r.cfg.Driver.Start(ctx, j.ref())
	if errors.Is(err, driver.ErrNotFound) {
		if _, err = j.r.Recover(ctx, spec, j.work); err == nil {
			err = j.r.cfg.Driver.Start(ctx, j.ref())
		}
	}
	if err != nil {
		return instances.PowerNoState, err
	}
	return instances.PowerRunning, nil
}

// Recover has the driver take over an existing guest again, defining it anew if necessary. The
// driver may need the guest's image for that; Recover omits the image if it was deleted or
// replaced, or is encrypted and so the base of no disk.
func (r *Runner) Recover(ctx context.Context, spec *driver.InstanceSpec,
	w instances.Work) (*driver.InstanceStatus, error) {
	if spec.Image == nil && w.Image != nil && w.Image.SHA512 == w.Instance.ImageSHA512 && !w.Image.Encrypted {
		image, release, err := r.cfg.Images.Get(ctx, w.Image, r.capabilities().ImageFormats)
		if err != nil {
			return nil, err
		}
		defer release()
		spec.Image = image
	}
	if r.hasDrive(w.Instance) {
		var err error
		if spec.ConfigDrivePath, err = r.cfg.ConfigDrives.Get(ctx, w.Instance, "", false); err != nil {
			return nil, err
		}
	}
	var err error
	if spec.Volumes, err = r.connectVolumes(ctx, w.Volumes); err != nil {
		return nil, err
	}
	if r.switches != nil {
		if err := r.switches.Await(ctx, &w); err != nil {
			return nil, err
		}
		defer r.switches.Refresh(w.Instance.ID)
	}
	return r.cfg.Driver.Recover(ctx, r.withPorts(spec))
}

func stepStop(ctx context.Context, j *job) (instances.PowerState, error) {
	err := j.r.cfg.Driver.Stop(ctx, &driver.StopRequest{
		InstanceRef: *j.ref(), Timeout: operation.StopTimeout(j.work.Operation)})
	return instances.PowerShutdown, err
}

// stepPowerOff stops the guest for a move, a shelve or a soft delete.
// A soft delete accepts a missing guest,
// unless it goes on to destroy the old guest of a resize.
func stepPowerOff(ctx context.Context, j *job) (instances.PowerState, error) {
	power, err := stepStop(ctx, j)
	op := j.work.Operation
	if errors.Is(err, driver.ErrNotFound) && operation.Of(op.Kind).ClosesMigration && op.SourceID == "" {
		return instances.PowerNoState, nil
	}
	return power, err
}

// stepReboot reboots the guest: with a shutdown if the step is graceful, else at once.
func stepReboot(ctx context.Context, j *job) (instances.PowerState, error) {
	req := &driver.RebootRequest{InstanceRef: *j.ref(), Type: driver.RebootHard}
	var err error
	if s, _ := operation.Lookup(j.work.Operation); s.Graceful {
		req.Type, req.Timeout = driver.RebootSoft, operation.StopTimeout(j.work.Operation)
		err = j.supplySecrets(ctx, j.spec())
	} else {
		err = j.redefine(ctx)
	}
	if err != nil {
		return j.power(ctx), err
	}
	err = j.r.cfg.Driver.Reboot(ctx, req)
	if errors.Is(err, driver.ErrNotFound) && req.Type == driver.RebootHard {
		return stepStart(ctx, j)
	}
	if err != nil {
		return j.power(ctx), err
	}
	return instances.PowerRunning, nil
}

// power asks the driver for the guest's power state after a failure. It returns PowerNoState if the
// driver fails too.
func (j *job) power(ctx context.Context) instances.PowerState {
	st, err := j.r.cfg.Driver.Inspect(ctx, string(j.work.Instance.ID))
	if err != nil {
		return instances.PowerNoState
	}
	return instances.PowerState(st.Power)
}

// stepRebuild replaces the guest's root disk and starts the guest, unless the instance was stopped.
func stepRebuild(ctx context.Context, j *job) (instances.PowerState, error) {
	if err := j.fetch(ctx); err != nil {
		return instances.PowerNoState, err
	}
	spec := j.spec()
	spec.PowerOn = j.work.Operation.Args.PriorVM != instances.VMStopped
	if err := j.addFiles(ctx, spec); err != nil {
		return j.power(ctx), err
	}
	if j.work.Operation.Args.RootOnVolume {
		if err := j.reimageRoot(ctx); err != nil {
			return j.power(ctx), err
		}
		spec.Image = nil
	}
	st, err := j.r.cfg.Driver.Rebuild(ctx, spec)
	if err != nil {
		// With a machine, the instance keeps the new image.
		left, lost := j.r.cfg.Driver.Inspect(ctx, spec.InstanceID)
		if j.work.Operation.Args.RootOnVolume || lost == nil && left.OperationID == spec.OperationID {
			j.machine = &instances.Machine{}
		}
		return j.power(ctx), err
	}
	j.machine = j.r.MachineOf(st)
	return instances.PowerState(st.Power), nil
}

func stepRescue(ctx context.Context, j *job) (instances.PowerState, error) {
	if err := j.fetch(ctx); err != nil {
		return instances.PowerNoState, err
	}
	if err := j.r.cfg.Driver.Rescue(ctx, j.spec()); err != nil {
		return j.power(ctx), err
	}
	return instances.PowerRunning, nil
}

func stepUnrescue(ctx context.Context, j *job) (instances.PowerState, error) {
	power, err := startStep(driver.Driver.Unrescue)(ctx, j)
	if err == nil {
		j.dropRescueDrive()
	}
	return power, err
}

func stepSetPassword(ctx context.Context, j *job) (instances.PowerState, error) {
	return instances.PowerNoState, j.r.cfg.Driver.SetAdminPassword(ctx, &driver.PasswordRequest{
		InstanceRef: *j.ref(), Password: j.password})
}

// stepDestroy removes the guest, and then the files of its migrations. The driver must come first:
// it refuses with ErrConflict if the guest has a higher generation than the operation. In that case
// the operation is outdated and must not remove anything.
func stepDestroy(ctx context.Context, j *job) (instances.PowerState, error) {
	if err := j.r.cfg.Driver.Destroy(ctx, &driver.DestroyRequest{
		InstanceRef: *j.ref(), DestroyDisks: true}); err != nil && !j.deletesAbsentGuest(ctx, err) {
		return instances.PowerNoState, err
	}
	if err := j.dropDrive(); err != nil {
		return instances.PowerNoState, err
	}
	return instances.PowerNoState, j.r.RemoveMoves(j.work.Instance.ID)
}

// deletesAbsentGuest reports whether the driver has refused a deletion only because it remembers a
// higher generation of a guest that is gone. A restored state lacks that generation.
func (j *job) deletesAbsentGuest(ctx context.Context, refusal error) bool {
	if !errors.Is(refusal, driver.ErrConflict) || !operation.Of(j.work.Operation.Kind).Deletes {
		return false
	}
	_, err := j.r.cfg.Driver.Inspect(ctx, string(j.work.Instance.ID))
	return errors.Is(err, driver.ErrNotFound)
}

// RemoveMoves removes the disks in transit of an instance that is no longer on this host.
func (r *Runner) RemoveMoves(id structs.InstanceID) error {
	return os.RemoveAll(moveDir(r.cfg.Scratch, id))
}

func (j *job) ref() *driver.InstanceRef {
	op := j.work.Operation
	return &driver.InstanceRef{InstanceID: string(op.InstanceID), OperationID: string(op.ID), Generation: op.Generation}
}

func (j *job) spec() *driver.InstanceSpec {
	s := j.r.withPorts(SpecOf(j.work))
	s.InstanceRef, s.Image, s.ConfigDrivePath, s.AdminPassword = *j.ref(), j.image, j.drive, j.password
	s.Kernel, s.Ramdisk, s.Volumes, s.HostID = j.kernel, j.ramdisk, j.volumes, string(j.work.Operation.HostID)
	return s
}

// addFiles adds the files that are injected into a new root disk.
func (j *job) addFiles(ctx context.Context, spec *driver.InstanceSpec) (err error) {
	for _, f := range j.work.Instance.Files {
		spec.Files = append(spec.Files, driver.File{Path: f.Path, Contents: f.Contents})
	}
	if j.r.capabilities().WantsInterfacesFile {
		spec.InterfacesFile, err = j.r.cfg.InterfacesFile(ctx, j.work.Instance.ID)
	}
	return err
}

// SpecOf converts an instance to the specification for a driver. It does not set Image, Files and
// Volumes, and its interfaces are never switch ports.
func SpecOf(w instances.Work) *driver.InstanceSpec {
	ins := w.Instance
	spec := &driver.InstanceSpec{
		InstanceRef: driver.InstanceRef{InstanceID: string(ins.ID), OperationID: string(ins.OperationID),
			Generation: ins.Generation},
		Name: ins.Name, Hostname: ins.Hostname, ProjectID: string(ins.ProjectID), UserID: string(ins.UserID),
		VCPUs: ins.Flavor.VCPUs, MemoryMiB: ins.Flavor.MemoryMiB, RootGiB: ins.Flavor.LocalRootGiB(),
		SwapMiB: ins.SwapMiB(), ExtraSpecs: ins.Flavor.ExtraSpecs, PowerOn: true, KeyName: ins.KeyName,
		PublicKeys: ins.PublicKeys,
		UserData:   ins.UserData, Metadata: ins.Metadata,
	}
	spec.ImageProperties, spec.HypervisorName, spec.Key = ins.ImageProps, ins.NumberedName(), w.Key
	if ins.Machine != nil {
		spec.MachineType = ins.Machine.Type
	}
	spec.Placement = placementOf(w)
	spec.Labels = driver.InstanceLabels{FlavorID: string(ins.Flavor.ID), FlavorName: ins.Flavor.Name,
		UserName: w.UserName, ProjectName: w.ProjectName, CreatedAt: ins.CreatedAt.Time()}
	for _, d := range ins.EphemeralDisks() {
		spec.EphemeralGiB += d.GiB
		spec.EphemeralDisks = append(spec.EphemeralDisks, driver.EphemeralDisk{GiB: d.GiB, FileSystem: d.FileSystem})
	}
	for _, i := range w.Interfaces {
		spec.Interfaces = append(spec.Interfaces, interfaceOf(&w, i))
		for _, ip := range i.FixedIPs {
			spec.Labels.FixedIPs = append(spec.Labels.FixedIPs,
				driver.FixedIP{InterfaceID: string(i.PortID), Address: ip.Address.String()})
		}
	}
	return spec
}

var kinds = map[driver.Kind]structs.Kind{
	driver.KindNotFound: structs.KindNotFound, driver.KindNotSupported: structs.KindNotSupported,
	driver.KindInvalid:  structs.KindInvalid,
	driver.KindConflict: structs.KindConflict, driver.KindExhausted: structs.KindNoCapacity,
	driver.KindUnavailable: structs.KindUnavailable,
	driver.KindTimeout:     structs.KindTimeout, driver.KindInternal: structs.KindInternal,
}

// Translate converts a driver's error to an error of package structs with the corresponding kind.
func Translate(err error) error {
	var de *driver.Error
	if errors.As(err, &de) {
		return structs.Errorf(kinds[de.Kind], "%s", de.Error())
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return structs.Errorf(structs.KindTimeout, "the driver did not answer in time: %w", err)
	}
	return err
}

// classify returns how a step's error is reported. Errors of a driver say themselves whether a
// retry can succeed. Other errors are retryable unless their kind means that a retry fails too.
func classify(err error) (text string, k structs.Kind, retryable bool) {
	text = clip.Middle(strings.TrimSpace(err.Error()), maxErrorText)
	k = structs.KindOf(Translate(err))
	if errors.Is(err, context.DeadlineExceeded) {
		k = structs.KindTimeout
	}
	if errors.As(err, new(*diskspace.FullError)) {
		k = structs.KindNoCapacity
	}
	var de *driver.Error
	if errors.As(err, &de) {
		return text, k, de.Retryable
	}
	switch k {
	case structs.KindInvalid, structs.KindNotSupported, structs.KindConflict, structs.KindNotFound,
		structs.KindNoCapacity:
		return text, k, false
	}
	return text, k, true
}

// maxErrorText limits the length of an error's text in bytes, because the cluster's state keeps it
// with the operation and the instance.
const maxErrorText = 2048
