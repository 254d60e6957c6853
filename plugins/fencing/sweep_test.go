package fencing

import (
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
	admit("deleted")
	admit("running")
	r.swept = longAgo
	admit("first-week")
	require.FileExists(t, r.path("deleted"), "its last use may have been just now")
	requireKept("running")
	admit("recent")
	r.swept = longAgo
	admit("second-week")
	requireKept("running")
	requireKept("second-week")
	require.NoFileExists(t, r.path("deleted"))
	require.NotContains(t, r.records, "deleted")
	requireKept("recent")
}
