package volume

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of QoS specs.
var (
	RuleListQoS   = Policy.Define("volume_extension:qos_specs_manage:get_all", admin)
	RuleShowQoS   = Policy.Define("volume_extension:qos_specs_manage:get", admin)
	RuleCreateQoS = Policy.Define("volume_extension:qos_specs_manage:create", admin)
	RuleUpdateQoS = Policy.Define("volume_extension:qos_specs_manage:update", admin)
	RuleDeleteQoS = Policy.Define("volume_extension:qos_specs_manage:delete", admin)
)

// ListQoS returns all QoS specs. They belong to no project, so the scope has no effect.
func (s *Service) ListQoS(ctx context.Context, caller policy.Caller, _ Scope) (state.Reader, []*volumes.QoS, error) {
	rd, err := s.read(ctx, caller, RuleListQoS)
	if err != nil {
		return nil, nil, err
	}
	return rd, slices.Collect(volumes.AllQoS(rd)), nil
}

// QoS returns QoS specs.
func (s *Service) QoS(ctx context.Context, caller policy.Caller, id string) (*volumes.QoS, error) {
	_, q, err := s.findQoS(ctx, caller, RuleShowQoS, id)
	return q, err
}

func (s *Service) findQoS(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	id string) (state.Reader, *volumes.QoS, error) {
	rd, err := s.read(ctx, caller, rule)
	if err != nil {
		return nil, nil, err
	}
	if q := volumes.GetQoS(rd, id); q != nil {
		return rd, q, nil
	}
	return nil, nil, volumes.NotFound("QoS spec", id)
}

// QoSTypes returns the types that have the QoS specs.
func (s *Service) QoSTypes(ctx context.Context, caller policy.Caller, id string) ([]*volumes.Type, error) {
	rd, _, err := s.findQoS(ctx, caller, RuleListQoS, id)
	if err != nil {
		return nil, err
	}
	return volumes.QoSTypes(rd, id), nil
}

// CreateQoS creates QoS specs. The consumer "" is back-end.
func (s *Service) CreateQoS(ctx context.Context, caller policy.Caller, name, consumer string,
	specs map[string]string) (*volumes.QoS, error) {
	if err := caller.Authorize(RuleCreateQoS, caller.Own()); err != nil {
		return nil, err
	}
	return volumes.QoSPut.Propose(ctx, s.core, &volumes.QoSRequest{ID: nomadlike.NewUUID(), Name: name,
		Consumer: consumer, Specs: volumes.MapEdit{Set: specs}, Now: now()})
}

// UpdateQoS adds or overwrites keys of QoS specs. The consumer "" keeps the old one. Guests get new
// limits when they start or attach a volume.
func (s *Service) UpdateQoS(ctx context.Context, caller policy.Caller, id, consumer string,
	specs map[string]string) error {
	return proposeAs(ctx, s, caller, RuleUpdateQoS, volumes.QoSPut, &volumes.QoSRequest{ID: id, Consumer: consumer,
		Specs: volumes.MapEdit{Set: specs}})
}

// DeleteQoSKeys removes keys from QoS specs.
func (s *Service) DeleteQoSKeys(ctx context.Context, caller policy.Caller, id string, keys []string) error {
	return proposeAs(ctx, s, caller, RuleDeleteQoS, volumes.QoSPut, &volumes.QoSRequest{ID: id,
		Specs: volumes.MapEdit{Delete: keys}})
}

// LinkQoS gives a type QoS specs.
func (s *Service) LinkQoS(ctx context.Context, caller policy.Caller, id string, t structs.VolumeTypeID) error {
	return proposeAs(ctx, s, caller, RuleUpdateQoS, volumes.QoSLink,
		&volumes.QoSLinkRequest{ID: id, TypeID: t, Now: now()})
}

// UnlinkQoS takes QoS specs from a type; "" is all types.
func (s *Service) UnlinkQoS(ctx context.Context, caller policy.Caller, id string, t structs.VolumeTypeID) error {
	return proposeAs(ctx, s, caller, RuleUpdateQoS, volumes.QoSLink, &volumes.QoSLinkRequest{ID: id, TypeID: t,
		Unlink: true, Now: now()})
}

// DeleteQoS deletes QoS specs. force allows it while types have them.
func (s *Service) DeleteQoS(ctx context.Context, caller policy.Caller, id string, force bool) error {
	return proposeAs(ctx, s, caller, RuleDeleteQoS, volumes.QoSDelete, &volumes.QoSDeleteRequest{ID: id, Force: force,
		Now: now()})
}
