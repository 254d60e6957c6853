package placement

import (
	"context"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var customPattern = lazyregexp.New(`^CUSTOM_[A-Z0-9_]{1,248}$`)

// knownTraits returns all traits, each with whether a provider has it.
func knownTraits(st state.Reader) map[string]bool {
	out := map[string]bool{}
	for _, t := range slices.Concat(providers.StandardTraits(), providers.CustomTraits(st)) {
		out[t] = false
	}
	maps.Copy(out, providers.TraitsInUse(st))
	return out
}

// unknownTrait returns the first of the names that is not a trait; ok is false if all are.
func unknownTrait(st state.Reader, names []string) (name string, ok bool) {
	if len(names) == 0 {
		return "", false
	}
	known := knownTraits(st)
	for _, name := range names {
		if _, ok := known[name]; !ok {
			return name, true
		}
	}
	return "", false
}

// Traits returns all traits, each with whether a provider has it.
func (s Service) Traits(ctx context.Context, caller policy.Caller) (map[string]bool, error) {
	st, err := s.read(ctx, caller, RuleListTraits)
	if err != nil {
		return nil, err
	}
	return knownTraits(st), nil
}

// CheckTrait returns KindNotFound unless a trait exists.
func (s Service) CheckTrait(ctx context.Context, caller policy.Caller, name string) error {
	st, err := s.read(ctx, caller, RuleShowTrait)
	if err != nil {
		return err
	}
	if _, unknown := unknownTrait(st, []string{name}); unknown {
		return notFound("No such trait(s): %s.", name)
	}
	return nil
}

// CreateTrait creates a custom trait, and reports whether it is new.
func (s Service) CreateTrait(ctx context.Context, caller policy.Caller, name string) (bool, error) {
	if err := authorize(caller, RuleUpdateTrait); err != nil {
		return false, err
	}
	if !customPattern.MatchString(name) {
		return false, invalid(`The trait is invalid. A valid trait must be no longer than 255 characters, start ` +
			`with the prefix "CUSTOM_" and use following characters: "A"-"Z", "0"-"9" and "_"`)
	}
	return providers.CreateTrait.Propose(ctx, s.core, &providers.NameRequest{Name: name})
}

// DeleteTrait deletes a custom trait.
func (s Service) DeleteTrait(ctx context.Context, caller policy.Caller, name string) error {
	if err := authorize(caller, RuleDeleteTrait); err != nil {
		return err
	}
	if slices.Contains(providers.StandardTraits(), name) {
		return invalid("Cannot delete standard trait %s.", name)
	}
	_, err := providers.DeleteTrait.Propose(ctx, s.core, &providers.NameRequest{Name: name})
	return err
}

// SetTraits replaces the traits of a provider.
func (s Service) SetTraits(ctx context.Context, caller policy.Caller,
	r providers.SetTraitsRequest) (*providers.View, error) {
	st, err := s.read(ctx, caller, RuleUpdateProviderTraits)
	if err != nil {
		return nil, err
	}
	if providers.Get(st, r.ID) == nil {
		return nil, providers.NotFound(r.ID)
	}
	if name, unknown := unknownTrait(st, slices.DeleteFunc(slices.Clone(r.Traits), providers.Custom)); unknown {
		return nil, invalid("No such trait %s", name)
	}
	r.Now = now()
	return providers.SetTraits.Propose(ctx, s.core, &r)
}

// DeleteTraits removes all traits from a provider, except those that a host's client reports.
func (s Service) DeleteTraits(ctx context.Context, caller policy.Caller, id structs.ProviderID) error {
	if err := authorize(caller, RuleDeleteProviderTraits); err != nil {
		return err
	}
	_, err := providers.SetTraits.Propose(ctx, s.core, &providers.SetTraitsRequest{ID: id, Now: now()})
	return err
}
