package instances

import (
	"cmp"
	"fmt"
	"iter"
	"maps"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// VMState is Nova's vm_state: the settled state of an instance.
type VMState string

// Nova's vm_states.
const (
	VMBuilding         VMState = "building"
	VMActive           VMState = "active"
	VMPaused           VMState = "paused"
	VMSuspended        VMState = "suspended"
	VMStopped          VMState = "stopped"
	VMRescued          VMState = "rescued"
	VMResized          VMState = "resized"
	VMSoftDeleted      VMState = "soft-delete"
	VMDeleted          VMState = "deleted"
	VMError            VMState = "error"
	VMShelved          VMState = "shelved"
	VMShelvedOffloaded VMState = "shelved_offloaded"
)

// TaskState is Nova's task_state: what is being done to an instance; "" is null.
type TaskState string

// The task states of the operations that exist.
const (
	TaskNone                 TaskState = ""
	TaskScheduling           TaskState = "scheduling"
	TaskNetworking           TaskState = "networking"
	TaskBlockDevices         TaskState = "block_device_mapping"
	TaskSpawning             TaskState = "spawning"
	TaskDeleting             TaskState = "deleting"
	TaskPoweringOn           TaskState = "powering-on"
	TaskPoweringOff          TaskState = "powering-off"
	TaskRebooting            TaskState = "rebooting"
	TaskRebootPending        TaskState = "reboot_pending"
	TaskRebootStarted        TaskState = "reboot_started"
	TaskRebootingHard        TaskState = "rebooting_hard"
	TaskRebootPendingHard    TaskState = "reboot_pending_hard"
	TaskRebootStartedHard    TaskState = "reboot_started_hard"
	TaskPausing              TaskState = "pausing"
	TaskUnpausing            TaskState = "unpausing"
	TaskSuspending           TaskState = "suspending"
	TaskResuming             TaskState = "resuming"
	TaskRescuing             TaskState = "rescuing"
	TaskUnrescuing           TaskState = "unrescuing"
	TaskRebuilding           TaskState = "rebuilding"
	TaskRebuildSpawning      TaskState = "rebuild_spawning"
	TaskUpdatingPassword     TaskState = "updating_password"
	TaskSoftDeleting         TaskState = "soft-deleting"
	TaskRestoring            TaskState = "restoring"
	TaskShelving             TaskState = "shelving"
	TaskShelvingUploading    TaskState = "shelving_image_uploading"
	TaskShelvingOffload      TaskState = "shelving_offloading"
	TaskUnshelving           TaskState = "unshelving"
	TaskImageSnapshotPending TaskState = "image_snapshot_pending"
	TaskImageBackup          TaskState = "image_backup"
	TaskImageUploading       TaskState = "image_uploading"
	TaskResizePrep           TaskState = "resize_prep"
	TaskResizeMigrating      TaskState = "resize_migrating"
	TaskResizeMigrated       TaskState = "resize_migrated"
	TaskResizeFinish         TaskState = "resize_finish"
	TaskResizeReverting      TaskState = "resize_reverting"
	TaskMigrating            TaskState = "migrating"
)

// PowerState is Nova's power_state, an integer.
type PowerState int

// Nova's power states; 2 and 5 are unused.
const (
	PowerNoState   PowerState = 0
	PowerRunning   PowerState = 1
	PowerPaused    PowerState = 3
	PowerShutdown  PowerState = 4
	PowerCrashed   PowerState = 6
	PowerSuspended PowerState = 7
)

// Fault says why an instance is in error: what failed, where, and what to do.
type Fault struct {
	Code    int          `codec:"c"`           // 500, or the HTTP code that fits
	Message string       `codec:"m"`           // for administrators: it names hosts
	Public  string       `codec:"u,omitempty"` // what the instance's user reads instead; "" is Message
	Details string       `codec:"d"`           // for administrators
	At      structs.Time `codec:"t"`
}

// For returns the message that an administrator, or a user, is shown.
func (f *Fault) For(admin bool) string {
	if admin || f.Public == "" {
		return f.Message
	}
	return f.Public
}

// Instance is a virtual machine. The compute API calls it a server.
type Instance struct {
	structs.Meta
	ID structs.InstanceID `codec:"id"`
	// a small number, assigned by the state; see NumberedName
	Num           int64             `codec:"num"`
	ProjectID     structs.ProjectID `codec:"p"`
	UserID        structs.UserID    `codec:"u"`
	Name          string            `codec:"name"`
	Hostname      string            `codec:"hn"`
	Description   *string           `codec:"desc"` // nil: none was given
	ReservationID string            `codec:"res"`
	LaunchIndex   int               `codec:"li"`

	VM       VMState    `codec:"vm"`
	Task     TaskState  `codec:"task"`
	Power    PowerState `codec:"pow"`
	Fault    *Fault     `codec:"fault"`
	Progress int        `codec:"prog"`

	Flavor  Flavor          `codec:"fl"` // copy taken at build
	ImageID structs.ImageID `codec:"img"`
	// of the image's bytes: the host's cache keeps them while the instance lives, the image itself
	// may be deleted
	ImageSHA512    string                `codec:"imgs"`
	ImageProps     map[string]string     `codec:"imgp" shared:"true"` // copy taken at build
	ImageMinDisk   int64                 `codec:"imgd"`
	KeyName        string                `codec:"key"`
	PublicKeys     []string              `codec:"pubk"`
	UserData       []byte                `codec:"ud"`
	Metadata       map[string]string     `codec:"md"`
	Tags           []string              `codec:"tags"` // sorted
	ConfigDrive    bool                  `codec:"cd"`
	AccessIPv4     string                `codec:"ip4"`
	AccessIPv6     string                `codec:"ip6"`
	DiskConfig     string                `codec:"dc"`    // AUTO or MANUAL
	SchedulerHints []byte                `codec:"hints"` // JSON as sent
	TrustedCerts   []string              `codec:"tc"`
	Zone           string                `codec:"zone"`           // availability zone that it is in
	PinnedZone     string                `codec:"pinz"`           // that was asked for; "" is none
	ServerGroupID  structs.ServerGroupID `codec:"sgrp,omitempty"` // that it was created into; the group may be gone
	RequestedHost  string                `codec:"reqh"`           // host name that was asked for; "" is none
	Locked         bool                  `codec:"lock"`
	LockedBy       string                `codec:"lockby"`
	LockedReason   *string               `codec:"lockwhy"`

	HostID      structs.HostID      `codec:"h"` // "" until placed
	Host        string              `codec:"hname"`
	Generation  uint64              `codec:"gen"` // fencing number: one more at each placement
	OperationID structs.OperationID `codec:"op"`  // the one that runs; "" when idle

	CreatedAt    structs.Time `codec:"created"`
	UpdatedAt    structs.Time `codec:"updated"`
	LaunchedAt   structs.Time `codec:"launched"`
	TerminatedAt structs.Time `codec:"term"`
	DeletedAt    structs.Time `codec:"deleted"`
	// ShelvedImageID is the image that holds a shelved instance's disk; it goes with the unshelving
	// or the instance.
	ShelvedImageID structs.ImageID `codec:"shi,omitempty"`
	// ShelvedAt is since when it is shelved with its room on the host kept; 0 is not, or that it
	// was to be offloaded at once.
	ShelvedAt structs.Time `codec:"sha,omitempty"`
	// MigrationID is the open migration; "" is none.
	MigrationID structs.MigrationID `codec:"mig,omitempty"`
	// Password is what the guest reported of its administrator's password, encrypted with the
	// keypair; "" is nothing.
	Password string `codec:"pw,omitempty"`
	// Files are injected by the build, or by the latest rebuild.
	Files []InjectedFile `codec:"files,omitempty"`
	// Cleanup: the instance is deleted but its host was down, so its guest may still be there. The
	// host's client destroys it when it is back.
	Cleanup bool `codec:"clean"`
	// AlsoOn is a second host of which Cleanup speaks.
	AlsoOn structs.HostID `codec:"also,omitempty"`
	// StopOnPartition selects PartitionStop. Only commands.PartitionSet changes it.
	StopOnPartition bool `codec:"pstop,omitempty"`
	// BackupGeneration is the generation that the instance had in a restored backup, or nil if it
	// has not been placed since. The value is constant.
	BackupGeneration *uint64 `codec:"bgen,omitempty"`
	// Machine is constant; nil if the driver has reported nothing of it.
	Machine *Machine `codec:"mach,omitempty"`
	// PowerReason is why the guest left its last state by itself, in the driver's words, or "".
	PowerReason string `codec:"powwhy,omitempty"`
	// Scratch is constant; nil if the instance has the ephemeral and swap disks of its flavor.
	Scratch *ScratchDisks `codec:"scratch,omitempty"`
	// MetadataOptions is constant; nil for the default.
	MetadataOptions *MetadataOptions `codec:"imds,omitempty"`
	// Lifecycle is zero unless the EC2 API has set it.
	Lifecycle Lifecycle `codec:"life,omitempty"`
	// RescuedAt is 0 unless the instance is in rescue; see RescuedSince.
	RescuedAt structs.Time `codec:"resc,omitempty"`
	// Remodelled is set from an operator's change of ImageProps until the instance is active. Meanwhile
	// the guest must not start with its old definition.
	Remodelled bool `codec:"remod,omitempty"`
	// ImageMinMemory is the min_ram of the image in MiB, copied at the build; 0 if it has none or is not known.
	ImageMinMemory int64 `codec:"imgm,omitempty"`
	// Incomplete is set from before the first write of a restore or import until its success. Meanwhile the
	// guest must not start.
	Incomplete *Restore `codec:"inc,omitempty"`
}

// RescuedSince returns when a rescued instance has entered the rescue. For a rescue from before
// fsm.FormatRemaining, it is the instance's last change.
func (i *Instance) RescuedSince() structs.Time { return cmp.Or(i.RescuedAt, i.UpdatedAt) }

// enterState updates the fields that follow from a new VMState.
func (i *Instance) enterState(r state.Reader) {
	i.RescuedAt, i.Remodelled = 0, i.Remodelled && i.VM != VMActive
	if i.VM == VMRescued && settings.Reached(r, fsm.FormatRemaining) {
		i.RescuedAt = i.UpdatedAt
	}
}

// Machine is what a driver has chosen for a guest.
type Machine struct {
	Name string `codec:"n,omitempty"` // in the hypervisor; "" is Instance.NumberedName
	Type string `codec:"t,omitempty"` // version of the virtual hardware, which later guests keep
	// ConfigDrive is set if the host gives every guest a config drive.
	ConfigDrive bool `codec:"cd,omitempty"`
}

// HasConfigDrive reports whether the instance has asked for a config drive, or has got one from its host.
func (i *Instance) HasConfigDrive() bool {
	return i.ConfigDrive || (i.Machine != nil && i.Machine.ConfigDrive)
}

// NumberedName returns the name that drivers are asked to give the guest, as Nova's default
// instance_name_template.
func (i *Instance) NumberedName() string { return fmt.Sprintf("instance-%08x", i.Num) }

// HypervisorName returns the name of the guest in its hypervisor.
func (i *Instance) HypervisorName() string {
	if i.Machine != nil && i.Machine.Name != "" {
		return i.Machine.Name
	}
	return i.NumberedName()
}

// HasMachine reports whether a driver's report tells nothing new. A host cannot be trusted, so a report
// with values that are no short names counts as none. m may be nil.
func (i *Instance) HasMachine(m *Machine) bool {
	return m == nil || !machineName.MatchString(m.Name) || !machineName.MatchString(m.Type) ||
		i.Machine != nil && *i.Machine == *m
}

// SetMachine records what a driver has reported, which may be nil.
func (i *Instance) SetMachine(m *Machine) {
	if !i.HasMachine(m) {
		i.Machine = m
	}
}

var machineName = lazyregexp.New(`^[\w.-]{0,128}$`)

// InjectedFile is a file that its user wants in the guest: of Nova's personality, which is a
// secret.
type InjectedFile struct {
	Path     string `codec:"p"`
	Contents []byte `codec:"c"`
}

// Deleted reports whether the instance is gone for its user; the record stays for a while for lists
// of deleted ones.
func (i *Instance) Deleted() bool { return i.VM == VMDeleted }

// Counts reports whether the instance takes of its project's quota: one that was deleted and may
// yet be restored does not.
func (i *Instance) Counts() bool { return i.VM != VMDeleted && i.VM != VMSoftDeleted }

// Copy returns a copy that may be changed: what is shared with the original (flavor's specs, image
// properties, keys, hints, files) is only ever replaced as a whole, and metadata and tags are
// cloned.
func (i *Instance) Copy() *Instance {
	c := *i
	c.Metadata = maps.Clone(i.Metadata)
	c.Tags = append([]string(nil), i.Tags...)
	return &c
}

// InstanceCreateRequest makes instances with their build operations and evaluations, and takes
// their quota: all or, between MinCount and len(Instances), as many as fit; fewer than MinCount is
// KindQuota and changes nothing. The answer is the ids made ([]InstanceID), a prefix of Instances.
type InstanceCreateRequest struct {
	Instances   []Instance   `codec:"i"`
	Operations  []Operation  `codec:"o"`
	Evaluations []Evaluation `codec:"e"`
	MinCount    int          `codec:"min"`
	Now         structs.Time `codec:"now"`
	// Disks has the volumes of each instance, or is empty. Their quota does not reduce the number of
	// instances: if it is too small, none is created.
	Disks [][]volumes.DiskSpec `codec:"disks,omitempty"`
	// Slot gets the only instance. If it has changed, the error is one of structs.IsChanged.
	Slot *SlotRef `codec:"slot,omitempty"`
	// Keys has a random key for each instance, or is empty; see Instance.NeedsKey.
	Keys [][]byte `codec:"keys,omitempty"`
	// Order is that of another region, which gets its receipt. If it has one, the error is KindConflict.
	Order string `codec:"order,omitempty"`
	// NoRoom, if set, is the error with which the builds fail at once.
	NoRoom string `codec:"noroom,omitempty"`
}

// SlotRef names a slot of a job in the project of a request.
type SlotRef struct {
	Job     string `codec:"j"`
	Run     uint64 `codec:"r,omitempty"`
	Group   string `codec:"g"`
	Index   int    `codec:"i"`
	IfIndex uint64 `codec:"ifx"`         // the slot's Revision on which the proposer decided
	Version uint64 `codec:"v,omitempty"` // of the job, which the slot gets
	// ForResize marks the deletion of an instance that cannot be resized. No user has asked to erase its disks.
	ForResize bool `codec:"rs,omitempty" since:"19,drop"`
}

// InstanceConnectedCreateRequest creates instances as InstanceCreateRequest does, and connects them
// to networks. Ports has the interfaces of each instance. If the quota of ports is too small for
// all instances, fewer are created, but at least MinCount.
type InstanceConnectedCreateRequest struct {
	InstanceCreateRequest
	Ports [][]networks.DevicePort `codec:"ports"`
}

// InstanceExternalCreateRequest creates instances as InstanceCreateRequest does, with ports of an
// external Network service. Ports has those of each instance, whose devices must be reserved.
type InstanceExternalCreateRequest struct {
	InstanceCreateRequest
	Ports [][]networks.ExternalPort `codec:"ports"`
}

// InstanceSyncRequest reports power changes of guests. An element is skipped when the
// instance is not on that host at that generation, or an operation runs on it.
type InstanceSyncRequest struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
	Syncs  []InstanceSync `codec:"s"`
	Now    structs.Time   `codec:"now"`
}

