package rpc

import (
	"context"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The leader applies its own rule to the original caller, so a follower with an old state cannot
// grant access. Only a server can name that caller.
func TestForwardedCallKeepsItsCaller(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	serverTLS, err := NewTLS(ca.issue(t, "server.r.kilonova"))
	require.NoError(t, err)
	clientTLS, err := NewTLS(ca.issue(t, "client.r.kilonova"))
	require.NoError(t, err)
	servers, client := NewPool(serverTLS), NewPool(clientTLS)
	t.Cleanup(servers.Close)
	t.Cleanup(client.Close)
	start := func(verdict error, f func(context.Context, *echo) (*echo, error)) string {
		s, err := NewServer("127.0.0.1:0", serverTLS, hclog.NewNullLogger())
		require.NoError(t, err)
		t.Cleanup(s.Close)
		Handle(s, "Forgotten", AnyAgent, f)
		Handle(s, "Beat", AnyAgent, f)
		Authorize(s, "Beat", func(context.Context, Identity, *echo) error { return verdict })
		go s.Serve()
		return s.Addr().String()
	}
	leader := start(structs.Errorf(structs.KindForbidden, "locked out"),
		func(_ context.Context, e *echo) (*echo, error) { return e, nil })
	follower := start(nil, func(ctx context.Context, e *echo) (*echo, error) {
		return Call[echo](ctx, servers, leader, "Beat", e)
	})

	_, err = Call[echo](t.Context(), servers, follower, "Beat", &echo{})
	require.NoError(t, err)
	_, err = Call[echo](t.Context(), client, follower, "Beat", &echo{})
	require.ErrorContains(t, err, "locked out")
	forged := context.WithValue(t.Context(), hostCallKey{}, &hostCall{"Beat", Identity{Server: true}})
	_, err = Call[echo](forged, client, leader, "Beat", &echo{})
	require.ErrorContains(t, err, "locked out")
	_, err = Call[echo](t.Context(), client, leader, "Forgotten", &echo{})
	require.ErrorContains(t, err, "only be called by servers", "a method without a rule")
}
