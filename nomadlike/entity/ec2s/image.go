package ec2s

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Image is what EC2 adds to an image that it has made.
type Image struct {
	structs.Meta
	ID structs.ImageID `codec:"id"`
	// Disks are the volumes of its instances, the root volume first. They count while the image lists
	// the devices of Listed.
	Disks          []Disk          `codec:"d,omitempty"`
	Listed         string          `codec:"l,omitempty"`
	SourceInstance string          `codec:"si,omitempty"` // EC2's id
	SourceImage    structs.ImageID `codec:"sm,omitempty"`
	// ENA and SRIOV say which drivers the image has. They have no effect.
	ENA   bool   `codec:"ena,omitempty"`
	SRIOV string `codec:"sr,omitempty"`
}

// ArchitectureName returns EC2's name for the architecture of an image or a host.
func ArchitectureName(name string) string {
	return cmp.Or(map[string]string{"": "x86_64", "aarch64": "arm64", "i686": "i386"}[name], name)
}

// Architecture returns EC2's name for the architecture in the properties of an image.
func Architecture(properties map[string]string) string {
	return ArchitectureName(cmp.Or(properties["hw_architecture"], properties["architecture"]))
}

// Disk is a volume that a new instance gets.
type Disk struct {
	Device              string             `codec:"dev"`
	SnapshotID          structs.SnapshotID `codec:"s,omitempty"` // "" is a blank volume, or the image as the root
	SizeGiB             int64              `codec:"sz"`          // 0 is the default
	Type                string             `codec:"t,omitempty"`
	Encrypted           bool               `codec:"e,omitempty"`
	DeleteOnTermination bool               `codec:"del,omitempty"`
	Bus                 string             `codec:"b,omitempty"` // of the root volume; "" is the image's
}

var imageTable = newSideTable("ec2_images", "images", func(i *Image) string { return string(i.ID) })

// GetImage returns the record of an image, which is empty if there is none.
func GetImage(r state.Reader, id structs.ImageID) *Image {
	return cmp.Or(imageTable.Get(r, string(id)), &Image{})
}

// ImageSet stores the record of a new image, unless its project has another image with the name.
var ImageSet = fsm.RegisterOnce(533, "ec2-image", func(tx *state.Txn, i *Image) (fsm.None, error) {
	if img := images.GetImage(tx, i.ID); img != nil {
		for other := range images.ImagesOfProject(tx, img.ProjectID) {
			if other.Name == img.Name && other.ID != img.ID {
				return fsm.None{}, Refuse(structs.KindConflict, "InvalidAMIName.Duplicate",
					"AMI name %s is already in use by AMI %s", img.Name, ShortID("ami", other.ID))
			}
		}
	}
	return imageTable.set(tx, i)
})