// InstanceSync is one guest's observed state.
type InstanceSync struct {
	InstanceID structs.InstanceID `codec:"i"`
	Generation uint64             `codec:"g"`
	Power      PowerState         `codec:"p"`
	Missing    bool               `codec:"m"` // the hypervisor does not have it any more
	Reason     string             `codec:"r"`
	CleanedUp  bool               `codec:"c"` // a deleted instance's leftover was destroyed
	// LeaseEnded says that the guest is off because the host's lease had ended, or the host has
	// rebooted. The cluster starts it again.
	LeaseEnded bool     `codec:"le,omitempty"`
	Machine    *Machine `codec:"mach,omitempty"`
	// Cut says that the guest is off, and that the host knows of a cause outside of the guest.
	Cut bool `codec:"cut,omitempty"`
	// Kept says that a kept orphan is off and disconnected. The fields about its power are not set.
	Kept bool `codec:"kept,omitempty" since:"19"`
}

// InstanceUpdateRequest changes what the user may change of an instance (PUT /servers/{id}).
type InstanceUpdateRequest struct {
	ID             structs.InstanceID `codec:"id"`
	Name           *string            `codec:"name"`
	SetDescription bool               `codec:"sd"`
	NewDescription *string            `codec:"nd"`
	Hostname       *string            `codec:"hn"`
	AccessIPv4     *string            `codec:"ip4"`
	AccessIPv6     *string            `codec:"ip6"`
	DiskConfig     *string            `codec:"dc"`
	Now            structs.Time       `codec:"now"`
}

