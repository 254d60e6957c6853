package images

import (
	"iter"
	"maps"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ImageStatus is where an image is in its life; the words are Glance's.
type ImageStatus string

// Image statuses.
const (
	ImageQueued      ImageStatus = "queued"
	ImageSaving      ImageStatus = "saving"
	ImageUploading   ImageStatus = "uploading"
	ImageImporting   ImageStatus = "importing"
	ImageActive      ImageStatus = "active"
	ImageDeactivated ImageStatus = "deactivated" // has its data, which only administrators get
	ImageDeleted     ImageStatus = "deleted"
)

// Image is an image's metadata. Its bytes lie in stores, of which the servers' own has them under
// SHA512, never in Raft.
type Image struct {
	structs.Meta
	ID              structs.ImageID   `codec:"id"`
	Name            string            `codec:"name"`
	ProjectID       structs.ProjectID `codec:"proj"` // owner
	Visibility      string            `codec:"vis"`  // public, private, shared, community
	Status          ImageStatus       `codec:"status"`
	DiskFormat      string            `codec:"df"`
	ContainerFormat string            `codec:"cf"`
	MinDiskGiB      int64             `codec:"mind"`
	MinMemoryMiB    int64             `codec:"minm"`
	Protected       bool              `codec:"prot"`
	Hidden          bool              `codec:"hid"`
	Tags            []string          `codec:"tags"`
	Properties      map[string]string `codec:"props"`
	Size            int64             `codec:"size"`  // bytes of the file
	VirtualSize     int64             `codec:"vsize"` // bytes of the disk inside, 0 when not known
	MD5             string            `codec:"md5"`   // hex, what Glance calls checksum
	// hex, what Glance calls os_hash_value; "" until the bytes are stored or staged
	SHA512 string `codec:"sha512"`
	// which servers had the bytes when the upload was acknowledged
	Servers []structs.ServerID `codec:"servers"`
	// ids of the stores that hold the bytes; none is the servers' own alone
	Stores []string            `codec:"stores,omitempty"`
	TaskID structs.ImageTaskID `codec:"task,omitempty"` // the import that is under way
	// an Image service elsewhere has it: this is what hosts and instances need to know of it
	External  bool         `codec:"ext,omitempty"`
	CreatedAt structs.Time `codec:"created"`
	UpdatedAt structs.Time `codec:"updated"`
	// the rbd:// URLs of an external image
	RBDLocations []string `codec:"rbd,omitempty"`
	// Encrypted says that a host has written the data from an encrypted root disk, with the key that Key returns.
	// It is no property, so that users cannot change it.
	Encrypted bool `codec:"enc,omitempty"`
}

// HasData reports whether the image's bytes are stored.
func (i *Image) HasData() bool { return i.Status == ImageActive || i.Status == ImageDeactivated }

// Copy returns a deep copy.
func (i *Image) Copy() *Image {
	c := *i
	c.Tags = append([]string(nil), i.Tags...)
	c.Servers = append([]structs.ServerID(nil), i.Servers...)
	c.Stores = append([]string(nil), i.Stores...)
	c.RBDLocations = append([]string(nil), i.RBDLocations...)
	c.Properties = maps.Clone(i.Properties)
	return &c
}

// ImageUpsertRequest writes an image. IfStatus, when not empty, is the status that the stored image
// must have (KindConflict otherwise); Create demands that there is none.
type ImageUpsertRequest struct {
	Image    Image       `codec:"i"`
	Create   bool        `codec:"c"`
	IfStatus ImageStatus `codec:"if"`
}

// ImageFinishRequest makes an image active whose bytes are stored now. It is so already when that
// was done before with the same bytes; a deleted image is KindNotFound.
type ImageFinishRequest struct {
	ID          structs.ImageID    `codec:"id"`
	DiskFormat  string             `codec:"df"`
	Size        int64              `codec:"n"`
	VirtualSize int64              `codec:"v"`
	SHA512      string             `codec:"l"`
	MD5         string             `codec:"m"`
	Servers     []structs.ServerID `codec:"srv"`
	Now         structs.Time       `codec:"now"`
	// Stores have the bytes in place of the servers.
	Stores []string `codec:"st,omitempty"`
}

// ImageCreateRequest makes an image: KindConflict when there is one with its id, KindTooLarge when
// its project may not have another.
type ImageCreateRequest struct {
	Image  Image       `codec:"i"`
	Limits ImageLimits `codec:"l,omitempty"` // of the image's project
}

// ImageStoreRequest writes an image whose data begin to arrive (saving) or are there (active). It
// must still be as the proposer read it: IfIndex is the ModifyIndex that it had. KindTooLarge: its
// project's limits do not allow it.
type ImageStoreRequest struct {
	Image     Image       `codec:"i"`
	IfIndex   uint64      `codec:"if"`
	Announced int64       `codec:"n,omitempty"` // bytes that are said to come; 0 when nothing is said
	Limits    ImageLimits `codec:"l,omitempty"` // of the image's project
}

// ImageDeleteRequest removes an image with its members: KindNotFound when unknown, KindForbidden
// when protected, KindConflict when it is the only disk of an instance.
type ImageDeleteRequest struct {
	ID structs.ImageID `codec:"id"`
}

var imageTable = state.NewTable("images", func(v *Image) []string { return []string{string(v.ID)} },
	state.NewIndex("created", func(v *Image, keys *state.Keys) { keys.Add(state.NewestFirst(v.CreatedAt)) }),
	state.NewIndex("sha512", func(v *Image, keys *state.Keys) {
		if v.SHA512 != "" {
			keys.Add(v.SHA512)
		}
	}),
	state.NewIndex("project", func(v *Image, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))

// GetImage returns an image by id, or nil.
func GetImage(r state.Reader, id structs.ImageID) *Image { return imageTable.Get(r, string(id)) }

// Images iterates over all images, newest first.
func Images(r state.Reader) iter.Seq[*Image] { return imageTable.Scan(r, "created") }

// ImageWithBytes returns an image whose bytes of that hash the servers have to have, or nil: these
// are not needed any more.
func ImageWithBytes(r state.Reader, sha512 string) *Image {
	for i := range ImagesByBytes(r, sha512) {
		if i.OnServers() {
			return i
		}
	}
	return nil
}

// ImagesByBytes iterates over the images whose bytes have that hash, wherever they lie.
func ImagesByBytes(r state.Reader, sha512 string) iter.Seq[*Image] {
	return imageTable.Scan(r, "sha512", sha512)
}

// ImagesOfProject iterates over the images that a project owns, by id.
func ImagesOfProject(r state.Reader, p structs.ProjectID) iter.Seq[*Image] {
	return imageTable.Scan(r, "project", string(p))
}

// GetImageUsage returns what a project's images come to, sizes in whole MiB.
func GetImageUsage(r state.Reader, p structs.ProjectID) ImageUsage {
	var size, staged, count, uploading int64
	for i := range ImagesOfProject(r, p) {
		if i.External {
			continue
		}
		switch i.Status {
		case ImageActive, ImageDeactivated:
			size += i.Size
		case ImageUploading, ImageImporting: // what is staged has its size
			staged += i.Size
			uploading++
		case ImageSaving:
			uploading++
		case ImageDeleted:
			continue
		}
		count++
	}
	return ImageUsage{ImageSizeTotal: size >> 20, ImageStageTotal: staged >> 20, ImageCountTotal: count,
		ImageCountUploading: uploading}
}

// PutImage writes an image.
func PutImage(t *state.Txn, v *Image) { imageTable.Put(t, v) }

// DeleteImage removes an image with its key, and returns it, or nil.
func DeleteImage(t *state.Txn, id structs.ImageID) *Image {
	if Key(t, id) != nil {
		keyTable.Delete(t, string(id))
	}
	return imageTable.Delete(t, string(id))
}

// ImageUpsert writes an image's metadata.
var ImageUpsert = fsm.RegisterOnce(7, "image-upsert", func(tx *state.Txn, r *ImageUpsertRequest) (fsm.None, error) {
	old := GetImage(tx, r.Image.ID)
	switch {
	case r.Create && old != nil:
		return fsm.None{}, structs.Errorf(structs.KindConflict, "Image ID %s already exists!", r.Image.ID)
	case !r.Create && old == nil:
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "No image found with ID %s", r.Image.ID)
	case r.IfStatus != "" && old != nil && old.Status != r.IfStatus:
		return fsm.None{}, structs.Errorf(structs.KindConflict, "Image %s is %s, not %s", r.Image.ID, old.Status,
			r.IfStatus)
	}
	PutImage(tx, &r.Image)
	return fsm.None{}, nil
})

// ImageFinish makes an image active whose bytes are stored.
var ImageFinish = fsm.Register(27, "image-finish", func(tx *state.Txn, r *ImageFinishRequest) (fsm.None, error) {
	old := GetImage(tx, r.ID)
	switch {
	case old == nil || old.Status == ImageDeleted:
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "No image found with ID %s", r.ID)
	case old.HasData() && old.SHA512 == r.SHA512:
		return fsm.None{}, nil
	case old.HasData():
		return fsm.None{}, structs.Errorf(structs.KindConflict, "Image %s has other data already", r.ID)
	}
	i := old.Copy()
	i.Status, i.DiskFormat, i.Size, i.VirtualSize = ImageActive, r.DiskFormat, r.Size, r.VirtualSize
	i.SHA512, i.MD5, i.Servers, i.UpdatedAt = r.SHA512, r.MD5, r.Servers, r.Now
	if len(r.Stores) > 0 {
		i.Stores = r.Stores
	}
	PutImage(tx, i)
	return fsm.None{}, nil
})

var deleteChecks []func(state.Reader, structs.ImageID) error

// OnDelete registers a function that can refuse ImageDelete. Call it from init.
func OnDelete(check func(state.Reader, structs.ImageID) error) {
	deleteChecks = append(deleteChecks, check)
}

// ImageDelete removes an image with its members. The servers' stores drop bytes that no image names
// any more.
var ImageDelete = fsm.RegisterOnce(8, "image-delete", func(tx *state.Txn, r *ImageDeleteRequest) (fsm.None, error) {
	old := GetImage(tx, r.ID)
	if old == nil {
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "No image found with ID %s", r.ID)
	}
	if old.Protected {
		return fsm.None{}, structs.Errorf(structs.KindForbidden, "Image %s is protected and cannot be deleted.", r.ID)
	}
	for _, check := range deleteChecks {
		if err := check(tx, r.ID); err != nil {
			return fsm.None{}, err
		}
	}
	DropImage(tx, r.ID)
	return fsm.None{}, nil
})
