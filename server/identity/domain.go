package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of domains.
var (
	RuleCreateDomain = policy.Define("identity:create_domain", Admin)
	RuleUpdateDomain = policy.Define("identity:update_domain", Admin)
	RuleDeleteDomain = policy.Define("identity:delete_domain", Admin)
)

// CreateDomain creates a domain; an id of "" selects a random one. apply sets its values.
func (s *Service) CreateDomain(ctx context.Context, caller policy.Caller, id structs.DomainID,
	apply func(*identities.Domain) error) (*identities.Domain, error) {
	if err := caller.Authorize(RuleCreateDomain, caller.Own()); err != nil {
		return nil, err
	}
	return s.createDomain(ctx, id, apply)
}

func (s *Service) createDomain(ctx context.Context, id structs.DomainID,
	apply func(*identities.Domain) error) (*identities.Domain, error) {
	if id == "" {
		id = structs.DomainID(nomadlike.NewHexID())
	}
	d := identities.Domain{ID: id, Enabled: true}
	if err := apply(&d); err != nil {
		return nil, err
	}
	return identities.DomainWrite.Propose(ctx, s.core, &identities.DomainWriteRequest{Domain: d})
}

// UpdateDomain changes a domain. Disabling it invalidates the tokens of its users and projects.
func (s *Service) UpdateDomain(ctx context.Context, caller policy.Caller, id structs.DomainID,
	change Change[*identities.Domain]) (*identities.Domain, error) {
	if err := caller.Authorize(RuleUpdateDomain, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.Domain, error) {
		d := identities.GetDomain(st, id)
		if d == nil {
			return nil, NotFound("domain", id)
		}
		return s.updateDomain(ctx, d, change)
	})
}

func (s *Service) updateDomain(ctx context.Context, old *identities.Domain,
	change Change[*identities.Domain]) (*identities.Domain, error) {
	if old.Immutable == identities.Yes && !change.MakesMutable {
		return nil, errImmutable("domain", string(old.ID))
	}
	d := *old
	if err := change.Apply(&d); err != nil {
		return nil, err
	}
	if old.Enabled && !d.Enabled {
		d.TokensFrom = s.Time()
	}
	_, err := identities.DomainWrite.Propose(ctx, s.core, &identities.DomainWriteRequest{
		Domain: d, Index: old.ModifyIndex})
	return &d, err
}

// DeleteDomain removes a domain, which has to be disabled, with all that is in it.
func (s *Service) DeleteDomain(ctx context.Context, caller policy.Caller, id structs.DomainID) error {
	if err := caller.Authorize(RuleDeleteDomain, caller.Own()); err != nil {
		return err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	d := identities.GetDomain(st, id)
	if d == nil {
		return NotFound("domain", id)
	}
	return s.deleteDomain(ctx, d)
}

func (s *Service) deleteDomain(ctx context.Context, d *identities.Domain) error {
	if d.Immutable == identities.Yes {
		return errImmutableDelete("domain", string(d.ID))
	}
	_, err := identities.DomainDelete.Propose(ctx, s.core, &identities.DomainDeleteRequest{ID: d.ID})
	return err
}
