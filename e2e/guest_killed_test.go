//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

var long = flag.Bool("long", false, "kill each process at each step of the moves of a real guest")

// blow is the death of one process during one step of a move.
type blow struct {
	move   string // live, migrate or resize
	step   instances.StepName
	victim string // leader, or client, driver or libvirtd of the source or the destination
}

func (b blow) String() string { return fmt.Sprintf("%s at %s: %s", b.move, b.step, b.victim) }

// stepsOf returns the steps of a move that run on hosts.
func stepsOf(move string) []instances.StepName {
	if move == "live" {
		return []instances.StepName{instances.StepCheckDestination, instances.StepCheckSource, instances.StepPrepare,
			instances.StepMigrate, instances.StepArrive}
	}
	return []instances.StepName{instances.StepPowerOff, instances.StepExport, instances.StepImport, instances.StepBoot}
}

func blows() (all []blow) {
	if !*long {
		return []blow{
			{"live", instances.StepMigrate, "source driver"},
			{"live", instances.StepMigrate, "destination libvirtd"},
			{"live", instances.StepPrepare, "leader"},
			{"resize", instances.StepImport, "destination client"},
		}
	}
	for _, move := range []string{"live", "migrate", "resize"} {
		for _, step := range stepsOf(move) {
			all = append(all, blow{move, step, "leader"})
			for _, process := range []string{"client", "driver", "libvirtd"} {
				all = append(all, blow{move, step, "source " + process}, blow{move, step, "destination " + process})
			}
		}
	}
	return all
}

// TestKilledWhileARealGuestMoves accepts that a move fails. It demands that the move ends, with one
// running guest that has its data.
func TestKilledWhileARealGuestMoves(t *testing.T) {
	t.Parallel()
	r := newResident(t, 3)
	for _, b := range blows() {
		boot := r.bootID()
		r.strike(b)
		r.waitIdle()
		if r.s.server(residentName).Status == "VERIFY_RESIZE" {
			// A revert keeps the small flavor for the next blow.
			r.do(map[string]string{"migrate": "migration confirm", "resize": "resize revert"}[b.move], "ACTIVE")
		}
		r.s.waitStatus(residentName, "ACTIVE", time.Minute)
		r.requireOneGuest()
		if b.move == "live" {
			require.Equal(t, boot, r.bootID(), "%s: the guest was restarted", b)
		}
	}
}

// strike starts a move, and kills and restarts the victim. A step that is over between two looks
// at the operation makes the blow hit a later one.
func (r *resident) strike(b blow) {
	r.t.Helper()
	source, destination := r.hosts()
	leader := r.leader()
	body := map[string]string{
		"live":    `{"os-migrateLive": {"host": null, "block_migration": "auto"}}`,
		"migrate": `{"migrate": null}`,
		"resize": fmt.Sprintf(`{"resize": {"flavorRef": %q}}`,
			strings.TrimSpace(r.s.run("flavor", "show", "large", "-f", "value", "-c", "id"))),
	}[b.move]
	id := r.s.server(residentName).ID
	r.waitHosts(2)
	eventually(r.t, time.Minute, b.move+" accepted", func() error { return r.cloud.act(id, body) })
	r.t.Logf("%s, in step %q", b, r.waitStep(stepsOf(b.move), b.step))

	host := source
	side, process, _ := strings.Cut(b.victim, " ")
	if side == "destination" {
		host = destination
	}
	switch process {
	case "client":
		host.restart()
	case "driver":
		host.killPlugins()
	case "libvirtd":
		host.virt.restart()
	default:
		leader.restart()
		r.leader()
	}
}

// waitStep returns as soon as the operation has reached want, with the step that it is in, or ""
// if it has ended.
func (r *resident) waitStep(steps []instances.StepName, want instances.StepName) string {
	r.t.Helper()
	for deadline := time.Now().Add(5 * time.Minute); time.Now().Before(deadline); {
		op, err := r.operation()
		require.NoError(r.t, err)
		if op == nil {
			return ""
		}
		if slices.Index(steps, instances.StepName(op.Step)) >= slices.Index(steps, want) {
			return op.Step
		}
	}
	r.t.Fatalf("step %s was not reached", want)
	return ""
}

// operation returns an operation that has not ended, or nil.
func (r *resident) operation() (*operationView, error) {
	var l struct{ Operations []operationView }
	err := r.native("/v1/operations", &l)
	for _, op := range l.Operations {
		if !instances.OperationStatus(op.Status).Final() {
			return &op, nil
		}
	}
	return nil, err
}
