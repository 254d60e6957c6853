package images

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ImageReplaceRequest writes an image that must still be as the proposer read it: IfIndex is the
// ModifyIndex that it had (KindConflict otherwise, KindNotFound when it is gone). Two changes of
// one image can so never undo each other.
type ImageReplaceRequest struct {
	Image   Image  `codec:"i"`
	IfIndex uint64 `codec:"if"`
}

// ImageReplace writes an image's metadata when nobody has changed it since it was read.
var ImageReplace = fsm.RegisterOnce(23, "image-replace", func(tx *state.Txn, r *ImageReplaceRequest) (fsm.None, error) {
	old := GetImage(tx, r.Image.ID)
	switch {
	case old == nil:
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "No image found with ID %s", r.Image.ID)
	case old.ModifyIndex != r.IfIndex:
		return fsm.None{}, structs.Changedf("Image %s was changed by somebody else meanwhile", r.Image.ID)
	}
	PutImage(tx, &r.Image)
	return fsm.None{}, nil
})
