// Package placement is the Placement service: resource providers, their inventories, traits and
// aggregates, and allocations. It works on the scheduler's own records; see nomadlike/entity/providers.
package placement

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Service has the functions of the Placement API. Each authorizes its caller.
type Service struct {
	core nomadlike.Core
}

// New returns the service of a cluster.
func New(core nomadlike.Core) Service { return Service{core} }

// read authorizes the caller and returns the newest state.
func (s Service) read(ctx context.Context, caller policy.Caller, rule *policy.Rule) (state.Reader, error) {
	if err := authorize(caller, rule); err != nil {
		return nil, err
	}
	return s.core.Read(ctx)
}

func authorize(caller policy.Caller, rule *policy.Rule) error {
	return caller.Authorize(rule, caller.Own())
}

func now() structs.Time { return structs.TimeOf(time.Now()) }

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

func notFound(format string, args ...any) error {
	return structs.Errorf(structs.KindNotFound, format, args...)
}
