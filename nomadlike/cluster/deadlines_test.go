package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// A build that is requested through a server whose clock is behind the leader's has its full time.
func TestServerClockBehind(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: time.Hour})
	l, ctx := c.leader(), testContext(t)
	unlimited(t, l)
	x := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	req := createRequest(1)
	req.Now = req.Now.Add(-28 * time.Hour)
	_, err := commands.InstanceCreate.Propose(ctx, l, req)
	require.NoError(t, err)
	op := func() *instances.Operation { return instances.GetOperation(l.Stale(), req.Operations[0].ID) }
	require.Eventually(t, func() bool { return op().HostID == x.id }, testwait.Timeout, 5*time.Millisecond)
	for range 2 {
		require.NoError(t, (&deadlines{s: l.Server}).run(ctx))
		o := op()
		_, err = commands.OperationReport.Propose(ctx, l, &instances.OperationReportRequest{Now: req.Now,
			Outcomes: []instances.Outcome{{OperationID: o.ID, Step: o.Step, Attempt: 1, Generation: o.Generation}}})
		require.NoError(t, err)
	}
	require.Equal(t, instances.OpSucceeded, op().Status)
	require.Len(t, op().History, 3, "no attempt has timed out")
}

// Steps and their retries have their own durations, wherever the clock jumps in between.
func TestClockJumpsChangeNoDeadline(t *testing.T) {
	t.Parallel()
	for _, jump := range []time.Duration{28 * time.Hour, -28 * time.Hour} {
		d, at := &deadlines{}, time.Now()
		lasts := func(op *instances.Operation, limit time.Duration) {
			active := slices.Values([]*instances.Operation{op})
			require.Empty(t, d.late(active, at))
			at = at.Add(limit)
			require.Empty(t, d.late(active, at.Add(-time.Second)))
			require.Len(t, d.late(active, at), 1)
		}
		op, err := operation.Begin(instances.Operation{Kind: instances.OpDelete}, "h", 1, now().Add(jump))
		require.NoError(t, err)
		lasts(&op, 2*time.Minute)
		retry, _ := operation.Next(&op, instances.Outcome{Step: op.Step, Attempt: 1, Generation: 1, Error: "busy",
			Retryable: true}, now().Add(-jump))
		lasts(retry, 2*time.Minute+5*time.Second)
		retry.UpdatedAt = now() // by a signal
		require.LessOrEqual(t, operation.Pause(retry), 5*time.Second)
	}
}
