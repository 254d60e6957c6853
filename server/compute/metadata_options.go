package compute

import (
	"context"
	"crypto/rand"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// keyed returns valid options with a new key.
func keyed(o instances.MetadataOptions) (*instances.MetadataOptions, error) {
	if o.HopLimit < 0 || o.HopLimit > 64 {
		return nil, invalid("Invalid hop limit %d (want 1 to 64).", o.HopLimit)
	}
	o.Key = []byte(rand.Text())
	return &o, nil
}

// takeMetadataOptions sets the options of a new instance. If they restrict the service, the instance gets a
// config drive, because cloud-init sends no token to OpenStack.
func takeMetadataOptions(spec *CreateSpec, ins *instances.Instance) (err error) {
	if spec.MetadataOptions != nil {
		ins.MetadataOptions, err = keyed(*spec.MetadataOptions)
		ins.ConfigDrive = ins.ConfigDrive || spec.MetadataOptions.Restricts()
	}
	return err
}

// SetMetadataOptions changes how the metadata service answers a guest. It adds no config drive. The error is
// structs.IsChanged if the instance changes between the read and the commit of the caller's batch.
func (s *Service) SetMetadataOptions(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	o instances.MetadataOptions) error {
	_, ins, err := s.Instance(ctx, caller, RuleUpdate, id)
	if err != nil {
		return err
	}
	valid, err := keyed(o)
	if err == nil {
		_, err = commands.MetadataOptionsSet.Propose(ctx, s.core, &instances.MetadataOptionsRequest{ID: ins.ID,
			IfIndex: ins.ModifyIndex, Options: *valid, Admin: caller.IsAdmin(), Now: s.Time()})
	}
	return err
}
