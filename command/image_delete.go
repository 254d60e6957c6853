package command

import (
	"context"

	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "image delete", usage: "[options] ID|NAME", synopsis: "Delete an image", agent: true, min: 1, max: 1,
			prose: "Deletes an image. Instances that were made from it keep running. There is no confirmation.",
			run:   runImageDelete,
		}
	})
}

func runImageDelete(ctx context.Context, s *session, args []string) error {
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	glance, err := c.image()
	if err != nil {
		return err
	}
	image, err := findImage(ctx, glance, args[0])
	if err != nil {
		return err
	}
	if err := images.Delete(ctx, glance, image.ID).ExtractErr(); err != nil {
		return friendly(err)
	}
	s.notef("Deleted: image %s (%s).", printable(image.Name), image.ID)
	return nil
}
