// Package driver is the contract between Kilonova and a hypervisor driver.
//
// A driver is a program that calls Serve with its Driver and is started by the agent as a
// subprocess (hashicorp/go-plugin, gRPC). This package imports nothing of Kilonova's, so that a
// third party needs only it.
//
// Rules that every driver keeps, and that the conformance suite checks:
//
//   - Every call is idempotent by (instance id, operation id): the agent repeats a call whose answer it lost.
//   - A missing guest is success for Destroy and ErrNotFound for everything else that names one. Create and what the
//     destination of a migration does before the guest has arrived (CheckMigrateDestination, PrepareMigration,
//     RollbackMigration, ImportDisks) do not look for one.
//   - A repetition of the last completed call (same method, instance and operation id) is success
//     and does nothing again;
//     an empty operation id is never a repetition.
//   - The driver may die at any moment. It takes no guest with it, and Recover finds the guests again.
//   - A guest is found by its instance id alone, so that nothing is lost when the driver or the
//     agent dies between making it and saying so.
//   - A call of a generation lower than the highest that the driver has seen for the instance is ErrConflict and has no
//     effect. That holds for at least a day after Destroy, and after the driver's restart: a call
//     that was sent before an
//     agent died may arrive after it. Package fencing keeps what is needed for this.
package driver

import (
	"context"
	"time"
)

// Driver is what a hypervisor driver implements. Embed Unsupported to answer ErrNotSupported to
// what it lacks; a driver names in Capabilities what it can, and the API refuses the rest before a
// host is asked.
//
// Every method honours ctx: when it ends the method returns promptly with the context's error, and
// the effect is either whole or absent, or the next repetition of the same call completes it.
type Driver interface {
	// Configure hands over the operator's settings and the driver's directory, before any other
	// call but Capabilities. An unknown key or a wrong value is ErrInvalid, and the message names
	// the key and what would be right. Configure is repeated after the agent re-attaches, with the
	// same or changed settings.
	Configure(ctx context.Context, config *Configuration) error
	// Capabilities says what this driver can do. Only Configure may change the answer.
	Capabilities(ctx context.Context) (*Capabilities, error)
	// Fingerprint streams the host's inventory and health: one value at once, then one whenever
	// something changed. The channel closes when ctx ends or the driver stops.
	Fingerprint(ctx context.Context) (<-chan *Fingerprint, error)
	// Events streams what guests do of their own accord (power off, crash, ...), also for guests
	// that were made by an earlier process of this driver. What the agent's own calls cause is no
	// event; a driver whose hypervisor reports both alike may pass them on. Events are hints: after
	// a gap the agent lists and compares.
	Events(ctx context.Context) (<-chan *Event, error)

	Lifecycle
	Power
	Disks
	Network
	Migration
	Console
	Introspection
	HostControl
}

// Configuration is what a driver gets from the agent's configuration.
type Configuration struct {
	// Settings is the config block of the driver's plugin block, as JSON. Empty is an object without
	// keys. The agent never logs the values, because only the driver knows which are secret.
	Settings []byte
	// DataDir is a directory for the driver alone. It exists, is the agent's user's, and is the
	// same for every process of the driver on this host: drivers/NAME below the agent's data_dir.
	// Its mode is 0700; a driver whose hypervisor runs as another user makes it 0711 and keeps its own
	// files closed. "" when no agent started the driver, as in tests.
	DataDir string
	// ImagesDir is where the agent keeps the files of images; "" when not known. It is for messages
	// and checks: Image.Path says where one image is.
	ImagesDir string
}

