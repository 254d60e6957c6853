package image

import (
	"cmp"
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Register creates an active, private image of the caller's project. i has its name, formats, minimums and
// properties, and gets its id. The image has the data of source, which the caller must be allowed to download,
// or none if source is "".
func (s *Service) Register(ctx context.Context, caller policy.Caller, i *images.Image, source structs.ImageID) error {
	now := structs.TimeOf(time.Now())
	i.ID, i.ProjectID, i.Visibility = structs.ImageID(nomadlike.NewUUID()), caller.ProjectID, "private"
	i.CreatedAt, i.UpdatedAt = now, now
	rd, err := s.core.Read(ctx)
	if err == nil && source != "" {
		err = access{caller}.authorize(rd, RuleDownload, images.GetImage(rd, source), noImage(source))
	}
	if err := cmp.Or(err, s.AuthorizeSnapshot(caller, i), s.checkLimits(&images.Image{}, i)); err != nil {
		return err
	}
	_, err = images.ImageRegister.Propose(ctx, s.core, &images.ImageRegisterRequest{Source: source,
		ImageCreateRequest: images.ImageCreateRequest{Image: *i, Limits: s.limits(rd, i.ProjectID)}})
	return err
}
