package image

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// AddTag adds a tag to an image. It succeeds if the image has the tag already.
func (s *Service) AddTag(ctx context.Context, caller policy.Caller, id structs.ImageID, tag string) error {
	_, err := s.edit(ctx, caller, RuleModify, id, notFound("Image %s not found.", id), func(i *images.Image) error {
		if !slices.Contains(i.Tags, tag) {
			i.Tags = append(i.Tags, tag)
			slices.Sort(i.Tags)
		}
		if n := len(i.Tags); s.opts.MaxTags >= 0 && n > s.opts.MaxTags {
			return tooLarge("Image tag limit exceeded for image %s: The limit has been exceeded on the number of "+
				"allowed image tags. Attempted: %d, Maximum: %d:", i.ID, n, s.opts.MaxTags)
		}
		return nil
	})
	return err
}

// RemoveTag removes a tag. The error is of KindNotFound if the image does not have it.
func (s *Service) RemoveTag(ctx context.Context, caller policy.Caller, id structs.ImageID, tag string) error {
	_, err := s.edit(ctx, caller, RuleModify, id, notFound("Image %s not found.", id), func(i *images.Image) error {
		at := slices.Index(i.Tags, tag)
		if at < 0 {
			return notFound("Image %s has no tag %s", i.ID, tag)
		}
		i.Tags = slices.Delete(i.Tags, at, at+1)
		return nil
	})
	return err
}