// Lifecycle makes, removes and finds guests.
type Lifecycle interface {
	// Create makes the guest with its disks and, when spec.PowerOn, starts it. A repetition with
	// the same spec.OperationID finds what is there and completes it. A guest that another
	// operation made is ErrConflict and stays as it is. On error nothing need be cleaned by Create
	// itself: the agent calls Destroy.
	//
	// The driver makes and formats the disks, and the guest sees them in this order: root disk;
	// the disks of spec.Ephemerals, by default ext4, with the labels ephemeral0 and ephemeral1; swap
	// disk, made with mkswap; config drive; volumes in the order of spec.Volumes. A size of 0 is no
	// disk. A root volume takes the place of the root disk; see InstanceSpec.RootVolume.
	//
	// spec.ImageProperties and spec.ExtraSpecs describe the hardware. Hardware that the driver cannot
	// provide is ErrInvalid.
	Create(ctx context.Context, spec *InstanceSpec) (*InstanceStatus, error)
	// Destroy stops the guest at once and removes it, and its disks when req.DestroyDisks. Missing
	// is success.
	Destroy(ctx context.Context, req *DestroyRequest) error
	// List returns every guest that this driver made on this host, running or not.
	List(ctx context.Context) ([]*InstanceStatus, error)
	// Inspect returns one guest, or ErrNotFound.
	Inspect(ctx context.Context, instanceID string) (*InstanceStatus, error)
	// Recover is called once for each instance that the cluster believes on this host, after the
	// driver or the host started again. It re-attaches to a running guest without disturbing it and
	// re-defines a guest whose definition is lost but whose disks are there (powered off).
	// ErrNotFound means that nothing of it is left.
	Recover(ctx context.Context, spec *InstanceSpec) (*InstanceStatus, error)
	// Rebuild replaces the root disk by spec.Image and keeps identity.
	Rebuild(ctx context.Context, spec *InstanceSpec) (*InstanceStatus, error)
	// Resize applies spec's flavor to a stopped guest on the same host. A driver that has
	// ConfirmResize and RevertResize keeps the old disks until one of them is called.
	Resize(ctx context.Context, spec *InstanceSpec) error
	// RevertResize gives a stopped guest the flavor of spec, and the disks that it had before the
	// Resize with the same operation id, if that has changed them. Without this method the agent calls
	// Resize again, and the disks keep their size and content.
	RevertResize(ctx context.Context, spec *InstanceSpec) error
	// ConfirmResize removes what Resize has kept for RevertResize. The guest may run.
	ConfirmResize(ctx context.Context, ref *InstanceRef) error
	// Redefine makes the definition of a guest anew, from spec and the driver's present settings, for
	// its next start. It touches neither the running guest nor its disks, and ends a rescue. The agent
	// calls it before Start and before a hard Reboot. spec.Image is nil. After ErrInvalid or ErrConflict
	// the guest starts as it was.
	Redefine(ctx context.Context, spec *InstanceSpec) error
	// Rescue boots spec.Image with the instance's disks attached; Unrescue goes back.
	Rescue(ctx context.Context, spec *InstanceSpec) error
	Unrescue(ctx context.Context, ref *InstanceRef) error
}

// Power changes whether a guest runs.
type Power interface {
	// Start powers the guest on. A running guest is success.
	Start(ctx context.Context, ref *InstanceRef) error
	// Stop asks the guest to shut down and, when req.Timeout has passed (0: at once), cuts its
	// power. A stopped guest is success.
	Stop(ctx context.Context, req *StopRequest) error
	// Reboot restarts the guest: soft asks it and falls back to hard when req.Timeout has passed,
	// hard cuts and starts.
	Reboot(ctx context.Context, req *RebootRequest) error
	Pause(ctx context.Context, ref *InstanceRef) error
	Unpause(ctx context.Context, ref *InstanceRef) error
	// Suspend saves memory to disk and stops; Resume brings it back.
	Suspend(ctx context.Context, ref *InstanceRef) error
	Resume(ctx context.Context, ref *InstanceRef) error
	// TriggerCrashDump injects an NMI.
	TriggerCrashDump(ctx context.Context, ref *InstanceRef) error
	// SetAdminPassword changes a user's password inside the guest; needs an agent in it.
	SetAdminPassword(ctx context.Context, req *PasswordRequest) error
	// Quiesce freezes the guest's file systems; Unquiesce thaws them.
	Quiesce(ctx context.Context, ref *InstanceRef) error
	Unquiesce(ctx context.Context, ref *InstanceRef) error
}

