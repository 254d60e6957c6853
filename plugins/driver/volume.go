package driver

import (
	"net"
	"net/netip"
	"path"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// VolumeKind names a way to reach a volume.
type VolumeKind string

const (
	VolumeFile  VolumeKind = "file"
	VolumeBlock VolumeKind = "block"
	VolumeNBD   VolumeKind = "nbd"
	VolumeRBD   VolumeKind = "rbd"
	VolumeISCSI VolumeKind = "iscsi"
	VolumeSMB   VolumeKind = "smb"
	VolumeNFS   VolumeKind = "nfs"
	VolumeNVMe  VolumeKind = "nvme"
)

// Volume is one block device of a guest. Exactly one of File, Block, NBD, RBD, ISCSI, SMB, NFS and
// NVMe is set, and says how the hypervisor reaches the data. The SDK refuses any other volume before
// the driver sees it.
//
// The agent prepares what the host needs (an NBD server, a mounted file system, a mapped device)
// before the call, and removes it after DetachVolume or Destroy has returned. RBD, iSCSI, SMB, NFS and
// NVMe are the exceptions: the driver, or its hypervisor, connects to the cluster, target or share, and
// disconnects. Where the host itself has logged in, the agent sends the resulting device as Block.
//
// A driver never exports or removes the data of a volume, and copies it only in SwapVolume. It keeps
// passphrases and keys in memory only, because Recover brings them again; see WithoutSecrets.
type Volume struct {
	ID        string
	Device    string // the name that the user asked for, such as vdb; "" leaves the choice to the driver
	Bus       string // virtio, scsi, sata, ide, usb; "" leaves the choice to the driver
	Serial    string // the serial number that the guest reads; "" is ID, as guests find their disks by it
	CDROM     bool   // the guest sees a CD drive instead of a hard disk
	ReadOnly  bool
	Shared    bool      // other guests may have it attached at the same time
	BootIndex int       // the firmware boots from the lowest; 0: the root volume; -1: not bootable
	Cache     CacheMode // "" leaves the choice to the driver
	Limits    *VolumeLimits
	// SizeBytes is the size in the cluster's record, for a driver that cannot ask the storage. Only
	// OpenDisks has it.
	SizeBytes int64
	// Encryption is nil for a volume that the guest's hypervisor need not decrypt.
	Encryption *VolumeEncryption

	File  *FileVolume
	Block *BlockVolume
	NBD   *NBDVolume
	RBD   *RBDVolume
	ISCSI *ISCSIVolume
	SMB   *SMBVolume
	NFS   *NFSVolume
	NVMe  *NVMeVolume
}

// CacheMode is how the host caches a volume's data, by QEMU's names.
type CacheMode string

const (
	CacheNone         CacheMode = "none"
	CacheWriteback    CacheMode = "writeback"
	CacheWritethrough CacheMode = "writethrough"
	CacheDirectSync   CacheMode = "directsync"
	CacheUnsafe       CacheMode = "unsafe"
)

// VolumeLimits bound a volume's traffic per second; 0 is no limit. A total excludes the limits of
// reads and writes.
type VolumeLimits struct {
	TotalBytes, ReadBytes, WriteBytes int64
	TotalIOPS, ReadIOPS, WriteIOPS    int64
}

// VolumeEncryption says how the hypervisor decrypts a volume. Never log Passphrase.
type VolumeEncryption struct {
	Format     string // luks
	Passphrase []byte
}

// FileVolume is a file on the host, perhaps on a shared file system that the agent mounted.
type FileVolume struct {
	Path   string
	Format string // raw, qcow2, vhdx, ...
}

// BlockVolume is a block device of the host.
type BlockVolume struct {
	Path string // such as /dev/disk/by-id/...
}

// NBDVolume is an export of an NBD server, on a unix socket or a TCP address. The hypervisor's user
// must be able to connect to it, and several times at once. The agent may replace the server while
// the guest runs; the driver then has the guest's requests wait.
type NBDVolume struct {
	Socket  string // path; "" when Address is set
	Address string // host:port
	Export  string
}

// RBDVolume is an image in a Ceph cluster. Never log Key.
type RBDVolume struct {
	Monitors []string // host:port
	Pool     string
	Image    string
	User     string // without "client."
	Key      string // the user's secret, as Ceph prints it
}

// ISCSIVolume is a logical unit of an iSCSI target. The driver or its hypervisor logs in. Never log
// Password.
type ISCSIVolume struct {
	Portals  []string // host:port, the preferred one first
	IQN      string
	LUN      int
	User     string // for CHAP; "" for none
	Password string
	// Initiator is the name with which the host logs in; "" leaves the choice to the driver.
	Initiator string
	// Paths are all ways to the unit, to be used together. They are set only for a driver whose
	// VolumeConnector has Multipath.
	Paths []ISCSIPath
}

// ISCSIPath is one way to a logical unit.
type ISCSIPath struct {
	Portal string // host:port
	IQN    string
	LUN    int
}

// NVMeVolume is a namespace of an NVMe subsystem that is reached over TCP. The driver connects.
type NVMeVolume struct {
	Portals []string // IP address:port, to be used together
	NQN     string   // of the subsystem
	HostNQN string   // the name with which the host connects; "" for its own
	// Exactly one of these identifies the namespace. UUID and NGUID have the form of a UUID, in lower case.
	UUID, NGUID string
	NSID        uint32
}

// NFSVolume is a disk file on an NFS server.
type NFSVolume struct {
	Server string // name or IP address
	Path   string // of the file on the server
	Format string // raw or qcow2, without a backing file
}

// SMBVolume is a disk file on a Windows share. The driver connects to the share. Never log Password.
type SMBVolume struct {
	Share    string // \\server\share
	File     string // path below Share
	Format   string // vhd or vhdx
	User     string // "" for the account of the host
	Password string
}

// Kind returns the kind of a valid volume, and "" when none or several are set.
func (v *Volume) Kind() VolumeKind {
	return only([]kindOf[VolumeKind]{
		{VolumeFile, v.File != nil}, {VolumeBlock, v.Block != nil}, {VolumeNBD, v.NBD != nil},
		{VolumeRBD, v.RBD != nil}, {VolumeISCSI, v.ISCSI != nil}, {VolumeSMB, v.SMB != nil},
		{VolumeNFS, v.NFS != nil}, {VolumeNVMe, v.NVMe != nil},
	})
}

// WithoutSecrets returns a copy without passphrase, key and password, which may be stored or sent to
// another host.
func (v Volume) WithoutSecrets() Volume {
	if v.Encryption != nil {
		v.Encryption = &VolumeEncryption{Format: v.Encryption.Format}
	}
	if v.RBD != nil {
		v.RBD = new(*v.RBD)
		v.RBD.Key = ""
	}
	if v.ISCSI != nil {
		v.ISCSI = new(*v.ISCSI)
		v.ISCSI.Password = ""
	}
	if v.SMB != nil {
		v.SMB = new(*v.SMB)
		v.SMB.Password = ""
	}
	return v
}

// RootVolume returns the volume with BootIndex 0, or nil. A guest with such a volume gets no root
// disk on its host, whatever Image and RootGiB say. Image may be nil, and ImageProperties are those of
// the volume.
func (s *InstanceSpec) RootVolume() *Volume {
	for i := range s.Volumes {
		if s.Volumes[i].BootIndex == 0 {
			return &s.Volumes[i]
		}
	}
	return nil
}

// Validate returns an ErrInvalid that names the field that is wrong.
func (v *Volume) Validate() error {
	what := "volume " + v.ID
	if err := checkDeviceID("volume", v.ID); err != nil {
		return err
	}
	switch v.Cache {
	case "", CacheNone, CacheWriteback, CacheWritethrough, CacheDirectSync, CacheUnsafe:
	default:
		return wrong(what, "Cache", v.Cache, "none, writeback, writethrough, directsync or unsafe")
	}
	if l := v.Limits; l != nil && min(l.TotalBytes, l.ReadBytes, l.WriteBytes, l.TotalIOPS, l.ReadIOPS,
		l.WriteIOPS) < 0 {
		return Errorf(KindInvalid, "%s: Limits has a negative value (want 0 for no limit, or more)", what)
	}
	if e := v.Encryption; e != nil && (e.Format != "luks" || len(e.Passphrase) == 0) {
		return wrong(what, "Encryption.Format", e.Format, "luks, with a passphrase")
	}
	switch v.Kind() {
	case VolumeFile:
		if v.File.Format == "" {
			return wrong(what, "File.Format", "", "a format such as raw or qcow2")
		}
		return needPath(what, "File.Path", v.File.Path)
	case VolumeBlock:
		return needPath(what, "Block.Path", v.Block.Path)
	case VolumeNBD:
		return v.NBD.validate(what)
	case VolumeRBD:
		if r := v.RBD; len(r.Monitors) == 0 || r.Pool == "" || r.Image == "" {
			return Errorf(KindInvalid, "%s: RBD lacks Monitors, Pool or Image", what)
		}
		return nil
	case VolumeISCSI:
		return v.ISCSI.validate(what)
	case VolumeSMB:
		return v.SMB.validate(what)
	case VolumeNFS:
		return v.NFS.validate(what)
	case VolumeNVMe:
		return v.NVMe.validate(what)
	}
	return Errorf(KindInvalid, "%s: exactly one of File, Block, NBD, RBD, ISCSI, SMB, NFS and NVMe must be set", what)
}

func (n *NBDVolume) validate(what string) error {
	if (n.Socket == "") == (n.Address == "") {
		return Errorf(KindInvalid, "%s: either NBD.Socket or NBD.Address must be set", what)
	}
	if n.Socket != "" {
		return needPath(what, "NBD.Socket", n.Socket)
	}
	return needPort(what, "NBD.Address", n.Address)
}

func (i *ISCSIVolume) validate(what string) error {
	if i.IQN == "" || len(i.Portals) == 0 || i.LUN < 0 {
		return Errorf(KindInvalid, "%s: ISCSI lacks IQN or Portals, or LUN is negative", what)
	}
	for _, p := range i.Portals {
		if err := needPort(what, "ISCSI.Portals", p); err != nil {
			return err
		}
	}
	if len(i.Paths) > 0 && strings.ContainsFunc(i.User+i.Password, unicode.IsControl) {
		return Errorf(KindInvalid, "%s: ISCSI.User or ISCSI.Password has control characters", what)
	}
	for _, p := range i.Paths {
		if err := p.validate(what); err != nil {
			return err
		}
	}
	return nil
}

var (
	iscsiName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.:_-]*$`)
	dnsName   = regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9_-]*\.?)+$`)
)