var instanceTable = state.NewTable("instances", func(v *Instance) []string { return []string{string(v.ID)} },
	state.NewIndex("live", func(v *Instance, keys *state.Keys) {
		if !v.Deleted() {
			keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
		}
	}),
	state.NewIndex("dead", func(v *Instance, keys *state.Keys) {
		if v.Deleted() {
			keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
		}
	}),
	state.NewIndex("created", func(v *Instance, keys *state.Keys) {
		if !v.Deleted() {
			keys.Add(state.NewestFirst(v.CreatedAt))
		}
	}),
	state.NewIndex("num", func(v *Instance, keys *state.Keys) { keys.Add(state.Ascending(v.Num)) }),
	state.NewIndex("state", addStateKeys),
	state.NewIndex("host", func(v *Instance, keys *state.Keys) {
		if v.HostID == "" || v.Deleted() && !v.Cleanup {
			return
		}
		keys.Add(string(v.HostID))
	}),
	state.NewIndex("hostless", func(v *Instance, keys *state.Keys) {
		if v.HostID == "" && !v.Deleted() {
			keys.Add()
		}
	}),
	state.NewIndex("group", func(v *Instance, keys *state.Keys) {
		if v.ServerGroupID != "" && !v.Deleted() {
			keys.Add(string(v.ServerGroupID), state.Ascending(v.Num))
		}
	})).Packed()