// Disks attaches volumes and takes snapshots. The agent does not call VolumeSnapshotCreate and
// VolumeSnapshotDelete yet.
type Disks interface {
	// AttachVolume gives a volume to the guest, running or not, and returns where the guest sees
	// it. A volume that is attached already is success and returns the same device.
	AttachVolume(ctx context.Context, req *VolumeRequest) (*AttachedDevice, error)
	// DetachVolume takes it away. It returns when the guest has let go of it, so that the agent may
	// disconnect it. A volume that is not attached is success. Of req.Volume only the ID counts.
	DetachVolume(ctx context.Context, req *VolumeRequest) error
	SwapVolume(ctx context.Context, req *SwapVolumeRequest) error
	// ExtendVolume makes a running guest see the new size of a volume. A stopped guest is success, a
	// volume that is not attached ErrNotFound.
	ExtendVolume(ctx context.Context, req *ExtendVolumeRequest) error
	// Snapshot writes the guest's root disk to req.Path in req.Format, consistent as of one moment.
	// A guest with a root volume is ErrConflict.
	Snapshot(ctx context.Context, req *SnapshotRequest) error
	VolumeSnapshotCreate(ctx context.Context, req *VolumeSnapshotRequest) error
	VolumeSnapshotDelete(ctx context.Context, req *VolumeSnapshotRequest) error
	// VolumeConnector describes this host to a volume service (addresses, initiator names).
	VolumeConnector(ctx context.Context) (*VolumeConnector, error)
	MountShare(ctx context.Context, req *ShareRequest) error
	UnmountShare(ctx context.Context, req *ShareRequest) error
}

// Network attaches network interfaces. See Interface for what the agent prepares.
type Network interface {
	// AttachInterface gives an interface to the guest, running or not, and returns where the guest
	// sees it. An interface that is attached already is success and returns the same device.
	AttachInterface(ctx context.Context, req *InterfaceRequest) (*AttachedDevice, error)
	// DetachInterface takes it away. An interface that is not attached is success.
	DetachInterface(ctx context.Context, req *InterfaceRequest) error
}

// Migration moves guests between hosts.
type Migration interface {
	// CheckMigrateDestination returns data for the source. The sockets of volumes differ between the
	// hosts, so the data must have those of the destination.
	CheckMigrateDestination(ctx context.Context, req *MigrateRequest) (*MigrateCheck, error)
	CheckMigrateSource(ctx context.Context, req *MigrateRequest) (*MigrateCheck, error)
	PrepareMigration(ctx context.Context, req *MigrateRequest) error
	// LiveMigrate moves a running guest and streams progress; the channel's last value has Done
	// set, and the guest is then no longer on the source unless Err is set. A channel that closes
	// without it means that the driver died or ctx ended: the migration may go on, and Inspect on
	// either side tells.
	LiveMigrate(ctx context.Context, req *MigrateRequest) (<-chan *MigrateProgress, error)
	ForceCompleteMigration(ctx context.Context, ref *InstanceRef) error
	AbortMigration(ctx context.Context, ref *InstanceRef) error
	// FinishMigration, on the destination, makes the arrived guest permanent, in the power state
	// that it had. RollbackMigration, on the destination, removes what a failed migration left
	// there; nothing is success. A guest that has arrived whole is kept, and the answer is
	// ErrConflict: it runs here and nowhere else. The source has nothing to roll back that
	// AbortMigration does not. Inspect must not find a guest before it has arrived.
	FinishMigration(ctx context.Context, req *MigrateRequest) error
	RollbackMigration(ctx context.Context, req *MigrateRequest) error
	// ExportDisks writes a stopped guest's disks, whole and without reference to any other file,
	// into req.DiskDir, and leaves the guest as it is. The agent carries the files to the other
	// host under the same names, where ImportDisks makes of them, in req.DiskDir again, a guest
	// after req.Spec, switched off; it may move the files. The disks grow when the spec asks for
	// more.
	ExportDisks(ctx context.Context, req *MigrateRequest) ([]*DiskFile, error)
	ImportDisks(ctx context.Context, req *MigrateRequest) error
}

