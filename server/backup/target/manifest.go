package target

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"time"
)

// ChunkSize is the length of a chunk in bytes. Only the last chunk of a disk may be shorter.
const ChunkSize = 4 << 20

// MaxDisks is the largest number of disks in a backup of an instance.
const MaxDisks = 26

const (
	maxDiskSize     = 1 << 50
	maxManifestSize = 1 << 30 // bytes of JSON, enough for 30 TiB of data
)

// Sum is the SHA-256 of a chunk's plain data.
type Sum [sha256.Size]byte

// String returns the sum in hexadecimal digits.
func (s Sum) String() string { return hex.EncodeToString(s[:]) }

// MarshalText returns the sum in hexadecimal digits.
func (s Sum) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, s[:]), nil }

// UnmarshalText reads 64 hexadecimal digits.
func (s *Sum) UnmarshalText(text []byte) error {
	if len(text) == 2*len(s) {
		if _, err := hex.Decode(s[:], text); err == nil {
			return nil
		}
	}
	return fmt.Errorf("invalid SHA-256 %.80q (want 64 hexadecimal digits)", text)
}

// Manifest describes one backup. It has one of Instance, Volume and Cloud. Its JSON is part of the format.
type Manifest struct {
	ID        string    `json:"id"`
	CreatedAt time.Time `json:"created_at"`
	// Sequence orders the backups of one source, whatever their dates. Those without one are older than all others.
	Sequence uint64 `json:"sequence,omitempty"`
	// PolicyID and PolicyName are "" for a backup that a user has asked for.
	PolicyID   string `json:"policy_id,omitempty"`
	PolicyName string `json:"policy_name,omitempty"`
	// AllProjects says that the policy was one for all projects.
	AllProjects bool `json:"all_projects,omitempty"`
	// Consistency is "stopped", "frozen" or "crash": the state of the file systems on the disks.
	Consistency string          `json:"consistency"`
	Instance    Instance        `json:"instance,omitzero"`
	Volume      *DetachedVolume `json:"volume,omitempty"`
	Cloud       *Cloud          `json:"cloud,omitempty"`
	Ports       []Port          `json:"ports,omitempty"`
	// Disks begins with the root disk.
	Disks []Disk `json:"disks"`
	// LeftOut names the disks of the instance that the backup lacks, as Disk.Name does.
	LeftOut []string `json:"left_out,omitempty"`
	// UEFIVariables and TPMState are in the form of the driver that Instance.Driver names.
	UEFIVariables []byte `json:"uefi_variables,omitempty"`
	TPMState      []byte `json:"tpm_state,omitempty"`
	// TPMKey is the passphrase of TPMState.
	TPMKey []byte `json:"tpm_key,omitempty"`
}

// Instance has what a new instance needs to be like the one that was backed up.
type Instance struct {
	ID              string            `json:"id"`
	Name            string            `json:"name"`
	Hostname        string            `json:"hostname"`
	Description     string            `json:"description,omitempty"`
	ProjectID       string            `json:"project_id"`
	UserID          string            `json:"user_id"`
	Zone            string            `json:"zone,omitempty"`
	Driver          string            `json:"driver"`
	Flavor          Flavor            `json:"flavor"`
	ImageID         string            `json:"image_id,omitempty"`
	ImageProperties map[string]string `json:"image_properties,omitempty"`
	MachineType     string            `json:"machine_type,omitempty"`
	Metadata        map[string]string `json:"metadata,omitempty"`
	Tags            []string          `json:"tags,omitempty"`
	UserData        []byte            `json:"user_data,omitempty"`
	KeyName         string            `json:"key_name,omitempty"`
	PublicKeys      []string          `json:"public_keys,omitempty"`
	ConfigDrive     bool              `json:"config_drive,omitempty"`
}

// DetachedVolume names the volume that is the only disk of a backup.
type DetachedVolume struct {
	ID        string `json:"id"`
	ProjectID string `json:"project_id"`
}

// Source returns the kind and the id of the manifest's folder.
func (m *Manifest) Source() (Kind, string) {
	switch {
	case m.Volume != nil:
		return Volumes, m.Volume.ID
	case m.Cloud != nil:
		return Clouds, m.Cloud.ClusterID
	}
	return Instances, m.Instance.ID
}

// Owner returns the name and the project of the manifest's source. The cloud has its region, and no project.
func (m *Manifest) Owner() (name, projectID string) {
	switch {
	case m.Volume != nil:
		return cmp.Or(m.Disks[0].Volume, &Volume{}).Name, m.Volume.ProjectID
	case m.Cloud != nil:
		return m.Cloud.Region, ""
	}
	return m.Instance.Name, m.Instance.ProjectID
}

// Flavor is the size of an instance.
type Flavor struct {
	ID           string            `json:"id"`
	Name         string            `json:"name"`
	VCPUs        int               `json:"vcpus"`
	MemoryMiB    int64             `json:"memory_mib"`
	RootGiB      int64             `json:"root_gib"`
	EphemeralGiB int64             `json:"ephemeral_gib,omitempty"`
	SwapMiB      int64             `json:"swap_mib,omitempty"`
	ExtraSpecs   map[string]string `json:"extra_specs,omitempty"`
}

