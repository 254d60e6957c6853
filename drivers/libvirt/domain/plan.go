package domain

import (
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Arch is the architecture of the host, and of every guest whose image names no other.
const Arch = "x86_64"

// x86Names are the names that images have for it.
var x86Names = []string{Arch, "amd64", "x86-64", "x64", "i386", "i486", "i586", "i686"}

// Names of the files in Plan.Dir that a domain refers to.
const (
	ConsoleLog   = "console.log"
	VNCSocket    = "vnc.sock"
	SerialSocket = "serial.sock"
	SPICESocket  = "spice.sock"
	NVRAM        = "nvram"
	// SecureNVRAM has the variables while secure boot is on. NVRAM has no keys, so with it a guest that
	// gets secure boot by a resize would boot anything.
	SecureNVRAM = "nvram.secure"
)

// Plan is all that a domain is made of.
type Plan struct {
	Settings *Settings
	Host     *Host
	Spec     *driver.InstanceSpec
	Name     string // of the domain
	Metadata string // XML for the element metadata
	Dir      string // of the instance's files
	// SocketDir is a path of Dir that is short enough for sockets.
	SocketDir string
	// Disks are in the order root, ephemeral, swap, ISO, config drive, with a rescue disk first. The
	// volumes are in Spec.
	Disks []Disk
	// Kernel and Ramdisk are the files of a direct boot; "" for none.
	Kernel, Ramdisk string
	// Rescue is the image of the disk with the role Rescue, or nil.
	Rescue *driver.Image
	// PreviousCPU is the processor model of the guest that this one replaces, or "".
	PreviousCPU string
	// ClearTPM says that the guest's TPM has state that is not encrypted.
	ClearTPM bool
	// LockedTPM says that the state of the TPM is encrypted, and Spec has no key.
	LockedTPM bool
	// RootID is the host's id of root in a container, and the first of its range.
	RootID int
}

// Host is what the hypervisor offers.
type Host struct {
	VirtType  string // kvm, qemu or LXC
	Emulator  string
	CacheMode string
	LacksAIO  bool     // the kernel has no room for further contexts of native AIO
	Machines  []string // nil if not known
	Devices   []string // QEMU's names of its devices; nil if not known
	// MissingProtocols are those of iscsi, nfs and rbd for which QEMU has no block driver.
	MissingProtocols []string
	Libvirt          uint64 // version: major*1e6 + minor*1e3 + micro

	UEFI              []string // the machine families with such firmware: pc, q35, virt
	SecureBoot        bool     // q35 has firmware with enrolled keys
	StatelessFirmware bool
	TPMVersions       []string // that swtpm can emulate
	SPICE             bool
	HyperV            []string // enlightenments, by libvirt's names; nil if not known
	SEV               SEV

	AArch64 *Host // what the emulator of that architecture offers; nil if the host does not use one
}

// SEV describes the memory encryption of a host.
type SEV struct {
	Models                   []string // amd-sev, amd-sev-es, amd-sev-snp
	CBitPos, ReducedPhysBits uint
}

func (h *Host) kvm() bool { return h.VirtType == "kvm" }

func (h *Host) hasDevice(name string) bool {
	return h.Devices == nil || slices.Contains(h.Devices, name)
}

func (h *Host) hasMachine(name string) bool {
	return h.Machines == nil || slices.Contains(h.Machines, name)
}

// Role says what a disk is for.
type Role string

// Roles of disks.
const (
	Root       Role = "root"
	Ephemeral  Role = "ephemeral0"
	Ephemeral1 Role = "ephemeral1"
	Swap       Role = "swap"
	ISO        Role = "iso" // a CD to boot from while the root disk has no system
	Rescue     Role = "rescue"
	ConfigCD   Role = "config-cd"
	ConfigDisk Role = "config-disk"
)

// Disk is a file, a block device or an image in Ceph.
type Disk struct {
	Role   Role
	Path   string
	Format string // qcow2 or raw
	Block  bool
	// Base is the image that a qcow2 disk is an overlay on, or nil. Only its Path and Format count.
	Base *Disk
	// Secret is the UUID of libvirt's secret with the key of an encrypted disk; "" for another disk.
	Secret string `json:",omitempty"`
	// Pool is set for a disk in Ceph.
	Pool *Pool `json:",omitempty"`
	// Key is that of the encryption or of the pool's user, if the driver has it. Never log it.
	Key []byte `json:"-"`
}

// Source returns the disk's element source. The driver gives the disk to QEMU's user, so libvirt
// must not change its owner: a base image would become writable, and a disk that two hosts share
// would be taken from the guest when it has migrated.
func (d *Disk) Source() *libvirtxml.DomainDiskSource {
	keepOwner := []libvirtxml.DomainDeviceSecLabel{{Model: "dac", Relabel: "no"}}
	if d.Pool != nil {
		return d.poolSource()
	}
	if d.Block { // udev resets the owner of devices
		return &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: d.Path}}
	}
	source := &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: d.Path, SecLabel: keepOwner}}
	if d.Secret != "" {
		source.Encryption = luks(d.Secret)
	}
	return source
}

// BackingStore returns the whole chain below the disk. libvirt would otherwise read it from the
// disk's header, which QEMU can write, and which could name any file of the host.
func (d *Disk) BackingStore() *libvirtxml.DomainDiskBackingStore {
	end := &libvirtxml.DomainDiskBackingStore{}
	if d.Base == nil {
		return end
	}
	return &libvirtxml.DomainDiskBackingStore{Format: &libvirtxml.DomainDiskFormat{Type: d.Base.Format},
		Source: d.Base.Source(), BackingStore: end}
}