// Console reads and opens consoles.
type Console interface {
	// ConsoleOutput returns the last req.Lines lines (0 or less: all that is kept) of the guest's
	// serial console.
	ConsoleOutput(ctx context.Context, req *ConsoleOutputRequest) ([]byte, error)
	// ConsoleEndpoint says where on this host a console of the given kind listens.
	ConsoleEndpoint(ctx context.Context, req *ConsoleEndpointRequest) (*ConsoleEndpoint, error)
}

// Introspection measures guests. The counters of VolumeUsage may begin at 0 with each start of a
// guest. The agent does not call HostStats yet.
type Introspection interface {
	Diagnostics(ctx context.Context, ref *InstanceRef) (*Diagnostics, error)
	VolumeUsage(ctx context.Context) ([]*VolumeUsage, error)
	HostStats(ctx context.Context) (*HostStats, error)
	// BackingFiles returns the files outside the guests' own that their disks are overlays on, such
	// as base images: of one instance, or with "" of every disk on the host, also of those whose
	// guest is no longer defined. A missing file is listed too. The agent deletes no image that is
	// listed, and fetches a missing one before Start, Reboot, Resume and Snapshot. Return an error
	// rather than an incomplete list. Without this method the agent keeps only the images of
	// instances that the cluster knows. A driver whose disks are whole does not need it.
	BackingFiles(ctx context.Context, instanceID string) ([]string, error)
}

// HostControl acts on the host itself.
type HostControl interface {
	HostPower(ctx context.Context, action HostPowerAction) error
	HostMaintenance(ctx context.Context, on bool) error
	// SetLease tells the driver how long the host's lease lasts, and which guests it has to stop
	// when the lease ends without a newer call, also when the agent is dead by then. It returns at
	// once; a call replaces the one before. The agent repeats it while it holds the lease, after
	// Configure, and before it starts a guest that has to be stopped. Serve does all of it for
	// a driver that lacks the method. Implement it only to hold the deadline elsewhere, for example in
	// a watchdog of the hypervisor or in a LeaseTimer of the driver's own.
	SetLease(ctx context.Context, req *LeaseRequest) error
}

// PowerState is what the hypervisor says of a guest. The numbers are Nova's
// (OS-EXT-STS:power_state).
type PowerState int

const (
	PowerNoState   PowerState = 0
	PowerRunning   PowerState = 1
	PowerPaused    PowerState = 3
	PowerShutdown  PowerState = 4
	PowerCrashed   PowerState = 6
	PowerSuspended PowerState = 7
)

// InstanceRef names a guest in a call. Generation is the fencing number of the instance's placement
// on this host: it rises each time the instance is placed, and the agent sends no call older than
// its newest one.
type InstanceRef struct {
	InstanceID  string
	OperationID string
	Generation  uint64
}

