package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestRebalance(t *testing.T) {
	c, _ := newDrainer(t, func(o *instances.Operation) bool { return o.Step == instances.StepMigrate })
	ok(t, "", "host", "disable", "h2")
	ok(t, "h1", "instance", "run", "-flavor", "m1.tiny", "-image", "disk", "two", "-t", "{{.host}}")
	ok(t, "", "host", "enable", "h2")
	ok(t, "Mode off. No cycle has run.", "rebalance", "status")
	require.Contains(t, run(t, "rebalance", "plan").out, "No moves.")
	c.core.Write(func(tx *state.Txn) {
		for _, name := range []string{"h1", "h2"} {
			h := instances.HostByName(tx, name).Copy()
			h.Total.MemoryMiB = 256
			instances.PutHost(tx, h)
		}
	})
	require.Regexp(t, `(?s)nova +50% +h1 100%.*h1 100% => 50% +h2 0% => 50% +live +2 +proposed +h1 is 50 points above`,
		run(t, "rebalance", "plan").out)
	const moves = "{{range .moves}}{{.status}} {{.to.host}}{{end}}"
	ok(t, "", "rebalance", "status", "-t", moves)
	for _, verb := range []string{"run", "status", "resume"} {
		ok(t, "running h2", "rebalance", verb, "-t", moves)
	}
	require.Equal(t, ExitUsage, run(t, "rebalance", "run", "h1").code)
}
