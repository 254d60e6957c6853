package compute

import (
	"context"
	"io"
	"iter"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ClusterImages returns this cluster's own Image service for Compute.
func ClusterImages(s *image.Service) Images { return clusterImages{s} }

type clusterImages struct{ service *image.Service }

func lowerID(id string) structs.ImageID { return structs.ImageID(strings.ToLower(id)) }

// imageError gives an error of KindNotFound the message of Nova.
func imageError(err error) error {
	if structs.IsKind(err, structs.KindNotFound) {
		return structs.Errorf(structs.KindNotFound, "Image not found.")
	}
	return err
}

// Show implements Images.
func (c clusterImages) Show(ctx context.Context, caller policy.Caller, id string) (*images.Image, error) {
	i, err := c.service.Show(ctx, caller, lowerID(id))
	return i, imageError(err)
}

// Use implements Images. As in Nova it needs the rule get_image: the servers give the data to hosts
// by themselves, so that download_image is for downloads through the Image API alone.
func (c clusterImages) Use(ctx context.Context, caller policy.Caller, id string) (*images.Image, error) {
	return c.Show(ctx, caller, id)
}

// Data implements Images.
func (c clusterImages) Data(ctx context.Context, img *images.Image) (io.ReadCloser, error) {
	return c.service.Data(ctx, img)
}

// List implements Images.
func (c clusterImages) List(ctx context.Context, caller policy.Caller, also string) (iter.Seq[*images.Image], error) {
	return c.service.All(ctx, caller, structs.ImageID(also))
}

// ChangeProperties implements Images.
func (c clusterImages) ChangeProperties(ctx context.Context, caller policy.Caller, id string,
	edit func(map[string]string) error) error {
	if _, err := c.Show(ctx, caller, id); err != nil { // Nova reads an image before it changes it
		return err
	}
	return c.service.ChangeProperties(ctx, caller, lowerID(id), edit)
}

// Delete implements Images.
func (c clusterImages) Delete(ctx context.Context, caller policy.Caller, id string) error {
	return imageError(c.service.Delete(ctx, caller, lowerID(id)))
}

// Create implements Images. The operation that makes the data writes the record, so there is
// nothing to undo.
func (c clusterImages) Create(_ context.Context, caller policy.Caller, i *images.Image) (undo func(), err error) {
	return func() {}, c.service.AuthorizeSnapshot(caller, i)
}

// Endpoint implements Images: the Image API is served at the address that the client used.
func (clusterImages) Endpoint() string { return "" }
