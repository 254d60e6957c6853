package backup

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// runScans starts the duty in a bubble of synctest. The result returns its error as soon as it is idle.
func (c *cloud) runScans() (failure func() string) {
	runner := &duty.Runner{Logger: hclog.NewNullLogger()}
	c.t.Cleanup(duty.Go(runner.ForLeader(c.ctx, "scans"), c.RunScans))
	return func() string {
		synctest.Wait()
		return runner.Status()[0].LastErr
	}
}

// The clock of the bubble stands still, so no scan here is a regular one or a retry.
func TestChangeOfTheWriterCausesAScan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := target.Options{Name: "store", Dir: t.TempDir()}
		original := cloudAt(t, o)
		id := original.boot()
		original.backUp(id, "data")
		var saved bytes.Buffer
		original.core.Write(func(tx *state.Txn) { require.NoError(t, tx.Persist(&saved)) })
		practice := cloudAt(t, o)
		began := time.Now()
		ofOriginal, ofPractice := original.runScans(), practice.runScans()
		require.Contains(t, ofPractice(), "is written by the cluster")
		require.NotContains(t, ofPractice(), "writer.json", "its deletion would harm the real cloud")

		_, err := practice.core.Restore(practice.ctx, saved.Bytes())
		require.NoError(t, err)
		require.Empty(t, ofPractice())

		require.NoError(t, practice.TakeOver(practice.ctx))
		require.Empty(t, ofOriginal())
		original.begin(id)
		_, err = original.Plan(original.ctx, original.request(id))
		requireKind(t, structs.KindConflict, "is written by a copy", err)
		require.Contains(t, ofOriginal(), "is written by a copy")

		// Another server of the cloud gets the command.
		require.NoError(t, New(original.core, original.Options).TakeOver(original.ctx))
		require.Empty(t, ofOriginal())
		require.Zero(t, time.Since(began))
	})
}

func TestTakeOverNeedsARestoreOfTheWriter(t *testing.T) {
	c := newCloud(t)
	c.backUp(c.boot(), "data")
	other := cloudAt(t, target.Options{Name: "store", Dir: c.dir})
	index := other.core.Stale().Index()
	requireKind(t, structs.KindConflict, "nothing to take over", other.TakeOver(other.ctx))
	require.Equal(t, index, other.core.Stale().Index())

	// A restore of its own state must end, whoever writes to the target.
	other.restoreState()
	requireKind(t, structs.KindConflict, "has taken over, but", other.TakeOver(other.ctx))
	require.NoError(t, c.Scan(c.ctx))
}
