package region_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/region"
)

// contextOfCall returns a context like that of a call from another region.
func contextOfCall(t *testing.T) context.Context {
	server, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(t, err)
	defer server.Close()
	trust := func() map[string][][]byte { return map[string][][]byte{"east": nil, "north": nil} }
	got := make(chan context.Context, 1)
	rpc.Handle(server.Regions(trust), "Region.Test", rpc.ServerOnly,
		func(ctx context.Context, s *string) (*string, error) {
			got <- context.WithoutCancel(ctx)
			return s, nil
		})
	go server.Serve()
	pool := rpc.NewPool(nil).Regions("north", trust)
	defer pool.Close()
	_, err = rpc.Call[string](t.Context(), pool, server.Addr().String(), "Region.Test", new(string))
	require.NoError(t, err)
	return <-got
}

// follow returns what a region makes of a request for an instance before its handler runs.
func (c *cloud) follow(ctx context.Context, user, service, id string) (*http.Response, error) {
	route := map[string]string{"native": "/v1/instances/{id}", "compute": "/compute/v2.1/servers/{id}"}[service]
	r := httptest.NewRequestWithContext(ctx, "GET", "/?stale=true", nil)
	r.Header.Set("X-Auth-Token", user)
	return region.FollowPointer(c.Core, c.LocalPeer)(r, &httpapi.Service{Name: service}, route,
		map[string]string{"id": id})
}

func TestForwardedRequestFollowsNoPointer(t *testing.T) {
	east, _, _ := newClouds(t, 9, 9, 9)
	ctx, own, id := contextOfCall(t), east.run("a", "east", nil), east.run("b", "west", nil)
	answer, err := east.follow(ctx, "alice", "native", id)
	require.NoError(t, err)
	require.Equal(t, []any{307, "?region=west&stale=true"}, []any{answer.StatusCode, answer.Header.Get("Location")})
	_, err = east.follow(ctx, "alice", "compute", id)
	require.ErrorContains(t, err, "is in region west")
	for _, service := range []string{"native", "compute"} {
		for user, id := range map[string]string{"alice": own, "bob": id, "": id} {
			answer, err := east.follow(ctx, user, service, id)
			require.NoError(t, err)
			require.Nil(t, answer)
		}
	}
}

func TestRegionThatIsDownRevealsNoInstance(t *testing.T) {
	east, _, west := newClouds(t, 9, 9, 9)
	west.deaf.Store(true)
	id := east.run("a", "west", nil)
	_, err := east.follow(t.Context(), "alice", "native", id)
	require.ErrorContains(t, err, "region west does not answer")
	answer, err := east.follow(t.Context(), "bob", "native", id)
	require.NoError(t, err)
	require.Nil(t, answer)
}
