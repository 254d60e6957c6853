package placement

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Consumer types with a special meaning.
const (
	AllConsumers     = "all"     // selects all types, as one
	UnknownConsumers = "unknown" // the type of consumers that were created without one
)

// Usage is the sum of the allocations of some consumers.
type Usage struct {
	Used      map[string]int64
	Consumers int
}

// Usages returns the usage of a project by consumer type. user and consumerType select consumers,
// unless they are "".
func (s Service) Usages(ctx context.Context, caller policy.Caller, project structs.ProjectID, user structs.UserID,
	consumerType string) (map[string]*Usage, error) {
	if err := caller.Authorize(RuleUsages, policy.Target{ProjectID: project, UserID: user}); err != nil {
		return nil, err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	out, counted := map[string]*Usage{}, map[structs.ConsumerID]bool{}
	for _, c := range providers.ConsumersOfProject(st, project) {
		kind := cmp.Or(c.Type, UnknownConsumers)
		if consumerType == AllConsumers {
			kind = AllConsumers
		}
		if user != "" && c.UserID != user || consumerType != "" && kind != consumerType {
			continue
		}
		if out[kind] == nil {
			out[kind] = &Usage{Used: map[string]int64{}}
		}
		if !counted[c.ID] {
			counted[c.ID] = true
			out[kind].Consumers++
		}
		for _, a := range c.Allocations {
			out[kind].Used[a.Class] += a.Amount
		}
	}
	return out, nil
}