// GetInstance returns an instance by id, deleted ones too while their record stays, or nil.
func GetInstance(r state.Reader, id structs.InstanceID) *Instance {
	return instanceTable.Get(r, string(id))
}

// InstanceByNum is GetInstance by the small number.
func InstanceByNum(r state.Reader, num int64) *Instance {
	return instanceTable.First(r, "num", state.Ascending(num))
}

// Instances iterates over a project's instances that are not deleted, newest first (created, then
// id descending is Nova's order; ids of one nanosecond come ascending).
func Instances(r state.Reader, p structs.ProjectID) iter.Seq[*Instance] {
	return instanceTable.Scan(r, "live", string(p))
}

// InstancesFrom is Instances without those that are newer than t: it finds its beginning in the
// index, however many those are.
func InstancesFrom(r state.Reader, p structs.ProjectID, t structs.Time) iter.Seq[*Instance] {
	return instancesFrom(r, "live", p, t)
}

// DeletedInstances iterates over a project's deleted instances, newest first.
func DeletedInstances(r state.Reader, p structs.ProjectID) iter.Seq[*Instance] {
	return instanceTable.Scan(r, "dead", string(p))
}

// DeletedInstancesFrom is DeletedInstances without those that are newer than t.
func DeletedInstancesFrom(r state.Reader, p structs.ProjectID, t structs.Time) iter.Seq[*Instance] {
	return instancesFrom(r, "dead", p, t)
}