// validate is strict, because open-iscsi makes names and lines of its files from the values.
func (p *ISCSIPath) validate(what string) error {
	host, port, _ := net.SplitHostPort(p.Portal) // after an error, both are empty
	_, err := strconv.ParseUint(port, 10, 16)
	switch {
	case err != nil || net.ParseIP(host) == nil && !dnsName.MatchString(host):
		return wrong(what, "ISCSI.Paths.Portal", p.Portal, "an IP address or DNS name, and the number of a port")
	case !iscsiName.MatchString(p.IQN):
		return wrong(what, "ISCSI.Paths.IQN", p.IQN, "a letter or digit, then letters, digits and .:_-")
	case p.LUN < 0:
		return wrong(what, "ISCSI.Paths.LUN", p.LUN, "0 or more")
	}
	return nil
}

var (
	// nvmeName excludes the comma, which separates the options that the kernel gets.
	nvmeName    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.:_@#+/-]*$`)
	namespaceID = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
)

func (n *NVMeVolume) validate(what string) error {
	const name = "a letter or digit, then letters, digits and .:_@#+/-"
	identifier := only([]kindOf[string]{{"UUID", n.UUID != ""}, {"NGUID", n.NGUID != ""}, {"NSID", n.NSID != 0}})
	switch id := n.UUID + n.NGUID; {
	case len(n.Portals) == 0 || identifier == "":
		return Errorf(KindInvalid, "%s: NVMe needs Portals, and exactly one of UUID, NGUID and NSID", what)
	case id != "" && !namespaceID.MatchString(id):
		return wrong(what, "NVMe."+identifier, id, "the form of a UUID, in lower case")
	case !nvmeName.MatchString(n.NQN):
		return wrong(what, "NVMe.NQN", n.NQN, name)
	case n.HostNQN != "" && !nvmeName.MatchString(n.HostNQN):
		return wrong(what, "NVMe.HostNQN", n.HostNQN, name)
	}
	for _, portal := range n.Portals {
		address, err := netip.ParseAddrPort(portal)
		if err != nil || address.Addr().Zone() != "" {
			return wrong(what, "NVMe.Portals", portal, "an IP address and the number of a port")
		}
	}
	return nil
}

