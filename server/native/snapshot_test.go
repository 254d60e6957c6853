package native

import (
	"math"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

func TestSnapshot(t *testing.T) {
	t.Parallel()
	const path = "/operator/snapshot"
	w := newWorld(t)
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
