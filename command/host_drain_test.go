package command

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const drained = "{{range .}}{{.name}} {{.host}} {{.moved}};{{end}}"

func TestDrain(t *testing.T) {
	c, _ := newMovers(t, nil)
	ok(t, "", "host", "disable", "h2")
	for _, name := range []string{"off", "resized"} {
		ok(t, "h1", "instance", "run", "-flavor", "m1.tiny", "-image", "disk", name, "-t", "{{.host}}")
	}
	off := strings.TrimSpace(run(t, "instance", "stop", "off", "-t", "{{.id}}").out)
	require.Contains(t, fails(t, "still has 3 instances", "host", "drain", "h1").out, "No valid host")
	ok(t, "", "host", "enable", "h2")
	resized := strings.TrimSpace(run(t, "instance", "resize", "-flavor", "m1.small", "resized", "-t", "{{.id}}").out)

	c.switchProject("other")
	r := fails(t, "still has one instance", "host", "drain", "h1")
	require.Regexp(t, `one +h2 +live +-\n`, r.out)
	require.Regexp(t, `off +h2 +cold +-\n`, r.out)
	require.Regexp(t, `resized +h2 +- +its resize waits`, r.out)
	ok(t, "SHUTOFF", "instance", "status", off, "-t", "{{.status}}")
	ok(t, "h1", "instance", "resize", "-revert", resized, "-t", "{{.host}}")
	ok(t, "resized h2 live;", "host", "drain", "h1", "-t", drained)
	ok(t, "[]", "host", "drain", "h1", "-json")
	ok(t, "true drained", "host", "status", "h1", "-t", "{{.disabled}} {{.disabled_reason}}")
}

func TestDrainRestartsOnlyGuestsThatCannotMoveLive(t *testing.T) {
	c, _ := newMovers(t, nil)
	failAt := func(step instances.StepName) {
		c.failWith(func(o *instances.Operation) string { return pick(o.Step == step, "it broke", "") })
	}
	failAt(instances.StepMigrate)
	require.Regexp(t, `one +h1 +- +the live migration failed`, fails(t, "it broke", "host", "drain", "h1").out)
	failAt(instances.StepCheckDestination)
	require.Regexp(t, `one +h1 +- `, fails(t, "it broke", "host", "drain", "-no-restart", "h1").out)
	ok(t, "one h2 cold;", "host", "drain", "h1", "-t", drained)

	ok(t, "", "host", "enable", "h1")
	c.core.Write(func(tx *state.Txn) {
		h := instances.HostByName(tx, "h2").Copy()
		h.Methods = []string{"ExportDisks"}
		instances.PutHost(tx, h)
	})
	require.Contains(t, ok(t, "one h1 cold;", "host", "drain", "h2", "-t", drained).err, "cannot os-migrateLive")
	ok(t, "ACTIVE", "instance", "status", "one", "-t", "{{.status}}")
}

func TestDrainContinuesAfterAnInterrupt(t *testing.T) {
	var released atomic.Bool
	c, _ := newMovers(t, func(o *instances.Operation) bool {
		return o.Step == instances.StepImport && !released.Load()
	})
	ok(t, "SHUTOFF", "instance", "stop", "one", "-t", "{{.status}}")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan result, 1)
	go func() { done <- runWith(t, ctx, "", "host", "drain", "h1") }()
	c.awaitStep(instances.StepImport)
	cancel()
	require.Equal(t, ExitInterrupted, (<-done).code)
	released.Store(true)
	c.core.Drive(nil) // the instance is now on h2, and its old disk on h1
	ok(t, "one h2 cold;", "host", "drain", "h1", "-t", drained)
	ok(t, "confirmed", "migration", "list", "-t", "{{range .}}{{.status}}{{end}}")
}

func TestDrainRefusesAHostThatIsDown(t *testing.T) {
	c, _ := newMovers(t, nil)
	h := instances.HostByName(c.core.Stale(), "h1")
	propose(t, commands.HostStatus, c.core, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: h.ID, Epoch: h.Epoch, Status: instances.HostDown}}})
	fails(t, "kilonova instance evacuate", "host", "drain", "h1")
}
