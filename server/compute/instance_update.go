package compute

import (
	"context"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// UpdateSpec describes changes to an instance's record. nil keeps an attribute.
type UpdateSpec struct {
	Name        *string
	Description Change[*string]
	Hostname    *string
	AccessIPv4  *string
	AccessIPv6  *string
	DiskConfig  *string // AUTO or MANUAL
	PinnedZone  *string // where later moves may take the instance; "" is any zone
}

// Update changes an instance's record. As in Nova neither a lock nor a state forbids it.
func (s *Service) Update(ctx context.Context, caller policy.Caller, id structs.InstanceID, spec UpdateSpec) error {
	_, ins, err := s.Instance(ctx, caller, RuleUpdate, id)
	if err != nil {
		return err
	}
	if spec.PinnedZone != nil {
		if _, err := commands.InstancePin.Propose(ctx, s.core, &instances.InstancePinRequest{ID: ins.ID,
			Zone: *spec.PinnedZone, Now: s.Time()}); err != nil {
			return err
		}
	}
	_, err = commands.InstanceUpdate.Propose(ctx, s.core, &instances.InstanceUpdateRequest{ID: ins.ID, Name: spec.Name,
		SetDescription: spec.Description.Set, NewDescription: spec.Description.Value, Hostname: spec.Hostname,
		AccessIPv4: spec.AccessIPv4, AccessIPv6: shortIPv6(spec.AccessIPv6), DiskConfig: spec.DiskConfig,
		Now: s.Time()})
	return err
}

// shortIPv6 returns an address in its canonical form. Other text, and nil, stay as they are.
func shortIPv6(text *string) *string {
	if text == nil {
		return nil
	}
	if a, err := netip.ParseAddr(*text); err == nil {
		return new(a.String())
	}
	return text
}
