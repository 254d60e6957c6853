// Package campaign runs the simulator for many seeds, each in a process of its own.
package campaign

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/sim/seeded"
)

// Simulator is the path of the program that runs one seed.
type Simulator string

// Build compiles the simulator into dir. The working directory must be in this module.
func Build(ctx context.Context, dir string) (Simulator, error) {
	path, err := seeded.Build(ctx, dir, "github.com/kilonova-cloud/kilonova/sim/cmd/oneseed", "oldfaults")
	return Simulator(path), err
}

// Result is the outcome of one seed.
type Result struct {
	Seed  uint64
	Trace string
	Err   error // the violated invariant or the panic; nil if the run passed
}

// runTimeout ends a run in which a goroutine never blocks. Others take about a second.
const runTimeout = 10 * time.Minute

// Run runs one seed. args are flags of sim/cmd/oneseed.
func (s Simulator) Run(ctx context.Context, seed uint64, args ...string) Result {
	dir, err := os.MkdirTemp("/dev/shm", "kilonova-sim-") // in memory, a sync takes no time
	if err != nil {
		dir, err = os.MkdirTemp("", "kilonova-sim-")
	}
	if err != nil {
		return Result{Seed: seed, Err: err}
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	var trace, failure strings.Builder
	cmd := seeded.Command(ctx, string(s), append([]string{fmt.Sprint("-seed=", seed)}, args...)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &trace, &failure
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the goroutines
	if err = cmd.Run(); err != nil && failure.Len() > 0 {
		err = errors.New(strings.TrimSpace(failure.String()))
	}
	return Result{seed, trace.String(), err}
}

// RunAll runs the seeds from first to last on all processors, and yields the results in order.
func (s Simulator) RunAll(ctx context.Context, first, last uint64, args ...string) iter.Seq[Result] {
	return func(yield func(Result) bool) {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		slots := make(chan struct{}, runtime.GOMAXPROCS(0))
		var queue []chan Result // longer than slots, so that a slow seed leaves no processor idle
		for next := first; next <= last || len(queue) > 0; queue = queue[1:] {
			for ; next <= last && len(queue) < 3*cap(slots); next++ {
				seed, result := next, make(chan Result, 1)
				queue = append(queue, result)
				slots <- struct{}{}
				wg.Go(func() {
					result <- s.Run(ctx, seed, args...)
					<-slots
				})
			}
			if !yield(<-queue[0]) {
				return
			}
		}
	}
}
