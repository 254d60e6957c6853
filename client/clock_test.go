package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// A host whose clock is ten minutes behind that of the server begins a retry after its backoff of
// one second.
func TestHostClockBehind(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	id := w.active(1)[0]
	stop := n.drv.hold("stop", false)
	op := w.operate(id, instances.OpStop)
	testwait.Receive(t, stop.entered)
	o := instances.GetOperation(w.srv.Stale(), op)
	_, err := commands.OperationReport.Propose(callContext(t), w.srv, &instances.OperationReportRequest{
		Now: structs.TimeOf(time.Now().Add(10 * time.Minute)),
		Outcomes: []instances.Outcome{{OperationID: op, Step: o.Step, Attempt: o.Attempt, Generation: o.Generation,
			Error: "busy", ErrorKind: structs.KindUnavailable, Retryable: true}}})
	require.NoError(t, err)
	n.drv.release("stop")
	w.until("retry", func(r state.Reader) bool { return instances.GetOperation(r, op).Status == instances.OpSucceeded })
}