// InstanceSpec is everything a driver needs to make a guest. It is complete: the driver asks nobody
// for more.
type InstanceSpec struct {
	InstanceRef
	Name string // the user's name for it: for display only
	// HypervisorName is what the API shows as the guest's name in the hypervisor, such as
	// instance-0000002a. It is unique only within one cluster: a driver that uses it must still find
	// its guests by their instance ids, and may choose another name.
	HypervisorName string
	// Hostname is what the guest is to call itself. cloud-init reads it from the config drive or
	// the metadata service, which the agent makes. For images without cloud-init a driver also
	// passes "kilonova.hostname=NAME" as an OEM string of the guest's SMBIOS (type 11), where its
	// hypervisor can.
	Hostname  string
	ProjectID string
	UserID    string
	Labels    InstanceLabels

	VCPUs        int
	MemoryMiB    int64
	RootGiB      int64 // 0: as large as the image
	EphemeralGiB int64
	SwapMiB      int64
	ExtraSpecs   map[string]string // of the flavor, e.g. hw:cpu_policy
	// EphemeralDisks divides EphemeralGiB into at most two disks.
	EphemeralDisks []EphemeralDisk
	// Key is a random passphrase for the instance's local disks, if its flavor or image asks for their
	// encryption, and for the state of its TPM. It is nil for an instance without one, and otherwise the
	// same in every call. Keep it in memory only, because Recover brings it again, and never log it.
	Key []byte
	// HostID is the cluster's id of the host that gets the call. It is "" outside of an operation.
	HostID string
	// LostHostID is the HostID of the lost host whose guest Create replaces, or "". A driver that reaches
	// the disks of that guest goes on with their content, and keeps that guest from changing it.
	LostHostID string

	// Image is for calls that make a disk of it, and for Recover unless it was deleted or the call only
	// brings secrets; otherwise nil.
	// See also Capabilities.MigrationNeedsImage.
	Image *Image
	// ImageProperties are those that the instance's image had when the root disk was made. In Rescue
	// they differ from those of Image.
	ImageProperties map[string]string
	// Kernel and Ramdisk are the images that the properties kernel_id and ramdisk_id name, or nil. They
	// come with Create, Rebuild, Rescue and PrepareMigration. The driver copies them, because the
	// agent keeps them for the call only.
	Kernel, Ramdisk *Image
	// MachineType is the InstanceStatus.MachineType of the instance's first guest; "" for a new one. A
	// driver keeps it if its hypervisor can.
	MachineType string

	PowerOn    bool
	KeyName    string
	PublicKeys []string
	UserData   []byte
	Metadata   map[string]string
	// Files are to be in the guest's file system when it first starts. They come with a Create or
	// Rebuild that makes a disk of an image, and with no other call. They are the user's secrets:
	// log no contents. A driver that has no way into the disk leaves them out.
	Files []File
	// InterfacesFile is the content of Debian's /etc/network/interfaces for a guest on a subnet without DHCP.
	// It comes with the same calls as Files, if the driver has Capabilities.WantsInterfacesFile.
	InterfacesFile []byte
	// AdminPassword is for the administrator of a system that Create, Rebuild or Rescue makes of an
	// image; "" for none. Never log it. It is on the config drive already. A driver may also set it,
	// and PublicKeys, through an agent in the guest, but Create must not wait for that agent.
	AdminPassword string

	Placement  *Placement // nil: anywhere on the host
	Interfaces []Interface
	// Volumes are all that the instance has now, as the host of the call reaches them. They replace
	// those of a definition. In a live migration, each side gets its own.
	Volumes         []Volume
	ConfigDrivePath string // an ISO 9660 or vfat image that the agent made; "" for none
}

// Properties returns the properties of the instance's image.
func (s *InstanceSpec) Properties() map[string]string { return s.ImageProperties }

// File is a file that is put into a guest.
type File struct {
	Path     string // as the user gave it; it may be anything
	Contents []byte
}

// Image is a root image that the agent fetched, verified and put on the host's disk, in a format
// that the driver named: the first of Capabilities.ImageFormats that the agent can make. The format
// "none" says that the driver needs no file.
//
// Only the agent's user can read the file at first. A driver whose hypervisor runs as another user
// lets that user's group read it (mode 0640). It must stay unwritable, because guests share it.
type Image struct {
	ID          string
	Path        string            // read-only for the driver; stays as long as an instance uses it
	Format      string            // one of Capabilities.ImageFormats
	DiskFormat  string            // in the image service; "iso" is a CD to boot from
	SHA512      string            // hex, of the file as the image service holds it
	VirtualSize int64             // bytes
	Properties  map[string]string // hw_disk_bus, hw_vif_model, ...
	// Key is the passphrase of a file that Snapshot has encrypted, and nil for any other. It comes only with
	// Create, Rebuild and Rescue, so no disk may depend on the file afterwards. Never store or log it.
	Key []byte
}

// TraitEncryptedImages marks a host that honours SnapshotRequest.Key and Image.Key, and writes the data of such
// an image nowhere in the clear. Other hosts get neither key.
const TraitEncryptedImages = "CUSTOM_ENCRYPTED_IMAGES"