func instancesFrom(r state.Reader, index string, p structs.ProjectID, t structs.Time) iter.Seq[*Instance] {
	return func(yield func(*Instance) bool) {
		for v := range state.ScanFrom(instanceTable, r, index, string(p), state.NewestFirst(t)) {
			if v.ProjectID != p || !yield(v) { // the next project's instances follow in the index
				return
			}
		}
	}
}

// AllInstances iterates over all projects' instances that are not deleted, by project, newest first
// in each.
func AllInstances(r state.Reader) iter.Seq[*Instance] { return instanceTable.Scan(r, "live") }

// AllDeletedInstances iterates over all projects' deleted instances.
func AllDeletedInstances(r state.Reader) iter.Seq[*Instance] {
	return instanceTable.Scan(r, "dead")
}

// InstancesOnHost iterates over what should be on a host: instances placed there, and deleted ones
// whose guest is still to be cleaned up there.
func InstancesOnHost(r state.Reader, h structs.HostID) iter.Seq[*Instance] {
	return instanceTable.Scan(r, "host", string(h))
}

// ChangedInstances is ChangedHosts for instances.
func ChangedInstances(r state.Reader, f *state.Follower[Instance]) iter.Seq2[*Instance, *Instance] {
	return state.Changes(instanceTable, r, f)
}

