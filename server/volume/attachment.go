package volume

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/volumes"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of attachments.
var (
	RuleCreateAttachment = Policy.DefineForTarget("volume:attachment_create", member)

	ruleMultiattachBootable = Policy.DefineForTarget("volume:multiattach_bootable_volume", member)
)

// Attachable returns a volume that the caller may attach. The command that attaches it checks its
// status.
func (s *Service) Attachable(ctx context.Context, caller policy.Caller, id structs.VolumeID) (*volumes.Volume, error) {
	v, err := s.volume(ctx, caller, id, RuleCreateAttachment)
	if err == nil && v.Multiattach && v.Bootable && v.Status != volumes.Available {
		err = caller.Authorize(ruleMultiattachBootable, Owner(v))
	}
	if err != nil {
		return nil, err
	}
	return v, nil
}
