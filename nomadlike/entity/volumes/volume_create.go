package volumes

import (
	"cmp"
	"maps"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Spec describes a new volume. The proposer has checked that its user may use the type and the
// origin.
type Spec struct {
	ID        structs.VolumeID  `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	UserID    structs.UserID    `codec:"u"`
	// Attributes get Bootable and ImageMetadata from the origin.
	Attributes Attributes           `codec:"a"`
	TypeID     structs.VolumeTypeID `codec:"ty"`
	SizeGiB    int64                `codec:"sz"` // 0 is the size of the snapshot, volume or backup
	Zone       string               `codec:"z,omitempty"`
	Origin     Origin               `codec:"o"`
	Hints      Hints                `codec:"h"`
	GroupID    string               `codec:"grp,omitempty"`
	// Saved has the data of a volume without an origin.
	Saved *SavedDisk `codec:"svd,omitempty"`
	// KeyID and Passphrase are random, and used if the type is encrypted. A volume from an encrypted
	// origin gets the origin's passphrase.
	KeyID      string `codec:"kid,omitempty"`
	Passphrase []byte `codec:"pw,omitempty"`
	// Refill leaves the project's kept root volumes out of the check of its quota. Only the state sets it.
	Refill bool `codec:"-"`
}

// CreateRequest creates a volume. A missing type or origin is KindNotFound, an unusable one
// KindInvalid, and an exceeded quota KindQuota. If no store takes the volume, it is created with the
// status error and a message.
type CreateRequest struct {
	Spec      Spec         `codec:"s"`
	RequestID string       `codec:"r"`
	Now       structs.Time `codec:"now"`
	// Hinted are the volumes from which the spec's Hints were made. They stay where they are, so that those stay true.
	Hinted []structs.VolumeID `codec:"hv,omitempty"`
}

// VolumeCreate creates a volume and returns it.
var VolumeCreate = fsm.RegisterOnce(300, "volume-create", func(tx *state.Txn, r *CreateRequest) (*Volume, error) {
	v, err := newVolume(tx, &r.Spec, r.RequestID, r.Now)
	if err != nil {
		return nil, err
	}
	place(tx, v, "", r.Now)
	putVolume(tx, v, r.Now)
	keepInPlace(tx, r.Hinted, r.Now)
	return v, nil
})

// newVolume returns a volume with the job that creates it. It is neither placed nor stored.
func newVolume(tx *state.Txn, s *Spec, requestID string, now structs.Time) (*Volume, error) {
	if GetVolume(tx, s.ID) != nil {
		return nil, structs.Errorf(structs.KindConflict, "Volume %s exists already.", s.ID)
	}
	t := GetType(tx, s.TypeID)
	if t == nil {
		return nil, NotFound("Volume type", s.TypeID)
	}
	v := &Volume{Layout: Layout{ID: s.ID, SizeGiB: s.SizeGiB, Encrypted: t.Encryption != nil},
		Attributes: s.Attributes, ProjectID: s.ProjectID, UserID: s.UserID, TypeID: t.ID, Status: Creating,
		Zone: s.Zone, Multiattach: t.Multiattach(), Origin: s.Origin, CreatedAt: now,
		Placement: placementFor(tx, s.Hints)}
	job := Job{Kind: JobCreate, RequestID: requestID, Hints: &s.Hints, Zone: s.Zone, Saved: s.Saved}
	from, err := originOf(tx, s.Origin, &job)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(v.inherit(from), s.Saved.check(tx)); err != nil {
		return nil, err
	}
	used := QuotaUsage(tx, v.ProjectID)
	if s.Refill {
		used = usageBesideKeptRoots(tx, v.ProjectID)
	}
	if err := cmp.Or(t.CheckSize(v.SizeGiB), checkSize(tx, v.ProjectID, v.SizeGiB),
		checkUsage(tx, v.ProjectID, used, v.charge())); err != nil {
		return nil, err
	}
	if s.GroupID != "" {
		if err := v.join(tx, s.GroupID); err != nil {
			return nil, err
		}
	}
	if v.Encrypted {
		if from.passphrase == nil && len(s.Passphrase) == 0 {
			return nil, structs.Errorf(structs.KindInternal, "volume %s is encrypted, but has no key", v.ID)
		}
		v.KeyID = s.KeyID
		setPassphrase(tx, v.ID, s.Passphrase)
		setPassphrase(tx, v.ID, from.passphrase)
	}
	v.enqueue(job)
	return v, nil
}

// source is what a new volume inherits from its origin.
type source struct {
	noun          string // "" if the volume has no origin
	sizeGiB       int64
	raw           bool // the data is copied as it is, with its encryption
	passphrase    []byte
	bootable      bool
	imageMetadata map[string]string
}

// originOf checks the origin of a new volume, and names it in the job.
func originOf(r state.Reader, o Origin, job *Job) (source, error) {
	switch {
	case o.ImageID != "":
		job.ImageID = o.ImageID
		return imageSource(r, o.ImageID)
	case o.SnapshotID != "":
		s := GetSnapshot(r, o.SnapshotID)
		if s == nil {
			return source{}, NotFound("Snapshot", o.SnapshotID)
		}
		job.SourceID, job.SnapshotID = s.VolumeID, s.ID
		return source{"snapshot", s.SizeGiB, true, passphrase(r, s.VolumeID), s.Bootable, s.ImageMetadata},
			s.Require("create a volume from it", Available)
	case o.VolumeID != "":
		v := GetVolume(r, o.VolumeID)
		if v == nil {
			return source{}, NotFound("Volume", o.VolumeID)
		}
		job.SourceID = v.ID
		return source{"source volume", v.SizeGiB, true, passphrase(r, v.ID), v.Bootable, v.ImageMetadata},
			v.Require("clone it", Available, InUse)
	case o.BackupID != "":
		b := GetBackup(r, o.BackupID)
		if b == nil {
			return source{}, NotFound("Backup", o.BackupID)
		}
		job.BackupID, job.ImageID = b.ID, b.ImageID()
		return b.source(r), b.Require("create a volume from it", Available)
	}
	return source{}, nil
}

// Content returns Bootable and ImageMetadata of a volume that would be created from an origin.
func Content(r state.Reader, o Origin) (Attributes, error) {
	from, err := originOf(r, o, &Job{})
	return Attributes{Bootable: from.bootable, ImageMetadata: from.imageMetadata}, err
}

func imageSource(r state.Reader, id structs.ImageID) (source, error) {
	img := images.GetImage(r, id)
	if img == nil || img.Status != images.ImageActive {
		return source{}, Invalid("input received", "Image %s is not active.", id)
	}
	if img.SHA512 == "" {
		return source{}, Invalid("input received", "Image %s has no data.", id)
	}
	if img.Encrypted {
		return source{}, Invalid("input received", "Image %s is encrypted, and can be written only to the local "+
			"disk of an instance.", id)
	}
	const gib = 1 << 30
	size := max(img.MinDiskGiB, (max(img.Size, img.VirtualSize)+gib-1)/gib)
	metadata := map[string]string{}
	maps.Copy(metadata, img.Properties)
	maps.Copy(metadata, map[string]string{"image_id": string(img.ID), "image_name": img.Name, "checksum": img.MD5,
		"container_format": img.ContainerFormat, "disk_format": img.DiskFormat,
		"min_disk": strconv.FormatInt(img.MinDiskGiB, 10), "min_ram": strconv.FormatInt(img.MinMemoryMiB, 10),
		"size": strconv.FormatInt(img.Size, 10)})
	return source{noun: "image", sizeGiB: size, bootable: true, imageMetadata: metadata}, nil
}

// inherit gives a volume what it gets from the source of its data.
func (v *Volume) inherit(from source) error {
	if v.SizeGiB == 0 && from.raw {
		v.SizeGiB = from.sizeGiB
	}
	switch {
	case v.SizeGiB < 1:
		return Invalid("input received", "Volume size '%d' must be an integer and greater than 0.", v.SizeGiB)
	case v.SizeGiB < from.sizeGiB:
		return Invalid("input received", "Volume size %dGB cannot be smaller than the %s, which needs %dGB.",
			v.SizeGiB, from.noun, from.sizeGiB)
	case from.raw && v.Encrypted != (from.passphrase != nil):
		return Invalid("input received", "The volume and the %s must be either both encrypted or both not.",
			from.noun)
	}
	if from.noun != "" {
		v.Bootable, v.ImageMetadata = from.bootable, from.imageMetadata
	}
	return nil
}
