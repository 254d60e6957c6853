package image

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Deactivate withholds the data of an active image from everybody but administrators.
func (s *Service) Deactivate(ctx context.Context, caller policy.Caller, id structs.ImageID) error {
	return s.setStatus(ctx, caller, RuleDeactivate, id, images.ImageActive, images.ImageDeactivated)
}

// Reactivate reverses Deactivate.
func (s *Service) Reactivate(ctx context.Context, caller policy.Caller, id structs.ImageID) error {
	return s.setStatus(ctx, caller, RuleReactivate, id, images.ImageDeactivated, images.ImageActive)
}

// setStatus changes the status from one value to another. It succeeds if the image has the new
// status already. The rule's name is the verb in the error.
func (s *Service) setStatus(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.ImageID,
	from, to images.ImageStatus) error {
	_, err := s.edit(ctx, caller, rule, id, noImage(id), func(i *images.Image) error {
		switch i.Status {
		case from:
			i.Status = to
			return nil
		case to:
			return errUnchanged
		}
		return forbidden("Not allowed to %s image in status '%s'", rule.Name(), i.Status)
	})
	return err
}
