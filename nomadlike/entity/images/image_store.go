package images

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ImageCreate makes an image within its project's limits.
var ImageCreate = fsm.RegisterOnce(54, "image-create", func(tx *state.Txn, r *ImageCreateRequest) (fsm.None, error) {
	p := r.Image.ProjectID
	if err := WithinImageLimits(p, GetImageUsage(tx, p), r.Limits, map[string]int64{ImageCountTotal: 1}); err != nil {
		return fsm.None{}, err
	}
	if GetImage(tx, r.Image.ID) != nil {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "Image ID %s already exists!", r.Image.ID)
	}
	PutImage(tx, &r.Image)
	return fsm.None{}, nil
})

// ImageStore writes an image whose data begin to arrive or are there, within its project's limits:
// what an upload did not announce is judged at its end.
var ImageStore = fsm.RegisterOnce(55, "image-store", func(tx *state.Txn, r *ImageStoreRequest) (fsm.None, error) {
	old := GetImage(tx, r.Image.ID)
	switch {
	case old == nil:
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "No image found with ID %s", r.Image.ID)
	case old.ModifyIndex != r.IfIndex:
		return fsm.None{}, structs.Changedf("Image %s was changed by somebody else meanwhile", r.Image.ID)
	}
	p := r.Image.ProjectID
	if err := WithinImageLimits(p, GetImageUsage(tx, p), r.Limits,
		imageDeltas(old, &r.Image, r.Announced)); err != nil {
		return fsm.None{}, err
	}
	PutImage(tx, &r.Image)
	return fsm.None{}, nil
})

// Made is what an image of an instance adds when it is begun: how large it will be is not known.
var Made = map[string]int64{ImageCountTotal: 1, ImageSizeTotal: 0}

// imageDeltas is what an image's new state, of whose data some are announced, adds to its project's
// usage.
func imageDeltas(old, i *Image, announced int64) map[string]int64 {
	switch {
	case old.HasData(): // its bytes are counted
	case i.HasData():
		return map[string]int64{ImageSizeTotal: i.Size >> 20}
	case i.Staged() && !old.Staged():
		return map[string]int64{ImageStageTotal: i.Size >> 20}
	case old.Status == ImageQueued && i.Status == ImageUploading:
		return map[string]int64{ImageStageTotal: announced >> 20, ImageCountUploading: 1}
	case old.Status == ImageQueued && i.Status == ImageImporting:
		return map[string]int64{ImageSizeTotal: 0, ImageCountUploading: 1}
	case old.Status == ImageQueued:
		return map[string]int64{ImageSizeTotal: announced >> 20, ImageCountUploading: 1}
	case old.Status == ImageUploading && i.Status == ImageImporting:
		return map[string]int64{ImageSizeTotal: 0}
	}
	return nil
}

// WithinImageLimits refuses what would bring a project over a limit, in the words of Glance around
// oslo.limit's.
func WithinImageLimits(p structs.ProjectID, usage ImageUsage, limits ImageLimits, deltas map[string]int64) error {
	for _, name := range ImageLimitNames {
		delta, asked := deltas[name]
		limit := limits.Of(name)
		if asked && limit >= 0 && usage[name]+delta > limit {
			return structs.Errorf(structs.KindTooLarge,
				"The request returned a 413 Request Entity Too Large. This generally means that rate limiting or a "+
					"quota threshold was "+
					"breached.\n\nThe response body:\nProject %s is over a limit for [Resource %s is over limit of %d "+
					"due to current usage %d and delta %d]", p, name, limit, usage[name], delta)
		}
	}
	return nil
}
