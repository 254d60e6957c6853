package native

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

const planImage = "11111111-2222-4333-8444-555555555555"

// newPlanWorld has a flavor of which its host takes two.
func newPlanWorld(t *testing.T, o compute.Options) (*world, *compute.Service) {
	w := newWorld(t)
	w.core.Write(func(tx *state.Txn) {
		instances.PutFlavor(tx, &instances.Flavor{ID: "f", Name: "wide", VCPUs: 1, MemoryMiB: 64, RootGiB: 1,
			EphemeralGiB: 40000, Public: true})
		images.PutImage(tx, &images.Image{ID: planImage, Visibility: "public", Status: images.ImageActive,
			DiskFormat: "raw", ContainerFormat: "bare", Size: 512, SHA512: "sum"})
	})
	storage := volume.New(w.core, volume.Options{Images: compute.ClusterImages(image.New(w.core, image.Options{}))})
	service := compute.New(w.core, o, compute.ClusterVolumes(w.core, storage, compute.Services{}))
	h, err := httpapi.NewHandler(w.core, Services(Options{Compute: service}), httpapi.Options{Auth: w.auth})
	require.NoError(t, err)
	w.srv = httptest.NewServer(h)
	t.Cleanup(w.srv.Close)
	return w, service
}

func (w *world) plan(token, fields string, status int) string {
	w.t.Helper()
	resp := w.request(w.t.Context(), http.MethodPut, "/plan", token,
		`{"flavor_id": "f", "image_id": "`+planImage+`"`+fields+`}`)
	body, err := io.ReadAll(resp.Body)
	require.NoError(w.t, err)
	require.Equal(w.t, status, resp.StatusCode, "%s: %s", fields, body)
	return string(body)
}

func TestPlanRequests(t *testing.T) {
	t.Parallel()
	w, _ := newPlanWorld(t, compute.Options{})
	require.NoError(t, w.volumeHosts().AddStore(w.host.ID))
	w.addVolume("own", "p1")
	index := w.core.Stale().Index()
	for _, c := range []struct {
		token, fields string
		status        int
		want          string
	}{
		{"admin", `, "count": 3`, 200, `"add_hosts":{"like":"node1","count":1}`},
		{"admin", `, "count": 3, "add_hosts": {"like": "node1", "count": 1}`, 200, `"host":"node1+1"`},
		{"admin", `, "count": 1, "without_hosts": ["node1"]`, 200, `"placed":0`},
		{"admin", `, "without_hosts": ["none"]`, 400, "could not be found"},
		{"admin", `, "add_hosts": {"like": "node1", "count": 1001}`, 400, "1 to 1000"},
		{"p1", `, "count": 11`, 200, `"count":11,"placed":2,"quota_allows":10`},
		{"p1", `, "count": 10001`, 400, "1 to 10000"},
		{"p1", `, "count": 0`, 400, "count"},
		{"p1", `, "without_hosts": ["none"]`, 403, "Only administrators"},
		{"p1", `, "add_hosts": {"like": "none", "count": 1}`, 403, "Only administrators"},
		{"p1", `, "hints": {"group": "none"}`, 400, "Instance group none"},
		{"p1", `, "hints": {"same_host": 1}`, 400, "same_host"},
		{"p1", `, "hints": {"same_host": ["` + planImage + `"]}`, 200, `"fits"`},
		{"p1", `, "count": 2, "volumes": [{"size_gib": 5, "boot": true}, {"size_gib": 1}]`, 200, `"fits":true`},
		{"p1", `, "count": 2, "volumes": [{"size_gib": 600}]`, 200, `"placed":1,"quota_allows":2,"refusal"`},
		{"p1", `, "volumes": [{"volume_id": "own"}]`, 200, `"fits":true`},
		{"p2", `, "volumes": [{"volume_id": "own"}]`, 400, "failed to get volume"},
		{"p1", `, "volumes": [{}]`, 400, "invalid volume"},
		{"p1", `, "volumes": [{"volume_id": "own", "boot": true}]`, 400, "invalid boot volume"},
	} {
		body := w.plan(c.token, c.fields, c.status)
		require.Contains(t, body, c.want, c.fields)
		if c.token != "admin" {
			require.NotRegexp(t, "node[12]|"+string(w.host.ID), body, "members see no hosts")
		}
	}
	require.Equal(t, index, w.core.Stale().Index(), "planning writes nothing")
}

func TestTwoSimulationsAtATime(t *testing.T) {
	t.Parallel()
	w, service := newPlanWorld(t, compute.Options{})
	check := func(want int) {
		w.plan("p1", `, "count": 1`, want)
		w.plan("p1", "", http.StatusOK)
		for _, path := range []string{"/capacity", "/capacity/failover"} {
			status, body, _ := w.get(path, "admin")
			require.Equal(t, want, status, body)
		}
	}
	require.NoError(t, service.Simulate(t.Context(), func(ctx context.Context, _ *whatif.Simulation) error {
		check(http.StatusOK)
		return service.Simulate(ctx, func(context.Context, *whatif.Simulation) error {
			check(http.StatusTooManyRequests)
			return nil
		})
	}))
	check(http.StatusOK)
}

func TestPartialAnswersSaySo(t *testing.T) {
	t.Parallel()
	w, _ := newPlanWorld(t, compute.Options{SimulationTime: time.Nanosecond})
	w.create("p1", "one")
	w.core.Drive(nil)
	require.Regexp(t, `"fits":false.*"partial":true`, w.plan("admin", `, "count": 2`, http.StatusOK))
	_, body, _ := w.get("/capacity", "admin")
	require.Contains(t, body, `"partial":true}],"partial":true`)
	_, body, _ = w.get("/capacity/failover", "admin")
	require.Contains(t, body, `"survives":false,"domains":[],"partial":true`)
}