var stateHooks []func(*state.Txn, *Instance)

// OnStateChange has hook called with an instance that gets another VMState, before it is written. It must be
// called during the initialization of a package.
func OnStateChange(hook func(*state.Txn, *Instance)) { stateHooks = append(stateHooks, hook) }

// PutInstance writes an instance. A new one gets its small number. Its ports and volumes follow
// it to its host, or are released when it is deleted. An instance that is deleted or leaves its
// host loses the tokens of its consoles.
func PutInstance(t *state.Txn, v *Instance) {
	if v.Num == 0 {
		v.Num = t.NextNum("instances")
	}
	closeConsoles(t, v)
	if old := GetInstance(t, v.ID); old != nil && !old.Deleted() {
		if v.VM != old.VM {
			v.enterState(t)
			for _, hook := range stateHooks {
				hook(t, v)
			}
		}
		switch {
		case v.Deleted():
			networks.ReleaseDevice(t, v.ID, v.UpdatedAt)
			volumes.ReleaseInstance(t, v.ID, false, v.UpdatedAt)
			dropKey(t, v.ID)
		case v.HostID != old.HostID:
			v.BindDevices(t, v.UpdatedAt)
		}
		if v.Hostname != old.Hostname {
			networks.RenameDevice(t, v.ID, v.Hostname, v.UpdatedAt)
		}
	}
	instanceTable.Put(t, v)
}

// BindDevices binds the ports and volumes of the instance to its host, and to no other.
func (i *Instance) BindDevices(t *state.Txn, now structs.Time) {
	networks.BindDevice(t, i.ID, i.HostID, now)
	volumes.BindInstance(t, i.ID, i.HostID, now)
}

// PrepareDevices binds the ports and volumes of the instance to a host that it will move to, too.
func (i *Instance) PrepareDevices(t *state.Txn, host structs.HostID, now structs.Time) {
	networks.PrepareDevice(t, i.ID, host, now)
	volumes.PrepareInstance(t, i.ID, i.HostID, host, now)
}

// DeleteInstance removes an instance's record; an unknown one is no error.
func DeleteInstance(t *state.Txn, id structs.InstanceID) { instanceTable.Delete(t, string(id)) }
