package job

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

func TestMarkedSubmissionCanBeRepeated(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		spec.Type, spec.Groups[0].Update = "batch", nil
		p, err := c.Plan(c.ctx, alice, spec)
		require.NoError(t, err)
		mark := jobs.RolloutMark{ID: "first", Region: "east", Regions: []string{"east", "west"}}
		for range 2 {
			run, err := c.RunMarked(c.ctx, alice, spec, p.CheckIndex, &mark)
			require.NoError(t, err)
			require.EqualValues(t, 1, run)
		}
		mark.Version, mark.Run = 1, 1
		require.Equal(t, &mark, c.job().Rollout)
		require.Len(t, slices.Collect(jobs.Runs(c.core.Stale(), shop)), 1)

		_, err = c.RunMarked(c.ctx, alice, spec, p.CheckIndex, &jobs.RolloutMark{ID: "second"})
		require.ErrorContains(t, err, "plan again")
		require.NoError(t, c.submit(alice, spec))
		require.Nil(t, c.job().Rollout)
	})
}

func TestRolloutMistakes(t *testing.T) {
	t.Parallel()
	spec := &api.RolloutSpec{Name: "shop", MaxParallel: new(0), OnFailure: "retry", Regions: []api.RegionSpec{
		{Name: "east", Job: *shopOf(1), CheckIndex: "7"}, {Name: "east", Job: *shopOf(-1)}}}
	spec.Regions[0].Job.Name = "other"
	var paths []string
	for _, p := range ValidateRollout(spec) {
		paths = append(paths, p.Path)
	}
	require.Equal(t, []string{"/max_parallel", "/on_failure", "/regions/0/check_index", "/regions/0/job/name",
		"/regions/1/name", "/regions/1/job/groups/0/count"}, paths)
	require.ErrorContains(t, ValidateRollout(&api.RolloutSpec{Name: "shop"}), "0 regions")

	large := shopOf(1)
	large.Groups[0].UserData = strings.Repeat("x", 40<<10)
	spec = &api.RolloutSpec{Name: "shop"}
	for _, name := range "abcdefghijklm" {
		require.Equal(t, name == 'a', ValidateRollout(spec) != nil)
		spec.Regions = append(spec.Regions, api.RegionSpec{Name: string(name), Job: *large})
	}
	require.ErrorContains(t, ValidateRollout(spec), "want at most 524288")
}

func TestRolloutDecisions(t *testing.T) {
	t.Parallel()
	// A line has the stage of the rollout, and those of its regions.
	for _, c := range []struct {
		before, after string
		parallel      int
		revert        bool
	}{
		{"planning ready planning planned", "planning ready planning planned", 1, false},
		{"planning ready failed planning", "failed ready failed planning", 1, true},
		{"planning ready planned ready", "copying ready planned ready", 1, false},
		{"copying ready copying ready", "copying ready copying ready", 1, false},
		{"copying ready ready ready", "deploying deploying ready ready", 1, false},
		{"planning ready ready ready", "deploying deploying deploying ready", 2, false},
		{"deploying waiting ready ready", "deploying waiting ready ready", 1, false},
		{"deploying waiting successful ready", "deploying waiting successful deploying", 2, false},
		{"deploying deploying failed ready", "deploying deploying failed ready", 2, false},
		{"deploying successful failed ready", "failed successful failed ready", 2, false},
		{"deploying successful failed ready", "reverting reverting reverting ready", 1, true},
		{"reverting reverting failed ready", "reverting reverting failed ready", 1, true},
		{"reverting reverted failed ready", "failed reverted failed ready", 1, true},
		{"deploying successful successful successful", "successful successful successful successful", 1, true},
	} {
		stages := strings.Fields(c.before)
		r := &jobs.Rollout{MaxParallel: c.parallel, Revert: c.revert, Targets: make([]jobs.Target, 3)}
		r.Stage = jobs.Stage(stages[0])
		next := r.RolloutProgress
		for _, s := range stages[1:] {
			next.Regions = append(next.Regions, jobs.RegionProgress{Stage: jobs.Stage(s), Begun: s != "ready"})
		}
		decideRollout(r, &next)
		after := string(next.Stage)
		for _, p := range next.Regions {
			after += " " + string(p.Stage)
		}
		require.Equal(t, c.after, after, c.before)
	}
}

func TestOnlyRefusalsEndARegion(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]bool{http.StatusConflict: true, http.StatusForbidden: true,
		http.StatusUnauthorized: false, http.StatusTooManyRequests: false, http.StatusServiceUnavailable: false} {
		text, final := explainCall(&api.Error{Status: status, Message: "why", RequestID: "req-1"})
		require.Equal(t, []any{"why", want}, []any{text, final}, status)
	}
	_, final := explainCall(errors.New("the connection broke"))
	require.False(t, final)
}

func TestFailingRolloutShows(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		_, err := jobs.RolloutPut.Propose(c.ctx, c.core, &jobs.RolloutPutRequest{
			Rollout: jobs.Rollout{Key: shop, ID: "r", Cancel: true, Targets: []jobs.Target{{Region: "west"}}}})
		require.NoError(t, err)
		dutytest.Fails(t, subjectOf(shop)+": "+dutytest.Refusal, func(ctx context.Context) {
			c.KeepRollouts(ctx, dutytest.Refusing{Core: c.core}, hclog.NewNullLogger())
		})
	})
}
