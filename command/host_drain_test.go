package command

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const (
	drained  = "{{range .}}{{.name}} {{.host}} {{.moved}};{{end}}"
	statuses = "{{range .}}{{.status}}{{end}}"
)

// newDrainer is newMovers with the leader's duties for drains and the rebalancer.
func newDrainer(t *testing.T, hold func(*instances.Operation) bool) (*testCloud, string) {
	c, id := newMovers(t, hold)
	var duties sync.WaitGroup
	duties.Go(func() { c.hosts.KeepDrains(t.Context(), c.core, c.logger) })
	duties.Go(func() { c.hosts.KeepBalance(t.Context(), c.core, c.logger) })
	t.Cleanup(duties.Wait)
	return c, id
}

func TestDrain(t *testing.T) {
	c, _ := newDrainer(t, nil)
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
	c, _ := newDrainer(t, nil)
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

func TestDrainGoesOnAfterAnInterrupt(t *testing.T) {
	var released atomic.Bool
	c, _ := newDrainer(t, func(o *instances.Operation) bool {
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
	require.Regexp(t, `(?s)The drain of h1 is running.*one +h1 +moving`, run(t, "host", "drain", "-status", "h1").out)
	ok(t, "cancelling", "host", "drain", "-cancel", "-detach", "h1", "-t", statuses)
	released.Store(true)
	c.core.Drive(nil) // the instance is now on h2, and its old disk on h1
	ok(t, "cancelled", "host", "drain", "-cancel", "h1", "-t", statuses)
	ok(t, "confirmed", "migration", "list", "-t", "{{range .}}{{.status}}{{end}}")
}

func TestDrainRefusesAHostThatIsDown(t *testing.T) {
	c, _ := newDrainer(t, nil)
	h := instances.HostByName(c.core.Stale(), "h1")
	propose(t, commands.HostStatus, c.core, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: h.ID, Epoch: h.Epoch, Status: instances.HostDown}}})
	fails(t, "kilonova instance evacuate", "host", "drain", "h1")
}

func TestDrainOfSeveralHostsAndItsPlan(t *testing.T) {
	c, _ := newDrainer(t, nil)
	r := run(t, "host", "drain", "-plan", "h1", "h2")
	require.Equal(t, ExitFailed, r.code)
	require.Regexp(t, `(?s)Afterwards host h1 still has one instance.*one +h1 +- +stays +- +.*No valid host`, r.out)
	c.core.AddHost("h3")
	before := c.core.Stale().Index()
	r = run(t, "host", "drain", "-plan", "h1", "h2")
	require.Equal(t, ExitDone, r.code, r.err)
	require.Regexp(t, `one +h1 +h3 +live +2 +-\n`, r.out)
	ok(t, "true", "host", "drain", "-plan", "h1", "-t", "{{.complete}}")
	require.Equal(t, before, c.core.Stale().Index())
	fails(t, "host h1 has no drain", "host", "drain", "-status", "h1")

	ok(t, "one h3 live;", "host", "drain", "-reason", "new rack", "h1", "h2", "h1", "-t", drained)
	ok(t, "true new rack", "host", "status", "h2", "-t", "{{.disabled}} {{.disabled_reason}}")
	ok(t, "5 true true", "host", "drain", "-detach", "-parallel", "5", "-volumes", "-no-restart",
		"-deadline", "0", "h2",
		"-t", "{{range .}}{{.parallel}} {{.moves_volumes}} {{.no_restart}} {{.deadline}}{{end}}")
}

func TestDrainWithWrongArguments(t *testing.T) {
	for _, args := range [][]string{{}, {""}, {"-plan", "-cancel", "h1"}, {"-parallel", "0", "h1"},
		{"-deadline", "-1s", "h1"}} {
		require.Equal(t, ExitUsage, run(t, append([]string{"host", "drain"}, args...)...).code, args)
	}
}
