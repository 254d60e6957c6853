package config

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
)

func TestRestoredCloudOnlyReadsExternalServices(t *testing.T) {
	t.Parallel()
	const id = "70a599e0-31e7-49b7-b260-868f441e862b"
	var deletions atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case strings.HasSuffix(r.URL.Path, "/auth/tokens"):
			w.Header().Set("X-Subject-Token", "token")
			w.WriteHeader(http.StatusCreated)
			_, _ = w.Write([]byte(`{"token": {"catalog": []}}`))
		case r.Method == http.MethodGet:
			_, _ = w.Write([]byte(`{"port": {}, "volume": {}}`))
		default:
			deletions.Add(1)
			w.WriteHeader(http.StatusNoContent)
		}
	}))
	defer server.Close()
	ctx, logger := t.Context(), hclog.NewNullLogger()
	core := coretest.New()
	external := External{Endpoint: server.URL, AuthURL: server.URL + "/v3", Username: "u", Password: "p", Project: "p"}
	image := &Image{External: external, FallbackEndpoints: []string{server.URL + "/second"}}
	glance, err := image.Client(core.Stale, logger)
	require.NoError(t, err)
	cinder, err := (&ServerVolume{External: external}).Client(core.Stale, logger)
	require.NoError(t, err)
	networks, err := (&ServerNetwork{External: external}).Client(core.Stale, logger)
	require.NoError(t, err)
	core.Write(func(tx *state.Txn) {
		images.PutImage(tx, &images.Image{ID: id, External: true, Status: images.ImageDeleted})
		backups.Restored(tx)
	})

	require.NoError(t, glance.Check(ctx), "a login and a read")
	_, err = cinder.As("user").Volume(ctx, id)
	require.NoError(t, err)
	ports, err := networks.Own(ctx)
	require.NoError(t, err)
	_, err = neutron.Show[neutron.Port](ctx, ports, id)
	require.NoError(t, err)
	deleteAll := func() []error {
		return []error{glance.NewKeeper().Round(ctx, core.Stale(), core), cinder.As("user").DeleteVolume(ctx, id),
			neutron.Delete[neutron.Port](ctx, ports, id)}
	}
	for _, err := range deleteAll() {
		require.ErrorIs(t, err, backups.ErrAwaitsTakeOver)
		require.NotContains(t, err.Error(), server.URL, "members see the error")
	}
	require.Zero(t, deletions.Load())

	core.Write(func(tx *state.Txn) { backups.TakeOver(tx, 1) })
	require.Equal(t, make([]error, 3), deleteAll())
	require.EqualValues(t, 3, deletions.Load())
}
