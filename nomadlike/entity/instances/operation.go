package instances

import (
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// OperationKind is what an operation does; the step tables are in nomadlike/work/operation.
type OperationKind string

// The kinds that exist. Their values are Nova's instance action names, except that a reboot's two
// sorts are told apart.
const (
	OpBuild      OperationKind = "create"
	OpDelete     OperationKind = "delete"
	OpStart      OperationKind = "start"
	OpStop       OperationKind = "stop"
	OpSoftReboot OperationKind = "reboot-soft"
	OpHardReboot OperationKind = "reboot-hard"

	OpPause           OperationKind = "pause"
	OpUnpause         OperationKind = "unpause"
	OpSuspend         OperationKind = "suspend"
	OpResume          OperationKind = "resume"
	OpRescue          OperationKind = "rescue"
	OpUnrescue        OperationKind = "unrescue"
	OpRebuild         OperationKind = "rebuild"
	OpSetPassword     OperationKind = "changePassword"
	OpCrashDump       OperationKind = "trigger_crash_dump"
	OpAttachInterface OperationKind = "attach_interface"
	OpDetachInterface OperationKind = "detach_interface"
	OpAttachVolume    OperationKind = "attach_volume"
	OpDetachVolume    OperationKind = "detach_volume"
	OpExtendVolume    OperationKind = "extend_volume"
	OpSwapVolume      OperationKind = "swap_volume"

	OpSnapshot OperationKind = "createImage"
	OpBackup   OperationKind = "createBackup"

	// Nova has no actions like these two, which copy all disks to a target of backups and back.
	OpSaveBackup    OperationKind = "saveBackup"
	OpRestoreBackup OperationKind = "restoreBackup"
	// Nor has it these, during which a user reads or writes the disks through /v1.
	OpExportDisks OperationKind = "exportDisks"
	OpImportDisks OperationKind = "importDisks"

	OpSoftDelete OperationKind = "soft-delete" // a delete that can be taken back for a while
	OpRestore    OperationKind = "restore"

	OpShelve        OperationKind = "shelve"
	OpShelveOffload OperationKind = "shelveOffload"
	OpUnshelve      OperationKind = "unshelve"
	OpUnshelveHere  OperationKind = "unshelve-here" // of an instance that is still on its host

	OpResize        OperationKind = "resize"
	OpMigrate       OperationKind = "migrate"
	OpConfirmResize OperationKind = "confirmResize"
	OpRevertResize  OperationKind = "revertResize"
	OpLiveMigrate   OperationKind = "live-migration"
	OpEvacuate      OperationKind = "evacuate"

	// Actions that are done at once and have no steps; they are recorded as the others are.
	OpLock       OperationKind = "lock"
	OpUnlock     OperationKind = "unlock"
	OpResetState OperationKind = "resetState"
	OpLiveAbort  OperationKind = "live_migration_cancel"
	OpLiveForce  OperationKind = "live_migration_force_complete"
)

// OperationStatus is where an operation is.
type OperationStatus = steps.Status

// Operation statuses. Running and undoing ones continue by themselves; the others are final.
const (
	OpRunning   = steps.Running
	OpUndoing   = steps.Undoing
	OpSucceeded = steps.Succeeded
	OpFailed    = steps.Failed
	OpCancelled = steps.Cancelled // superseded, e.g. a build by a delete
)

// StepName names a step of an operation.
type StepName = steps.Name

// The steps that exist.
const (
	StepPlace   StepName = "place"   // server: a host and a claim
	StepImage   StepName = "image"   // host: the root image is in the host's cache, verified
	StepSpawn   StepName = "spawn"   // host: the driver made and started the guest
	StepStop    StepName = "stop"    // host
	StepStart   StepName = "start"   // host
	StepReboot  StepName = "reboot"  // host
	StepDestroy StepName = "destroy" // host: the guest and its disks are gone

	StepPause       StepName = "pause"    // host
	StepUnpause     StepName = "unpause"  // host
	StepSuspend     StepName = "suspend"  // host
	StepResume      StepName = "resume"   // host
	StepRescue      StepName = "rescue"   // host: the guest runs the rescue image, with its disks beside it
	StepUnrescue    StepName = "unrescue" // host
	StepRebuild     StepName = "rebuild"  // host: a new root disk of the instance's image
	StepSetPassword StepName = "password" // host
	StepCrashDump   StepName = "nmi"      // host
	StepPowerOff    StepName = "poweroff" // host: as stop, on the way to something else
	StepSnapshot    StepName = "snapshot" // host: the root disk as of one moment is a file beside it
	StepUpload      StepName = "upload"   // host: the file is an active image, and gone here

	StepSave        StepName = "save"         // host: the target has all disks as of one moment
	StepCheckBackup StepName = "check-backup" // host: all chunks of a backup can be read
	StepFill        StepName = "fill"         // host: the disks of the stopped guest equal the backup
	StepOffer       StepName = "offer"        // host: a user has read the disks as of one moment
	StepReceive     StepName = "receive"      // host: what a user has written to the disks is flushed

	StepPlug   StepName = "plug"   // host: the guest has an interface more
	StepUnplug StepName = "unplug" // host: the guest has an interface less
	StepAttach StepName = "attach" // host: the guest has a volume more
	StepDetach StepName = "detach" // host: the guest has a volume less
	StepExtend StepName = "extend" // host: the guest knows the size of a volume
	StepFreeze StepName = "freeze" // host: the guest's file systems are frozen
	StepThaw   StepName = "thaw"   // host: the snapshots of its volumes are taken, and it writes again
	StepSwap   StepName = "swap"   // host: the guest is on the target of a swap, with all data
	StepUnswap StepName = "unswap" // host: the guest is on the old volume, with all data

	StepAwaitSnapshots StepName = "await-snapshots" // host: the snapshots of the guest's volumes are taken

	StepExport StepName = "export" // source: the disks of the stopped guest are files that another host can fetch
	// destination: the files are fetched, and the guest is defined with the new flavor; or it gets
	// the flavor where it is
	StepImport  StepName = "import"
	StepBoot    StepName = "boot"    // destination: the guest runs, unless it was stopped
	StepDiscard StepName = "discard" // destination: what arrived is gone; or the guest has its old flavor where it is
	StepReturn  StepName = "return"  // source: the guest that stayed behind runs again, unless it was stopped
	StepForget  StepName = "forget"  // source: the guest that stayed behind is gone
	StepFence   StepName = "fence"   // source: the guest is off or missing
	StepVerify  StepName = "verify"  // either host: it has the guest that is to remain

	StepCheckDestination StepName = "check-destination" // destination: it can take the running guest
	StepCheckSource      StepName = "check-source"      // source: it can give it there
	StepPrepare          StepName = "prepare"           // destination: it waits for the guest
	StepMigrate          StepName = "migrate"           // source: the guest runs on the destination and is gone here
	StepHalt             StepName = "halt"              // source: the guest stays here
	StepRollback         StepName = "rollback"          // destination: it no longer waits for the guest
	StepArrive           StepName = "arrive"            // destination: the guest is this host's
)

// Operation is one requested change to an instance: durable, stepwise, resumable. At most one runs
// per instance, except that a delete supersedes what runs. It is also the record behind
// os-instance-actions.
type Operation struct {
	structs.Meta
	ID         structs.OperationID `codec:"id"`
	InstanceID structs.InstanceID  `codec:"i"`
	ProjectID  structs.ProjectID   `codec:"p"`
	UserID     structs.UserID      `codec:"u"`
	RequestID  string              `codec:"r"`
	Kind       OperationKind       `codec:"k"`
	Args       OperationArgs       `codec:"a"`
	// Progress.HostID is the host whose turn it is, and Progress.Generation that of the instance
	// there.
	steps.Progress
	MigrationID structs.MigrationID `codec:"mig,omitempty"`
	VIFEvents   []VIFEvent          `codec:"vif,omitempty"` // oldest first
}

// VIFChange is what happened to a network interface.
type VIFChange string

// Changes of interfaces.
const (
	VIFPlugged   VIFChange = "plugged"   // the host has connected the port to its network
	VIFFailed    VIFChange = "failed"    // the host could not connect it
	VIFUnplugged VIFChange = "unplugged" // no guest on the host has the interface any more
)

// VIFEvent is a change of a network interface during a step of an operation.
type VIFEvent struct {
	PortID    structs.PortID `codec:"p"`
	Change    VIFChange      `codec:"c"`
	HostID    structs.HostID `codec:"h"`
	At        structs.Time   `codec:"t"`
	Error     string         `codec:"e,omitempty"` // reason of VIFFailed
	ErrorKind structs.Kind   `codec:"k,omitempty"`
}

// OperationArgs are what the request said beyond its kind.
type OperationArgs struct {
	// seconds the guest may take to shut down by itself; 0 uses the default
	StopTimeout int64           `codec:"st"`
	PriorVM     VMState         `codec:"pvm"`           // vm_state before the operation, to go back to
	ImageID     structs.ImageID `codec:"img,omitempty"` // that a rescue boots, or a rebuild writes to a volume
	// that the operation makes; queued until it is active, and removed when the operation fails
	NewImageID structs.ImageID `codec:"nimg,omitempty"`
	Pin        *Pin            `codec:"pin,omitempty"` // where an unshelving wants the instance
	BackupType string          `codec:"bt,omitempty"`
	Rotation   int64           `codec:"rot,omitempty"` // how many backups of the type stay; of a backup only
	Secret     string          `codec:"sec,omitempty"` // password for the guest; removed when the operation ends
	// SealedSecret replaces Secret before fsm.FormatTrust. nomadlike.SecretKey encrypts it.
	SealedSecret []byte `codec:"sealed,omitempty"`

	// Reason says why the cluster did this by itself. Such an operation has no user.
	Reason string `codec:"why,omitempty"`

	NewFlavor      *Flavor `codec:"nfl,omitempty"`  // that the instance has when it has moved
	SameHost       bool    `codec:"same,omitempty"` // a resize may stay on its host
	StayOff        bool    `codec:"off,omitempty"`  // an evacuated guest is not started
	BlockMigration bool    `codec:"blk,omitempty"`  // a live migration copies local disks

	PortID     structs.PortID `codec:"port,omitempty"`  // that an operation attaches or detaches
	DeletePort bool           `codec:"dport,omitempty"` // after it was detached, even if it was given to the instance

	// OffloadAfter is for how long a shelved instance keeps its host; 0 offloads it at once, and
	// below 0 is until somebody asks.
	OffloadAfter time.Duration `codec:"ofa,omitempty"`

	// FenceSource makes an evacuation stop the old guest first, because its host still has a lease.
	FenceSource bool `codec:"fsrc,omitempty"`
	// Automatic marks an evacuation that the leader began.
	Automatic bool `codec:"auto,omitempty"`
	// Verify makes the end of a resize look for the guest that remains before it destroys the other.
	Verify bool `codec:"vfy,omitempty"`
	// Boot has the kernel and ramdisk of a rescue image, which its user was allowed to use.
	Boot *BootImages `codec:"boot,omitempty"`
	// VolumeID is the volume that an operation attaches, detaches or extends.
	VolumeID structs.VolumeID `codec:"vol,omitempty"`
	// RootOnVolume makes a shelving omit the image, and a rebuild write ImageID to the root volume.
	RootOnVolume bool `codec:"rvol,omitempty"`
	// Freeze makes a snapshot only freeze and thaw the guest, while the snapshots of its volumes are taken.
	Freeze bool `codec:"frz,omitempty"`
	// Reboot makes a snapshot of an active instance shut the guest down, and start it when its disks are copied.
	// With Freeze, that replaces the freeze.
	Reboot bool `codec:"rbt,omitempty" since:"19"`
	// PriorImage is what the instance gets back if its rebuild fails. The state sets it.
	PriorImage *PriorImage `codec:"pimg,omitempty"`
	// Confirm makes a resize, which must be that of a stopped instance, confirm itself.
	Confirm bool `codec:"cfm,omitempty"`
	// BareMetal gives each step the time that such a host needs to write its disk.
	BareMetal bool `codec:"bm,omitempty"`
	// DataGiB is the size of the image or disks that the operation copies. It extends the deadlines of such steps.
	DataGiB int64 `codec:"gib,omitempty"`
	// Restore is what a restore of a backup writes. A build or evacuation with it leaves the guest off, and a
	// restore follows.
	// StayOff then keeps the guest off after that, too.
	Restore *Restore `codec:"rst,omitempty"`
	// Disks has the driver's names of the disks that an export reads, the root disk first.
	Disks []string `codec:"dsk,omitempty"`
	// KeepDisks makes an evacuation leave the old guest as a kept orphan. The state sets it.
	KeepDisks bool `codec:"keep,omitempty" since:"19"`
	// ThenEvacuate marks the confirmation of a resize that an evacuation follows. The state sets it.
	ThenEvacuate bool `codec:"evac,omitempty" since:"19"`
}

// PriorImage has the fields of an instance that describe its image before a rebuild. It is constant.
type PriorImage struct {
	ID           structs.ImageID   `codec:"id,omitempty"`
	SHA512       string            `codec:"sha,omitempty"`
	Props        map[string]string `codec:"p,omitempty"`
	MinDisk      int64             `codec:"d,omitempty"`
	TrustedCerts []string          `codec:"tc,omitempty"`
	// OnVolume is the image metadata of the root volume, if the rebuild writes to that.
	OnVolume  map[string]string `codec:"v,omitempty"`
	MinMemory int64             `codec:"m,omitempty"`
	// Key is nil unless the rebuild replaces the key pair.
	Key *PriorKey `codec:"k,omitempty"`
}

// PriorKey is the key pair that the disk of an instance has before a rebuild.
type PriorKey struct {
	Name       string   `codec:"n,omitempty"`
	PublicKeys []string `codec:"pk,omitempty"`
}

// BootImages are the images for the direct boot of a kernel; "" for none.
type BootImages struct {
	Kernel  structs.ImageID `codec:"k,omitempty"`
	Ramdisk structs.ImageID `codec:"r,omitempty"`
}

// BootImagesOf returns the images that the properties of an image name.
func BootImagesOf(properties map[string]string) BootImages {
	if kernel := properties["kernel_id"]; kernel != "" && kernel != "nokernel" {
		return BootImages{structs.ImageID(kernel), structs.ImageID(properties["ramdisk_id"])}
	}
	return BootImages{}
}

// BootImages returns those that the operation's guest boots from.
func (o *Operation) BootImages(ins *Instance) BootImages {
	switch {
	case o.Args.Boot != nil:
		return *o.Args.Boot
	case o.Kind == OpRescue && o.Args.ImageID != ins.ImageID:
		return BootImages{}
	}
	return BootImagesOf(ins.ImageProps)
}

// Pin says where an instance wants to be.
type Pin struct {
	Host    string `codec:"h"` // name of the host for this operation; "" is any
	SetZone bool   `codec:"s"` // Zone replaces the instance's own, "" being none
	Zone    string `codec:"z"`
}

// StepRecord is one finished attempt at a step.
type StepRecord = steps.Record

// Copy returns a copy whose slices may be appended to.
func (o *Operation) Copy() *Operation {
	c := *o
	c.Progress = o.Progress.Copy()
	c.VIFEvents = slices.Clip(o.VIFEvents)
	return &c
}

// OperationCreateRequest starts an operation on an existing instance. The state checks lock,
// vm_state and task_state by Nova's table (KindConflict with Nova's words). Admin passes the lock.
type OperationCreateRequest struct {
	Operation Operation        `codec:"o"`
	Admin     bool             `codec:"adm"`
	Rebuild   *InstanceRebuild `codec:"rb,omitempty"` // of a rebuild
	// that the operation makes; it is queued with the operation's beginning
	Image *images.Image `codec:"img,omitempty"`
	// ImageLimits are those of the image's project: KindTooLarge when it may not have another.
	ImageLimits images.ImageLimits  `codec:"il,omitempty"`
	Migration   structs.MigrationID `codec:"mig,omitempty"` // of the record that a move makes
	// Port is the interface that an operation attaches.
	Port *networks.DevicePort `codec:"port,omitempty"`
	// DiskConfig is what a resize makes the instance's disk config; "" leaves it.
	DiskConfig string       `codec:"dc,omitempty"`
	Now        structs.Time `codec:"now"`
	// IfIndex, unless 0, is the instance's ModifyIndex on which the proposer decided. If the
	// instance has changed since, nothing begins and the result is "".
	IfIndex uint64 `codec:"ifx,omitempty"`
	// Slot is that of the instance. If it has changed, the error is one of structs.IsChanged.
	Slot *SlotRef `codec:"slot,omitempty"`
	// ImageKey is a random key for Image, which an instance with an encrypted root disk needs.
	ImageKey []byte `codec:"ik,omitempty"`
}

// OperationExternalAttachRequest begins the attachment of a port of an external Network service.
// The reserved device has the id of the operation.
type OperationExternalAttachRequest struct {
	OperationCreateRequest
	External networks.ExternalPort `codec:"ext"`
}

// InstancePortDeleteRequest deletes a port, and removes its interface from the guest that has it.
type InstancePortDeleteRequest struct {
	networks.PortDeleteRequest
	UserID structs.UserID `codec:"u"`
}

// InstanceRebuild is what a rebuild changes of the instance. It does so when the operation begins,
// as in Nova. A failure takes back only the image and the key pair: see PriorImage.
type InstanceRebuild struct {
	ImageID        structs.ImageID    `codec:"img"`
	ImageSHA512    string             `codec:"sha"`
	ImageProps     map[string]string  `codec:"ip"`
	ImageMinDisk   int64              `codec:"imd"`
	ImageMinMemory int64              `codec:"imm,omitempty"`
	Name           *string            `codec:"n,omitempty"`
	Metadata       *map[string]string `codec:"md,omitempty"`
	SetDescription bool               `codec:"sd,omitempty"`
	Description    *string            `codec:"d,omitempty"`
	SetKey         bool               `codec:"sk,omitempty"`
	KeyName        string             `codec:"k,omitempty"`
	PublicKeys     []string           `codec:"pk,omitempty"`
	SetUserData    bool               `codec:"su,omitempty"`
	UserData       []byte             `codec:"ud,omitempty"`
	SetTrusted     bool               `codec:"st,omitempty"`
	TrustedCerts   []string           `codec:"tc,omitempty"`
	Hostname       *string            `codec:"hn,omitempty"`
	DiskConfig     *string            `codec:"dc,omitempty"`
	AccessIPv4     *string            `codec:"a4,omitempty"`
	AccessIPv6     *string            `codec:"a6,omitempty"`
	// Files are those that the rebuild injects; what was injected before is not kept.
	Files []InjectedFile `codec:"f,omitempty"`
}

// Outcome is how an attempt at a step ended, or what happened to an operation from outside.
type Outcome struct {
	OperationID structs.OperationID `codec:"o"`
	// with Attempt, Undo and Generation it must match the operation, else the outcome is old and
	// skipped
	Step       StepName     `codec:"s"`
	Attempt    int          `codec:"a"`
	Undo       bool         `codec:"u"`
	Generation uint64       `codec:"g"`
	StartedAt  structs.Time `codec:"b"`
	FinishedAt structs.Time `codec:"f"`
	Error      string       `codec:"e"` // "" is success
	ErrorKind  structs.Kind `codec:"k"`
	Retryable  bool         `codec:"r"`  // the same attempt may succeed later or elsewhere
	HostLost   bool         `codec:"hl"` // the host's lease ended; nobody knows
	Power      PowerState   `codec:"p"`  // of the guest after the step
	Data       []byte       `codec:"d,omitempty"`
	// Done, of an undoing step, says that what it was to undo had come to its good end and is left
	// so.
	Done bool `codec:"dn,omitempty"`
	// Ports are those that the step has connected to the host.
	Ports []networks.PortReport `codec:"pt,omitempty"`
	// VIFEvents are those of this attempt.
	VIFEvents []VIFEvent `codec:"vif,omitempty"`
	// Machine is that of the guest that the step has made, or nil. A rebuild that fails has one if it has
	// replaced the disk.
	Machine *Machine `codec:"mach,omitempty"`
}

// Of returns what the engine needs of the outcome.
func (o *Outcome) Of() steps.Outcome {
	return steps.Outcome{Step: o.Step, Attempt: o.Attempt, Undo: o.Undo, Generation: o.Generation,
		StartedAt: o.StartedAt, FinishedAt: o.FinishedAt, Error: o.Error, ErrorKind: o.ErrorKind,
		Retryable: o.Retryable, HostLost: o.HostLost, Data: o.Data, Done: o.Done}
}

// OperationReportRequest carries many outcomes, usually a host's. Those of a host with an old Epoch
// are refused with KindConflict; HostID "" is the leader itself.
type OperationReportRequest struct {
	HostID   structs.HostID `codec:"h"`
	Epoch    uint64         `codec:"e"`
	Outcomes []Outcome      `codec:"out"`
	Now      structs.Time   `codec:"now"`
}

// OperationCancelRequest fails the present step of an operation and undoes the operation. It is
// refused with KindConflict where that is not safe. A repetition has no effect.
type OperationCancelRequest struct {
	ID  structs.OperationID `codec:"o"`
	Now structs.Time        `codec:"now"`
}

// ReapRequest removes finished records that nothing needs any more.
type ReapRequest struct {
	Operations  []structs.OperationID  `codec:"o"`
	Evaluations []structs.EvaluationID `codec:"e"`
	Instances   []structs.InstanceID   `codec:"i"`
	Revocations []string               `codec:"r"`
	Migrations  []structs.MigrationID  `codec:"m,omitempty"`
}

var operationTable = state.NewTable("operations", func(v *Operation) []string { return []string{string(v.ID)} },
	state.NewIndex("instance", func(v *Operation, keys *state.Keys) {
		keys.Add(string(v.InstanceID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("created", func(v *Operation, keys *state.Keys) { keys.Add(state.NewestFirst(v.CreatedAt)) }),
	state.NewIndex("failed", func(v *Operation, keys *state.Keys) {
		if v.Status == OpFailed {
			keys.Add(state.NewestFirst(v.CreatedAt))
		}
	}),
	state.NewIndex("action", func(v *Operation, keys *state.Keys) {
		if v.Kind == OpBuild { // found through the instance, which has the same project
			return
		}
		keys.Add(string(v.ProjectID))
	}),
	state.NewIndex("active", func(v *Operation, keys *state.Keys) {
		if !v.Status.Final() {
			keys.Add()
		}
	}),
	state.NewIndex("host", func(v *Operation, keys *state.Keys) {
		if !v.Status.Final() && v.HostID != "" {
			keys.Add(string(v.HostID))
		}
	})).Packed()

// GetOperation returns an operation by id, or nil.
func GetOperation(r state.Reader, id structs.OperationID) *Operation {
	return operationTable.Get(r, string(id))
}

// Operations iterates over all operations by id, finished ones too while their record stays.
func Operations(r state.Reader) iter.Seq[*Operation] { return operationTable.All(r) }

// NewestOperations iterates over the operations that are not newer than t, newest first, then by id.
func NewestOperations(r state.Reader, t structs.Time) iter.Seq[*Operation] {
	return state.ScanFrom(operationTable, r, "created", state.NewestFirst(t))
}

// FailedOperations is NewestOperations with only those that have failed.
func FailedOperations(r state.Reader, t structs.Time) iter.Seq[*Operation] {
	return state.ScanFrom(operationTable, r, "failed", state.NewestFirst(t))
}

// Actions iterates over all operations but the builds.
func Actions(r state.Reader) iter.Seq[*Operation] { return operationTable.Scan(r, "action") }

// CountProjectOperations returns about how many operations ProjectOperations returns.
func CountProjectOperations(r state.Reader, p structs.ProjectID) int {
	return state.Count(operationTable, r, "action", string(p)) + CountInstances(r, p)
}

// ProjectOperations returns the operations that a project has requested, without an order.
func ProjectOperations(r state.Reader, p structs.ProjectID) []*Operation {
	all := slices.Collect(operationTable.Scan(r, "action", string(p)))
	isBuild := func(o *Operation) bool { return o.Kind == OpBuild && o.ProjectID == p }
	for _, list := range []iter.Seq[*Instance]{Instances(r, p), DeletedInstances(r, p)} {
		for ins := range list {
			all = slices.AppendSeq(all, state.Where(OperationsOfInstance(r, ins.ID), isBuild))
		}
	}
	return all
}

// OperationsOfInstance iterates over an instance's operations, newest first.
func OperationsOfInstance(r state.Reader, id structs.InstanceID) iter.Seq[*Operation] {
	return operationTable.Scan(r, "instance", string(id))
}

// ActiveOperations iterates over all operations that are not final.
func ActiveOperations(r state.Reader) iter.Seq[*Operation] {
	return operationTable.Scan(r, "active")
}

// OperationsOnHost iterates over the operations that are not final and have a host.
func OperationsOnHost(r state.Reader, h structs.HostID) iter.Seq[*Operation] {
	return operationTable.Scan(r, "host", string(h))
}

// PutOperation writes an operation.
func PutOperation(t *state.Txn, v *Operation) { operationTable.Put(t, v) }

// DeleteOperation removes an operation's record; an unknown one is no error.
func DeleteOperation(t *state.Txn, id structs.OperationID) { operationTable.Delete(t, string(id)) }
