package fencing

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestOldRecordsGoWithoutARestart(t *testing.T) {
	t.Parallel()
	r, err := Open(t.TempDir())
	require.NoError(t, err)
	admit := func(id string) { require.NoError(t, r.Admit(driver.InstanceRef{InstanceID: id, Generation: 2}, 0)) }
	requireKept := func(id string) {
		require.ErrorIs(t, r.Check(driver.InstanceRef{InstanceID: id, Generation: 1}), driver.ErrConflict)
	}
	longAgo := time.Now().Add(-memory - time.Hour)
	admit("recent")
	for _, id := range []string{"deleted", "running"} {
		admit(id)
		require.NoError(t, os.Chtimes(r.path(id), longAgo, longAgo))
	}
	for _, id := range []string{"first-day", "second-day"} {
		r.swept = longAgo
		admit(id)
		requireKept("running")
	}
	require.NoFileExists(t, r.path("deleted"))
	require.NotContains(t, r.records, "deleted")
	requireKept("recent")
}
