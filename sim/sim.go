// Package sim runs a whole cluster of real servers and clients in one process, with a simulated network,
// disks and users. It injects faults and checks invariants. With the runtime of package seeded, a seed
// determines the whole run; otherwise it only determines the scenario. See website/docs/simulator.md.
package sim

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/sim/seeded"
	"github.com/kilonova-cloud/kilonova/sim/simnet"
)

// Options configure a run.
type Options struct {
	Seed     uint64
	Dir      string // an empty directory
	Trace    io.Writer
	Logs     bool   // add the logs of the agents to the trace
	Fault    string // inject only faults of this kind; "" mixes all
	Jobs     bool   // run jobs, whatever the seed
	Careless bool   // run jobs beside a careless administrator, drains and the rebalancer, whatever the seed
}

const (
	leaseTTL = 9 * time.Second
	// faultPeriod is the time in which faults begin.
	faultPeriod = 20 * time.Second
	// recoveryTimeout limits each wait for a cluster without faults.
	recoveryTimeout = 4 * time.Minute
	users           = 3
	// jobsEvery says that one of so many seeds has jobs, and another one jobs with a careless administrator. Such
	// a run takes much longer.
	jobsEvery = 10
	// carelessPeriod is the least time for which that administrator works, so that deployments get far.
	carelessPeriod = 45 * time.Second
)

// world is the state of a run. servers and clients do not change after the start.
type world struct {
	Options
	ctx  context.Context // ends with the run; its cause is the first violation
	end  context.CancelCauseFunc
	wg   sync.WaitGroup // background goroutines
	net  *simnet.Network
	plan *rand.Rand // makes the scenario

	servers []*server
	clients []*clientMachine

	trace    tracer
	history  history
	ledger   ledger
	guests   guests
	losses   losses
	contents contents
	saved    savedContents
	serial   atomic.Int64 // of ids
	// repairing is held from the loss of a server's data until the server has caught up. Raft does not
	// survive two such losses at once.
	repairing     sync.Mutex
	restored      atomic.Bool // a run has at most one restore
	ownerDisabled atomic.Bool // the user of the jobs
}

// Run simulates one cluster and returns the first violation of an invariant.
func Run(o Options) error {
	o.Careless = o.Careless || o.Seed%jobsEvery == 0
	o.Jobs = o.Jobs || o.Careless || o.Seed%jobsEvery == 5
	w := &world{Options: o, net: simnet.New(), plan: rand.New(rand.NewPCG(o.Seed, 0)),
		trace: tracer{out: o.Trace, began: time.Now()}}
	w.guests.byID, w.guests.hostIndex = map[structs.InstanceID]*copies{}, map[structs.HostID]uint64{}
	w.ctx, w.end = context.WithCancelCause(context.Background())
	defer w.close()
	w.addMachines()
	faults, err := w.planFaults()
	if err != nil {
		return err
	}
	for _, phase := range []func(){w.start, w.createProject, w.createBackupPolicy, w.createJobs,
		func() { w.runLoad(faults) }, w.settle, w.checkLog} {
		if phase(); w.ctx.Err() != nil {
			return context.Cause(w.ctx)
		}
	}
	return nil
}

func (w *world) addMachines() {
	for i := range pickWith(w.plan, 3, 3, 3, 4, 5) {
		w.servers = append(w.servers, newServer(w, i+1))
	}
	clients, hostsEach := 3+w.plan.IntN(4), pickWith(w.plan, 1, 2, 3, 5)
	for i := range clients {
		w.clients = append(w.clients, newClient(w, i+1, hostsEach))
	}
	w.trace.printf("sim", "seed %d: %d servers, %d clients, %d hosts", w.Seed, len(w.servers), clients,
		clients*hostsEach)
}

func (w *world) machines() (all []*machine) {
	for _, s := range w.servers {
		all = append(all, &s.machine)
	}
	for _, c := range w.clients {
		all = append(all, &c.machine)
	}
	return all
}

func (w *world) start() {
	w.wg.Go(func() {
		for w.sleep(8 * time.Second) {
			seeded.Collect()
		}
	})
	for _, m := range w.machines() {
		m.start()
	}
	w.await(recovers, w.serversHealthy)
	w.await(recovers, w.onState(w.hostsUp))
}

// runLoad lets the users send requests until the last fault has ended.
func (w *world) runLoad(faults []plannedFault) {
	var injecting, using sync.WaitGroup
	var done atomic.Bool
	repeat := func(act func()) {
		using.Go(func() {
			for !done.Load() && w.sleep(rand.N(2*time.Second)) {
				using.Go(act) // a request that hangs does not delay the next one
			}
		})
	}
	for i := range users {
		if i == 0 || !w.Careless { // the run is long enough without the others
			repeat((&user{w, fmt.Sprint("user-", i+1)}).act)
		}
	}
	repeat((&user{w, "data-owner"}).tendData)
	if w.Jobs {
		repeat((&user{w, "owner"}).actOnJobs)
	}
	if w.Careless {
		repeat((&user{w, "careless"}).actCarelessly)
		injecting.Go(func() { w.sleep(carelessPeriod) })
	}
	for _, f := range faults {
		injecting.Go(func() {
			if w.sleep(f.at) {
				f.inject(&injection{w, f.random})
			}
		})
	}
	injecting.Wait()
	done.Store(true)
	using.Wait()
	w.trace.printf("sim", "all faults and requests have ended")
}

// close ends the run.
func (w *world) close() {
	w.end(nil)
	w.trace.close()
	for _, m := range w.machines() {
		m.kill()
	}
	w.wg.Wait()
	for _, c := range w.clients {
		for _, h := range c.hosts {
			_ = h.driver.Close() // its files are of no further use
		}
	}
}

// sleep waits for d. It returns false if the run ends first.
func (w *world) sleep(d time.Duration) bool { return wait.Sleep(w.ctx, d) }

// await calls check until it succeeds. After recoveryTimeout, its error violates the invariant.
func (w *world) await(i invariant, check func() error) {
	for began := time.Now(); w.ctx.Err() == nil; w.sleep(500 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > recoveryTimeout {
			w.verify(i, fmt.Errorf("after %s: %w", recoveryTimeout, err))
		}
	}
}

// newID returns an id that is easy to find in a trace.
func (w *world) newID(prefix string) string { return fmt.Sprintf("%s-%03d", prefix, w.serial.Add(1)) }

func pick[T any](list ...T) T { return list[rand.N(len(list))] }

func pickWith[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }
