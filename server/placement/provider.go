package placement

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ProviderFilter selects providers. One provider must meet the whole group, whose suffix is ignored.
type ProviderFilter struct {
	Group
	Name *string
	ID   structs.ProviderID
}

// Providers returns the providers that match a filter. Unknown traits and classes are KindInvalid.
func (s Service) Providers(ctx context.Context, caller policy.Caller, f ProviderFilter) ([]*providers.View, error) {
	st, err := s.read(ctx, caller, RuleListProviders)
	if err != nil {
		return nil, err
	}
	if err := checkGroups(st, f.Group); err != nil {
		return nil, err
	}
	var tree structs.ProviderID
	if v := providers.Get(st, f.InTree); v != nil {
		tree = v.RootID
	}
	return slices.DeleteFunc(providers.All(st), func(v *providers.View) bool {
		return f.Name != nil && *f.Name != v.Name || f.ID != "" && f.ID != v.ID ||
			f.InTree != "" && tree != v.RootID || !f.metBy(v)
	}), nil
}

// Provider returns a provider with its inventories, usage, traits and aggregates. rule is that of the
// part which the caller asks for.
func (s Service) Provider(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	id structs.ProviderID) (*providers.View, error) {
	st, err := s.read(ctx, caller, rule)
	if err != nil {
		return nil, err
	}
	if v := providers.Get(st, id); v != nil {
		return v, nil
	}
	return nil, providers.NotFound(id)
}

// CreateProvider creates a provider. It chooses the id if the request has none.
func (s Service) CreateProvider(ctx context.Context, caller policy.Caller,
	r providers.CreateRequest) (*providers.View, error) {
	if err := authorize(caller, RuleCreateProvider); err != nil {
		return nil, err
	}
	r.ID, r.Now = cmp.Or(r.ID, structs.ProviderID(nomadlike.NewUUID())), now()
	return providers.Create.Propose(ctx, s.core, &r)
}

// UpdateProvider renames or moves a provider.
func (s Service) UpdateProvider(ctx context.Context, caller policy.Caller,
	r providers.UpdateRequest) (*providers.View, error) {
	if err := authorize(caller, RuleUpdateProvider); err != nil {
		return nil, err
	}
	r.Now = now()
	return providers.Update.Propose(ctx, s.core, &r)
}

// DeleteProvider deletes a provider.
func (s Service) DeleteProvider(ctx context.Context, caller policy.Caller, id structs.ProviderID) error {
	if err := authorize(caller, RuleDeleteProvider); err != nil {
		return err
	}
	_, err := providers.Delete.Propose(ctx, s.core, &providers.DeleteRequest{ID: id})
	return err
}

// SetAggregates replaces the aggregates of a provider.
func (s Service) SetAggregates(ctx context.Context, caller policy.Caller,
	r providers.SetAggregatesRequest) (*providers.View, error) {
	if err := authorize(caller, RuleUpdateAggregates); err != nil {
		return nil, err
	}
	r.Now = now()
	return providers.SetAggregates.Propose(ctx, s.core, &r)
}