// Port is a network interface, in the guest's order.
type Port struct {
	ID             string          `json:"id"`
	NetworkID      string          `json:"network_id"`
	NetworkName    string          `json:"network_name,omitempty"`
	MAC            string          `json:"mac"`
	FixedIPs       []FixedIP       `json:"fixed_ips,omitempty"`
	PortSecurity   bool            `json:"port_security"`
	SecurityGroups []SecurityGroup `json:"security_groups,omitempty"`
}

// FixedIP is an address of a port.
type FixedIP struct {
	SubnetID string     `json:"subnet_id"`
	Address  netip.Addr `json:"address"`
}

// SecurityGroup names a security group of a port.
type SecurityGroup struct {
	ID   string `json:"id"`
	Name string `json:"name,omitempty"`
}

// Disk is one disk of the guest.
type Disk struct {
	// Name is "root", "ephemeral0" or "ephemeral1" for a local disk, and the id of a volume.
	Name string `json:"name"`
	Size int64  `json:"size"` // in bytes
	// Device is the name in the API, such as vdb.
	Device    string `json:"device,omitempty"`
	Bus       string `json:"bus"`
	BootIndex int    `json:"boot_index"` // -1 if the guest does not boot from it
	CDROM     bool   `json:"cdrom,omitempty"`
	// Encrypted says that the host has stored the disk encrypted. The chunks have what the guest reads.
	Encrypted bool `json:"encrypted,omitempty"`
	// Volume is nil for a local disk.
	Volume *Volume `json:"volume,omitempty"`
	// Chunks are sorted by index. Those that have only zeros are left out.
	Chunks []Chunk `json:"chunks"`
	// Files, in a backup of the cloud, are what the disk consists of: one after the other, without gaps.
	Files []File `json:"files,omitempty"`
}

// Volume has the properties of a disk that is a volume.
type Volume struct {
	Name                string            `json:"name,omitempty"`
	Type                string            `json:"type,omitempty"` // its name
	Metadata            map[string]string `json:"metadata,omitempty"`
	DeleteOnTermination bool              `json:"delete_on_termination,omitempty"`
	Bootable            bool              `json:"bootable,omitempty"`
	ImageMetadata       map[string]string `json:"image_metadata,omitempty"`
}

// Chunk is the part of a disk that begins at the byte Index * ChunkSize.
type Chunk struct {
	Index int64 `json:"index"`
	Sum   Sum   `json:"sha256"`
	// Stored is the size of the chunk's file when the manifest was written, or 0.
	Stored int64 `json:"stored,omitempty"`
}

// ChunkLength returns the length in bytes of the disk's chunk with this index.
func (d *Disk) ChunkLength(index int64) int64 { return min(ChunkSize, d.Size-index*ChunkSize) }

// Size returns the bytes of all disks, and those of their chunks that are not zero.
func (m *Manifest) Size() (disks, data int64) {
	for _, d := range m.Disks {
		disks += d.Size
		for _, c := range d.Chunks {
			data += d.ChunkLength(c.Index)
		}
	}
	return disks, data
}

// check tests what readers rely on. It accepts any value in the descriptive fields, so that a later
// release can add some.
func (m *Manifest) check(f *Folder) error {
	if err := checkID("backup", m.ID); err != nil {
		return err
	}
	if kind, id := m.Source(); kind != f.kind || id != f.id {
		return fmt.Errorf("it describes %q among the %s (want %s)", id, kind, f.path())
	}
	if len(m.Disks) == 0 || (len(m.Disks) > MaxDisks && m.Cloud == nil) {
		return fmt.Errorf("it has %d disks (want 1 to %d)", len(m.Disks), MaxDisks)
	}
	names := map[string]bool{}
	for _, d := range m.Disks {
		if d.Name == "" || names[d.Name] {
			return fmt.Errorf("the disk name %q is empty or not unique", d.Name)
		}
		names[d.Name] = true
		if d.Size < 1 || d.Size > maxDiskSize {
			return fmt.Errorf("the disk %q has %d bytes (want 1 byte to 1 PiB)", d.Name, d.Size)
		}
		next, last := int64(0), (d.Size-1)/ChunkSize
		for _, c := range d.Chunks {
			if c.Index < next || c.Index > last {
				return fmt.Errorf("the disk %q has a chunk with the index %d (want rising indexes from 0 to %d)",
					d.Name, c.Index, last)
			}
			next = c.Index + 1
		}
	}
	return nil
}

func decodeManifest(text []byte, f *Folder, id string) (*Manifest, error) {
	m := &Manifest{}
	if err := json.Unmarshal(text, m); err != nil {
		return nil, errors.New("its JSON is invalid") // the decoder's error may quote the manifest
	}
	if m.ID != id {
		return nil, fmt.Errorf("it describes the backup %q", m.ID)
	}
	if err := m.check(f); err != nil {
		return nil, err
	}
	return m, nil
}
