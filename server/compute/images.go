package compute

import (
	"context"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Images is the Image service that Compute uses: this cluster's own or an external Glance. The
// Image service authorizes the caller. It returns KindNotFound for an image that the caller may not
// see, and KindForbidden for an action that the caller may not take.
type Images interface {
	signature.Source
	// Show returns an image.
	Show(ctx context.Context, caller policy.Caller, id string) (*images.Image, error)
	// Use returns an image to build an instance from. If the image is active, hosts can fetch its
	// data from then on.
	Use(ctx context.Context, caller policy.Caller, id string) (*images.Image, error)
	// List returns the images that the caller's image list has, newest first: without hidden images
	// and other projects' community images. The image with the id also, if not "", is included if
	// the caller may see it.
	List(ctx context.Context, caller policy.Caller, also string) (iter.Seq[*images.Image], error)
	// ChangeProperties edits an image's properties without losing concurrent changes. It calls edit
	// with a copy of the newest properties, again if the image changed meanwhile. An error of edit
	// is returned and nothing changes.
	ChangeProperties(ctx context.Context, caller policy.Caller, id string,
		edit func(properties map[string]string) error) error
	// Delete removes an image. A protected image is KindForbidden.
	Delete(ctx context.Context, caller policy.Caller, id string) error
	// Create registers an image whose data a host will make, and completes its record. Compute
	// writes the record to the state with the operation that makes the data; undo removes the
	// registration if that fails.
	Create(ctx context.Context, caller policy.Caller, i *images.Image) (undo func(), err error)
	// Endpoint returns the URL of an external service, without a version and a final slash, or ""
	// for this cluster's own, which has the address that the client used.
	Endpoint() string
}
