package images

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// StoreGlance is where the bytes of an external image lie: in the Image service that has it.
const StoreGlance = "glance"

// TagShelved marks an external image that the cluster has protected, because it has the disk of a shelved instance.
// The cluster lifts that protection to delete the image. A user's protection stays, if the image has data.
const TagShelved = "kilonova-shelved"

// ImageMirrorRequest writes what is known of an external image, whatever was known before. An image
// of this cluster's own with that id is KindConflict, one that is being deleted KindNotFound.
type ImageMirrorRequest struct {
	Image Image `codec:"i"`
}

// ImageForgetRequest removes what is known of external images: of those alone that are still as the
// proposer read them. Nothing else is removed.
type ImageForgetRequest struct {
	Images []ImageVersion `codec:"i"`
}

// ImageVersion is an image as it was at an index.
type ImageVersion struct {
	ID      structs.ImageID `codec:"id"`
	IfIndex uint64          `codec:"if"` // its ModifyIndex
}

// ImageMirror writes what is known of an image that an external Image service has.
var ImageMirror = fsm.RegisterOnce(109, "image-mirror", func(tx *state.Txn, r *ImageMirrorRequest) (fsm.None, error) {
	switch old := GetImage(tx, r.Image.ID); {
	case old == nil:
	case !old.External:
		return fsm.None{}, structs.Errorf(structs.KindConflict, "Image %s is one of this cluster's own", r.Image.ID)
	case old.Status == ImageDeleted:
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "Image %s is being deleted", r.Image.ID)
	}
	r.Image.External = true
	PutImage(tx, &r.Image)
	return fsm.None{}, nil
})

// ImageForget removes what is known of external images.
var ImageForget = fsm.Register(110, "image-forget", func(tx *state.Txn, r *ImageForgetRequest) (fsm.None, error) {
	for _, v := range r.Images {
		if i := GetImage(tx, v.ID); i != nil && i.External && i.ModifyIndex == v.IfIndex {
			DeleteImage(tx, v.ID)
		}
	}
	return fsm.None{}, nil
})

// DropImage removes an image with its members. An external one is marked: the leader deletes it
// where it is, and forgets it then.
func DropImage(tx *state.Txn, id structs.ImageID) {
	i := GetImage(tx, id)
	switch {
	case i == nil:
		return
	case i.External:
		i = i.Copy()
		i.Status = ImageDeleted
		PutImage(tx, i)
		return
	}
	for _, m := range slices.Collect(ImageMembers(tx, id)) {
		DeleteImageMember(tx, m.ImageID, m.ProjectID)
	}
	DeleteImage(tx, id)
}
