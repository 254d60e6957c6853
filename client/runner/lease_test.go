package runner

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Work from before a gap in the lease begins only if the cluster sends it again.
func TestStepWaitsForWorkOfThePresentTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newRig(t, noImages{}, 0)
		g.r.cfg.Admit = func(_ context.Context, _ structs.InstanceID, _ instances.StepName,
			term uint64) (context.Context, error) {
			if term != 2 {
				return nil, ErrNoLease
			}
			return context.Background(), nil
		}
		w := work("a", instances.OpBuild, instances.StepSpawn)
		g.r.DoInTerm(w, 1)
		synctest.Wait()
		require.Zero(t, g.d.count("create"))
		require.Empty(t, g.outcomes)
		g.r.DoInTerm(w, 2)
		require.Empty(t, next(t, g.outcomes).Error)
		require.Equal(t, 1, g.d.count("create"))
	})
}