func (n *NFSVolume) validate(what string) error {
	switch {
	case n.Server == "":
		return wrong(what, "NFS.Server", "", "a name or an IP address")
	case !path.IsAbs(n.Path) || path.Clean(n.Path) != n.Path:
		return wrong(what, "NFS.Path", n.Path, `an absolute path without ".."`)
	case n.Format != "raw" && n.Format != "qcow2":
		return wrong(what, "NFS.Format", n.Format, "raw or qcow2")
	}
	return nil
}

// smbShare matches \\server\share, also with folders. It excludes the device paths \\.\ and \\?\.
var smbShare = regexp.MustCompile(`^\\\\[^\\/?.][^\\/]*\\(.+)$`)

func (s *SMBVolume) validate(what string) error {
	if share := smbShare.FindStringSubmatch(s.Share); share == nil || !staysBelow(share[1]) {
		return wrong(what, "SMB.Share", s.Share, `\\server\share`)
	}
	if !staysBelow(s.File) {
		return wrong(what, "SMB.File", s.File, `a path below the share, without ".."`)
	}
	if s.Format != "vhd" && s.Format != "vhdx" {
		return wrong(what, "SMB.Format", s.Format, "vhd or vhdx")
	}
	return nil
}

// staysBelow reports whether Windows takes path for something below the folder that it is joined to.
// Windows drops dots and spaces from the end of a name, and a colon names a drive or a stream.
func staysBelow(path string) bool {
	for name := range strings.SplitSeq(strings.ReplaceAll(path, "/", `\`), `\`) {
		if strings.TrimRight(name, ". ") == "" || strings.ContainsAny(name, ":\x00") {
			return false
		}
	}
	return true
}

// VolumeRequest attaches or detaches one volume.
type VolumeRequest struct {
	InstanceRef
	Volume Volume
}

// SwapVolumeRequest replaces one attached volume by another, copying its content while the guest
// runs. Of Old only the ID is needed. New may have the same ID, and is then another place for the same
// volume. If the guest is on New already, the call ends a copy to any other place, and succeeds.
type SwapVolumeRequest struct {
	InstanceRef
	Old, New Volume
}

// ExtendVolumeRequest tells the guest that an attached volume has grown to SizeBytes. If
// the header of an encrypted volume lies within that size, the guest sees that much less. The agent
// has grown the storage before; only a file is left to the driver, because the hypervisor has it open.
type ExtendVolumeRequest struct {
	InstanceRef
	VolumeID  string
	SizeBytes int64
}

// SnapshotRequest writes the root disk to Path.
type SnapshotRequest struct {
	InstanceRef
	Path    string
	Format  string // one of Capabilities.ImageFormats
	Quiesce bool   // freeze the guest's file systems around the moment
	// Key is set for a guest with encrypted local disks. The file must then be qcow2 with LUKS, and have this
	// passphrase. Never store or log it. It is a string so that requests are comparable.
	Key string
}

// VolumeSnapshotRequest makes or removes an assisted snapshot of a file-based volume.
type VolumeSnapshotRequest struct {
	InstanceRef
	VolumeID   string
	SnapshotID string
	NewFile    string
	Format     string
}

// VolumeConnector describes the host to a volume service.
type VolumeConnector struct {
	IP, Host, InitiatorName string
	Multipath               bool
	// Attributes are further keys of the connector. The agent passes on os_type, platform, and for a
	// driver with VolumeNVMe nqn, nvme_hostid and nvme_native_multipath ("true" or "false").
	Attributes map[string]string
}

// ShareRequest mounts or unmounts a shared file system for a guest.
type ShareRequest struct {
	InstanceRef
	ShareID, Export, Protocol, Tag string
}
