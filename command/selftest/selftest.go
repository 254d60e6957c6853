// Package selftest proves the hosts of a cloud through its public APIs.
//
// Hosts are tested in pairs. Each host of a pair boots a guest, which is the peer of the other one, and the two go
// through the steps together. A guest runs probe.sh, which prints what it sees to the console log. So the test needs
// no route to its guests.
package selftest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

// API sends body as JSON to a path below the endpoint of an OpenStack API, and decodes the answer. Both may be nil.
type API func(ctx context.Context, method, path string, body, answer any) error

// Image is what the guests boot.
type Image struct {
	ID        string
	MemoryMiB int
	DiskGiB   int
}

// Test is one run, in an empty project.
type Test struct {
	// The APIs have an administrator's token for the project. Network and Volume are nil if the cloud lacks them.
	Compute, Images, Network, Volume API
	Native                           *api.Client

	ProjectID string
	// Prefix begins the names of all resources. Flavors have no project, and are known only by it.
	Prefix string
	Image  Image
	// NetworkID, if set, is the network of all guests.
	NetworkID string
	// APIOnly skips the steps that need a guest that runs a shell script.
	APIOnly bool
	// Timeout limits each step.
	Timeout time.Duration
	// Sweep deletes all resources of the project but Image. Run does not call it after the last hosts.
	Sweep func(context.Context) error
	// Report gets each result. Its calls do not overlap.
	Report func(Result)

	reporting sync.Mutex
}

// pairsAtOnce limits the load, and the addresses that the test takes from an external network.
const pairsAtOnce = 4

// Run tests the chosen hosts. A host without a partner among them borrows one from the list all. A failed step is
// reported as a result; the only error is that of ctx.
func (t *Test) Run(ctx context.Context, chosen, all []api.Host) error {
	var ready []api.Host
	for _, h := range chosen {
		if h.Schedulable {
			ready = append(ready, h)
			continue
		}
		t.report(NewResult(h.Name, stepBoot, 0, "", whyNotReady(&h)))
	}
	number := 0
	for batch := range slices.Chunk(makePairs(ready, all), pairsAtOnce) {
		if number > 0 {
			_ = t.Sweep(ctx) // the last sweep tries again, and reports what is left
		}
		var running sync.WaitGroup
		for _, p := range batch {
			number++
			p.Test, p.name = t, fmt.Sprint(t.Prefix, number)
			running.Go(func() { p.run(ctx) })
		}
		running.Wait()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

func (t *Test) report(r Result) {
	t.reporting.Lock()
	defer t.reporting.Unlock()
	t.Report(r)
}

func whyNotReady(h *api.Host) error {
	if h.Disabled {
		return skip("the host is disabled")
	}
	f := &failure{text: "the host takes no instances", cause: h.UnschedulableWhy,
		cure: fmt.Sprintf("see `kilonova host status %s`, and run `kilonova host check` on that host", h.Name)}
	return f.blame(h, blocks("instances"))
}
