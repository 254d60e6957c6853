package volume

import (
	"context"
	"encoding/json"
	"iter"
	"path"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Images is the Image service, of this cluster or an external one. Every compute.Images is one.
type Images interface {
	signature.Source
	// Use returns an image. If it is active, the state has it and hosts can fetch its data.
	Use(ctx context.Context, caller policy.Caller, id string) (*images.Image, error)
	// List returns the images of the caller's image list, and the one with the id also, if not "".
	List(ctx context.Context, caller policy.Caller, also string) (iter.Seq[*images.Image], error)
	// Create registers an image whose data a host will make, and completes its record. undo removes
	// the registration.
	Create(ctx context.Context, caller policy.Caller, i *images.Image) (undo func(), err error)
}

// useImage returns the image with an id, a URL that ends in the id, or a unique name.
func (s *Service) useImage(ctx context.Context, caller policy.Caller, ref string) (*images.Image, error) {
	id := path.Base(ref)
	if !uuids.Valid(id) {
		var err error
		if id, err = s.imageNamed(ctx, caller, ref); err != nil {
			return nil, err
		}
	}
	img, err := s.opts.Images.Use(ctx, caller, id)
	switch {
	case structs.IsKind(err, structs.KindNotFound), structs.IsKind(err, structs.KindForbidden):
		return nil, errNoImage
	case err == nil && img.Status != images.ImageActive:
		return nil, invalidInput("Image %s is not active.", img.ID)
	case err != nil:
		return nil, err
	}
	return img, s.signatures.Verify(ctx, caller.ProjectID, img, nil)
}

var errNoImage = structs.Errorf(structs.KindInvalid, "Invalid image identifier or unable to access requested image.")

func (s *Service) imageNamed(ctx context.Context, caller policy.Caller, name string) (id string, err error) {
	all, err := s.opts.Images.List(ctx, caller, "")
	if err != nil {
		return "", err
	}
	for img := range all {
		if img.Name != name {
			continue
		}
		if id != "" {
			return "", structs.Errorf(structs.KindConflict, "Multiple matches found for '%s', use an ID to be more "+
				"specific.", name)
		}
		id = string(img.ID)
	}
	if id == "" {
		return "", errNoImage
	}
	return id, nil
}

// rootSnapshot returns the snapshot of the root volume if an image has no data and only lists the
// snapshots of an instance's volumes. Otherwise it returns "".
func rootSnapshot(img *images.Image) structs.SnapshotID {
	var mappings []struct {
		BootIndex  json.Number        `json:"boot_index"`
		SnapshotID structs.SnapshotID `json:"snapshot_id"`
	}
	if img.Size != 0 || json.Unmarshal([]byte(img.Properties["block_device_mapping"]), &mappings) != nil {
		return ""
	}
	for _, m := range mappings {
		if m.BootIndex == "0" {
			return m.SnapshotID
		}
	}
	return ""
}
