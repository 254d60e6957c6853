// Package dutytest checks that a duty shows its errors.
package dutytest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges/gaugestest"
)

// Fails runs a duty until the status has an error that contains text, and the metrics show the failure.
//
// Fails stops the duty before it returns, but a fake server that the duty calls may still be handling a request.
// If the test then changes a variable that the server's handler reads, it must use a lock or an atomic value.
func Fails(t *testing.T, text string, run func(context.Context)) {
	t.Helper()
	runner := &duty.Runner{Logger: hclog.NewNullLogger()}
	stop := duty.Go(runner.ForLeader(t.Context(), "test"), run)
	defer stop()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		require.Contains(t, runner.Status()[0].LastErr, text)
		require.Regexp(t, `duty_failing\{duty="test"\} [1-9]`, gaugestest.Lines(runner))
	}, time.Minute, 5*time.Millisecond)
}

// Refusal is the text of the errors of Refusing.
const Refusal = "the log refuses the command"

// Refusing is a core whose proposals fail.
type Refusing struct{ nomadlike.Core }

// Propose implements fsm.Proposer.
func (Refusing) Propose(context.Context, fsm.Type, []byte) (uint64, any, error) {
	return 0, nil, errors.New(Refusal)
}
