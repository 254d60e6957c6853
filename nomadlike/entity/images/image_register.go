package images

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ImageRegisterRequest makes an image that is active at once. It shares the data and key of the image Source,
// which must be active, or has no data if Source is "".
type ImageRegisterRequest struct {
	ImageCreateRequest
	Source structs.ImageID `codec:"src,omitempty"`
}

// ImageRegister makes an active image within its project's limits.
var ImageRegister = fsm.RegisterOnce(528, "image-register",
	func(tx *state.Txn, r *ImageRegisterRequest) (fsm.None, error) {
		i, from := &r.Image, &Image{Status: ImageActive}
		if r.Source != "" {
			from = GetImage(tx, r.Source)
		}
		switch {
		case GetImage(tx, i.ID) != nil:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "Image ID %s already exists!", i.ID)
		case from == nil || from.Status != ImageActive || from.External:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "Image %s is not active.", r.Source)
		}
		i.Status, i.Size, i.VirtualSize = ImageActive, from.Size, from.VirtualSize
		i.MD5, i.SHA512, i.Servers, i.Stores = from.MD5, from.SHA512, from.Servers, from.Stores
		err := WithinImageLimits(i.ProjectID, GetImageUsage(tx, i.ProjectID), r.Limits,
			map[string]int64{ImageCountTotal: 1, ImageSizeTotal: i.Size >> 20})
		if err == nil {
			PutImageWithKey(tx, i, Key(tx, r.Source))
		}
		return fsm.None{}, err
	})
