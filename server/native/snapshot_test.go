package native

import (
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestSnapshot(t *testing.T) {
	t.Parallel()
	const path = "/operator/snapshot"
	w := newWorld(t)
	blobs, err := blob.Open(t.TempDir(), nil)
	require.NoError(t, err)
	w.core.BlobStore = blob.Single{Store: blobs}
	put := func(query, token, file string) int {
		return w.request(t.Context(), http.MethodPut, path+query, token, file).StatusCode
	}
	_, idle, _ := w.get(path, "admin")
	require.WithinDuration(t, time.Now(), backups.Last(w.core.Stale(), math.MaxInt64).Time(), time.Minute)
	id := w.create("p1", "building")
	_, busy, _ := w.get(path, "admin")
	for token, want := range map[string]int{"": 401, "p1": 403} {
		code, _, _ := w.get(path, token)
		require.Equal(t, want, code)
		require.Equal(t, want, put("", token, idle))
	}
	for _, damaged := range []string{"", "text", idle[:25], idle[:len(idle)-1], idle[:30] + "?" + idle[31:]} {
		require.Equal(t, 400, put("", "admin", damaged))
	}
	require.NotNil(t, instances.GetInstance(w.core.Stale(), id))

	require.Equal(t, 200, put("", "admin", idle))
	require.Equal(t, 409, put("", "admin", busy))
	require.Nil(t, instances.GetInstance(w.core.Stale(), id))
	require.Equal(t, 409, put("?allow_authority=true&allow_other_cluster=true", "admin", busy))
	require.Equal(t, 200, put("?allow_running=true", "admin", busy))
	require.Equal(t, 200, put("?force=true", "admin", busy))
	require.NotNil(t, instances.GetInstance(w.core.Stale(), id))
}

func TestRestoreKeepsThePresentState(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	w, dir := newWorld(t), filepath.Join(t.TempDir(), "blobs")
	blobs, err := blob.Open(dir, nil)
	require.NoError(t, err)
	w.core.BlobStore = blob.Single{Store: blobs}
	send := func(method, path, body string) int {
		return w.request(t.Context(), method, "/operator/"+path, "admin", body).StatusCode
	}
	_, old, _ := w.get("/operator/snapshot", "admin")
	id := w.create("p1", "later")
	require.Equal(t, 200, send(http.MethodPut, "snapshot", old))
	first := slices.Collect(backups.KeptStates(w.core.Stale()))[0]
	require.Equal(t, 200, send(http.MethodPut, "snapshot", old), "a repetition displaces no kept state")
	removed, err := blob.CollectUnneeded(w.core.Stale(), blobs, -time.Hour, nil)
	require.NoError(t, err)
	require.Empty(t, removed)
	_, list, _ := w.get("/operator/kept-states", "admin")
	require.Contains(t, list, first.ID)
	require.NotContains(t, list, first.Passphrase)

	require.Equal(t, 200, send(http.MethodPost, "kept-states/"+first.ID+"/restore?allow_running=true", ""))
	require.NotNil(t, instances.GetInstance(w.core.Stale(), id))
	require.Len(t, slices.Collect(backups.KeptStates(w.core.Stale())), 3)
	_, err = blob.CollectUnneeded(w.core.Stale(), blobs, -time.Hour, nil)
	require.NoError(t, err)
	_, err = backups.DeleteKeptState.Propose(t.Context(), w.core, &backups.IDRequest{ID: first.ID})
	require.NoError(t, err)
	require.Equal(t, 404, send(http.MethodPost, "kept-states/"+first.ID+"/restore", ""))
	removed, err = blob.CollectUnneeded(w.core.Stale(), blobs, -time.Hour, nil)
	require.NoError(t, err)
	require.Equal(t, []string{first.SHA512}, removed)

	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.WriteFile(dir, nil, 0o600))
	require.Equal(t, 409, send(http.MethodPut, "snapshot", old))
	require.NotNil(t, instances.GetInstance(w.core.Stale(), id))
	require.Equal(t, 200, send(http.MethodPut, "snapshot?allow_no_return=true", old))
}

func TestRestoreOntoNewMachineChecksTheClock(t *testing.T) {
	t.Parallel()
	const path, wrongBy = "/operator/snapshot", 40 * 24 * time.Hour
	w := newWorld(t)
	blobs, err := blob.Open(t.TempDir(), nil)
	require.NoError(t, err)
	w.core.BlobStore = blob.Single{Store: blobs}
	_, saved, _ := w.get(path, "admin")
	// stepAfter restores on a server of a cluster, and returns the step that it sees after a restart.
	stepAfter := func(cluster string, ahead time.Duration) time.Duration {
		w.core.Write(func(tx *state.Txn) {
			own := *settings.GetClusterSettings(tx)
			own.ClusterID = cluster
			settings.PutClusterSettings(tx, &own)
		})
		wall, file := func() time.Time { return time.Now().Add(ahead) }, filepath.Join(t.TempDir(), clock.File)
		w.core.Guard = clock.New(wall, file)
		require.NoError(t, w.core.Guard.Record())
		require.Equal(t, 200, w.request(t.Context(), http.MethodPut, path, "admin", saved).StatusCode)
		step := clock.New(wall, file).Status().Step
		_, trusted := w.core.Guard.Trusted()
		require.Equal(t, step == 0, trusted)
		return step
	}
	require.Zero(t, stepAfter(settings.GetClusterSettings(w.core.Stale()).ClusterID, wrongBy),
		"the cluster has seen the time pass since its own backup")
	require.Zero(t, stepAfter("new", 0))
	require.InDelta(t, wrongBy, stepAfter("new", wrongBy), float64(clock.MaxStep))
}