// InstanceStatus is a guest as the hypervisor has it.
type InstanceStatus struct {
	InstanceID     string
	Power          PowerState
	Generation     uint64
	OperationID    string    // of the Create, Rebuild, Resize or ImportDisks that shaped it
	StartedAt      time.Time // zero when not running or not known
	Reason         string    // why it is in this state, when the hypervisor says
	VCPUs          int
	MemoryMiB      int64
	HypervisorName string // "" counts as that of the spec
	MachineType    string // exact version of the virtual hardware, such as pc-q35-7.2; "" if there is none
	// Damage says why the guest cannot start again, for example that a disk is missing; "" if the
	// driver knows no reason. The agent then destroys no other guest of the instance.
	Damage string
	// Inherited says that the guest has the data of all local disks of the guest on InstanceSpec.LostHostID. Only
	// Create sets it. Without it, the cluster keeps the old guest, and tells the owner that the disks were lost.
	Inherited bool
	// Devices are the volumes and interfaces of the guest as it sees them. Create, Rebuild, Recover
	// and Inspect return them; List may leave them out.
	Devices []AttachedDevice
}

// DestroyRequest removes a guest.
type DestroyRequest struct {
	InstanceRef
	DestroyDisks bool
}

// StopRequest powers a guest off.
type StopRequest struct {
	InstanceRef
	Timeout time.Duration // how long the guest may take to shut down by itself; 0 cuts the power at once
}

// RebootType is soft or hard.
type RebootType string

const (
	RebootSoft RebootType = "SOFT"
	RebootHard RebootType = "HARD"
)

// RebootRequest restarts a guest.
type RebootRequest struct {
	InstanceRef
	Type    RebootType
	Timeout time.Duration // soft: until it falls back to hard
}

// ConsoleOutputRequest asks for the end of the serial console.
type ConsoleOutputRequest struct {
	InstanceID string
	Lines      int
}

// Capabilities is what a driver can do, and becomes traits of the host (COMPUTE_*).
type Capabilities struct {
	Name         string   // the driver's name: libvirt, fake, ...
	Version      string   // of the driver
	ImageFormats []string // in order of preference: qcow2, raw, ...
	Methods      []string // names of the Driver methods that it implements beyond the embedded Unsupported
	Traits       []string // COMPUTE_* traits beyond those of AllTraits
	// InterfaceKinds and VolumeKinds are what it can attach, in Create and later. The agent sends
	// no other kind.
	InterfaceKinds []InterfaceKind
	VolumeKinds    []VolumeKind
	// MigrationNeedsImage asks for Spec.Image in PrepareMigration, because the hypervisor does not copy the
	// base of a root disk. The image is nil all the same if it was deleted, or has other data than the
	// disk was made of.
	MigrationNeedsImage bool
	// WantsInterfacesFile asks for InstanceSpec.InterfacesFile.
	WantsInterfacesFile bool
}

// Fingerprint is the host as the driver sees it at one moment.
type Fingerprint struct {
	Healthy            bool
	HealthDescription  string // why not healthy, and what would cure it; or a remark
	HypervisorType     string // QEMU, KVM, fake, ...
	HypervisorVersion  int64  // major*1e6 + minor*1e3 + micro, as Nova counts
	HypervisorHostname string
	Inventory          Inventory
	Traits             []string // CUSTOM_* and standard trait names, sorted
	Architectures      []string // Nova's names: x86_64, aarch64, ...
	CPU                CPUInfo
	Attributes         map[string]string // anything else worth showing
	// Checks are the driver's tests of the host, passed and failed, each name once.
	Checks []HostCheck
	// Switches has all that SwitchPortInterface.Switch may be, in any letter case; empty if that is not known.
	Switches []string
}

// EventType says what a guest did.
type EventType string

const (
	EventStarted   EventType = "started"
	EventStopped   EventType = "stopped"
	EventPaused    EventType = "paused"
	EventResumed   EventType = "resumed"
	EventSuspended EventType = "suspended"
	EventCrashed   EventType = "crashed"
	EventRemoved   EventType = "removed"
)

// Event is something that a guest did.
type Event struct {
	InstanceID string
	Type       EventType
	Time       time.Time
	Detail     string
}
