package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

type recheckKey struct{}

// WithRecheck returns a context with which the service calls check before each write, and gives up
// on an error. A request that waited for a hash, or is repeated after a conflict, could otherwise
// undo the revocation of its own token.
func WithRecheck(ctx context.Context, check func() error) context.Context {
	return context.WithValue(ctx, recheckKey{}, check)
}

// recheckingCore implements WithRecheck.
type recheckingCore struct{ nomadlike.Core }

func (c recheckingCore) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if check, ok := ctx.Value(recheckKey{}).(func() error); ok {
		if err := check(); err != nil {
			return 0, nil, err
		}
	}
	return c.Core.Propose(ctx, typ, body)
}
