package local

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var (
	seeds     = flag.Int("seeds", 5, "number of runs with faults")
	firstSeed = flag.Int("first-seed", 0, "seed of the first run with faults")
)

const faultsPerRun = 4

// faultRun is a volume with copies on a and b, and a guest that writes all the time.
type faultRun struct {
	*lab
	rand      *rand.Rand
	guest     *guest
	snapshots map[structs.SnapshotID]history
}

var faults = map[string]func(*faultRun){
	"kill the engine":           (*faultRun).killEngine,
	"kill any daemon":           (*faultRun).killAnyDaemon,
	"stop a replica":            (*faultRun).stopReplica,
	"lose a copy's host":        (*faultRun).loseCopyHost,
	"lose the guest's host":     (*faultRun).loseGuestHost,
	"reboot the guest's host":   (*faultRun).rebootGuestHost,
	"lose the servers":          (*faultRun).loseServers,
	"restart the agents":        (*faultRun).restartAgents,
	"crash an agent":            (*faultRun).crashAgent,
	"cut two links":             (*faultRun).cutTwoLinks,
	"fill a disk":               (*faultRun).fillDisk,
	"fail the writes of a copy": (*faultRun).failWrites,
	"have two owners":           (*faultRun).twoOwners,
	"hand over":                 (*faultRun).handOver,
	"take a snapshot":           (*faultRun).takeSnapshot,
}

// TestFaults checks that no acknowledged write is lost, and that no fenced guest has one acknowledged.
// A seed fixes the faults and their victims, but not the timing.
func TestFaults(t *testing.T) {
	t.Parallel()
	// limitFiles stands in for a full disk, but it also raises SIGXFSZ, which kills a daemon that uses native AIO.
	// Ignore it here: the daemons are children of this process and inherit that.
	signal.Ignore(unix.SIGXFSZ)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			r := &faultRun{rand: rand.New(rand.NewPCG(uint64(seed), 0)), snapshots: map[structs.SnapshotID]history{}}
			r.lab = newLab(t, func(c *Config) { c.CopyTimeout = 2 * time.Second }, "a", "b")
			r.guest = r.run(pick(r, labHosts))
			for _, name := range faultsOf(seed) {
				t.Logf("%s at generation %d, with the guest on host %s", name, r.Layout().Generation, r.guest.host)
				faults[name](r)
				r.waitForWrites()
			}
			r.waitForSync()
			r.guest.stop()
			r.Detach(r.guest.host)
			r.checkCopies("", r.model.history())
			for id, possible := range r.snapshots {
				r.checkCopies(id, possible)
			}
			r.waitFor("all daemons to end", func() bool { return len(r.daemons(labHosts...)) == 0 })
		})
	}
}

// faultsOf deals shuffled faults to consecutive seeds, so that a few seeds cover them all.
func faultsOf(seed int) (names []string) {
	for i := seed * faultsPerRun; len(names) < faultsPerRun; i++ {
		order := rand.New(rand.NewPCG(uint64(i/len(faults)), 1)).Perm(len(faults))
		names = append(names, slices.Sorted(maps.Keys(faults))[order[i%len(faults)]])
	}
	return names
}

func pick[T any](r *faultRun, choices []T) T { return choices[r.rand.IntN(len(choices))] }

func except(hosts []structs.HostID, host structs.HostID) []structs.HostID {
	return slices.DeleteFunc(slices.Clone(hosts), func(h structs.HostID) bool { return h == host })
}

// remoteCopy returns the host of a copy that is not the guest's. Most times it is in sync.
func (r *faultRun) remoteCopy() structs.HostID {
	if r.rand.IntN(4) > 0 {
		r.waitForSync()
	}
	return pick(r, except([]structs.HostID{"a", "b"}, r.guest.host))
}

// waitForWritesWithout waits until the volume does without a copy, unless it is the last one.
func (r *faultRun) waitForWritesWithout(host structs.HostID) {
	r.t.Helper()
	writes := r.writesAgain()
	r.waitFor("writes without the copy on "+string(host), func() bool {
		return writes() || len(except(r.Layout().InSync(), host)) == 0
	})
}

func (r *faultRun) killEngine() {
	withProcess(r.daemon(r.guest.host, engineDaemon), (*os.Process).Kill)
}

func (r *faultRun) killAnyDaemon() {
	// With the engine on another host there are a forwarder and a gateway, too.
	r.Use(pick(r, labHosts), r.guest.host)
	for range 2 {
		r.waitForWrites()
		var running []qsd.Daemon
		r.waitFor("a daemon", func() bool {
			running = r.daemons(labHosts...)
			return len(running) > 0
		})
		withProcess(running[rand.IntN(len(running))], (*os.Process).Kill)
	}
	r.waitForWrites()
	r.Use(r.guest.host)
}

func (r *faultRun) stopReplica() {
	withProcess(r.daemon(r.remoteCopy(), replicaDaemon), func(p *os.Process) error { return p.Signal(unix.SIGSTOP) })
}

func (r *faultRun) loseCopyHost() {
	host := r.remoteCopy()
	r.powerOff(host)
	r.waitForWritesWithout(host)
	r.cluster.Start(host)
}

// takeOver gives the volume to a new guest on another host, if another copy is in sync.
func (r *faultRun) takeOver() (done bool) {
	old, next := r.guest, pick(r, except(labHosts, r.guest.host))
	r.Update(func(l *volumes.Layout) {
		if survivors := except(l.InSync(), old.host); len(survivors) > 0 {
			l.TakeOver(survivors[len(survivors)-1], 1)
			l.Use(next)
			done = true
		}
	})
	if done {
		r.Must(next, storetest.Fence)
		old.fenced.Store(true)
		r.guest = r.run(next)
	}
	return done
}

func (r *faultRun) loseGuestHost() {
	r.waitForSync()
	old := r.guest
	old.mayFail.Store(true)
	r.powerOff(old.host)
	old.kill()
	done := r.takeOver()
	r.cluster.Start(old.host)
	if !done {
		r.guest = r.run(old.host)
	}
}

func (r *faultRun) rebootGuestHost() {
	r.powerOff(r.guest.host)
	r.guest.kill()
	r.cluster.Start(r.guest.host)
	r.guest = r.run(r.guest.host)
}

func (r *faultRun) isolateAll(isolated bool) {
	for _, host := range labHosts {
		r.cluster.Isolate(host, isolated)
	}
}

// loseServers checks that writes wait for as long as a failed copy cannot be marked stale.
func (r *faultRun) loseServers() {
	r.waitForSync()
	host := r.remoteCopy()
	r.isolateAll(true)
	defer r.isolateAll(false)
	if len(r.Layout().InSync()) < 2 {
		return // the machine is so busy that a copy has timed out
	}
	defer r.network.cutLink(r.guest.host, host)()
	reports, last := r.reports.Load(), r.model.lastValue()
	r.waitFor("a report of the copy", func() bool { return r.reports.Load() > reports })
	require.LessOrEqual(r.t, r.model.newest.Load(), last, "a write was acknowledged without a copy that is in sync")
}

func (r *faultRun) restartAgents() {
	for _, i := range r.rand.Perm(len(labHosts)) {
		r.cluster.Restart(labHosts[i])
	}
}

// crashAgent ends an agent at some step of a rebuild.
func (r *faultRun) crashAgent() {
	host := r.remoteCopy()
	r.cluster.CrashAt(1 + r.rand.IntN(60))
	r.Update(func(l *volumes.Layout) {
		_ = l.Change(l.Engine, &volumes.CopyChange{Generation: l.Generation,
			Failed: []structs.HostID{host}}, 1)
	})
	r.waitForSync()
	r.cluster.CrashAt(0)
}

// cutTwoLinks cuts the guest's host off from one copy, and then from the other or from the servers.
// The copy that it gets back first is the stale one.
func (r *faultRun) cutTwoLinks() {
	first := r.remoteCopy()
	mendFirst := r.network.cutLink(r.guest.host, first)
	r.waitForWritesWithout(first)
	if second := except([]structs.HostID{"a", "b"}, first)[0]; second != r.guest.host {
		defer r.network.cutLink(r.guest.host, second)()
	} else {
		r.cluster.Isolate(second, true)
		defer r.cluster.Isolate(second, false)
	}
	mendFirst()
	time.Sleep(time.Duration(r.rand.IntN(3000)) * time.Millisecond) // the length of the fault
}

func (r *faultRun) fillDisk() {
	r.waitForSync()
	host := pick(r, []structs.HostID{"a", "b"})
	r.full.Store(host, true)
	defer r.full.Delete(host)
	r.waitFor("the full copy to be stale", func() bool { return len(r.Layout().InSync()) == 1 })
	r.waitForWrites()
}

// limitFiles fails the writes of a process past the first cluster. It acts as the user of that process, because
// a root in a container may lack CAP_SYS_RESOURCE.
func limitFiles(p *os.Process) error {
	var owner unix.Stat_t
	if err := unix.Stat(fmt.Sprint("/proc/", p.Pid), &owner); err != nil {
		return err
	}
	cmd := exec.Command("prlimit", fmt.Sprint("--pid=", p.Pid), fmt.Sprint("--fsize=", clusterSize))
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid,
		NoSetGroups: true}}
	return cmd.Run()
}

// failWrites makes a disk full without a warning. The guest may see errors until the copy is stale.
func (r *faultRun) failWrites() {
	r.waitForSync()
	host, name := pick(r, []structs.HostID{"a", "b"}), replicaDaemon
	if host == r.guest.host {
		name = engineDaemon
	}
	r.guest.mayFail.Store(true)
	defer r.guest.mayFail.Store(false)
	r.waitFor("the failing copy to be stale", func() bool {
		withProcess(r.daemon(host, name), limitFiles)
		return len(r.Layout().InSync()) == 1
	})
	withProcess(r.daemon(host, name), (*os.Process).Kill) // it may be a successor that has got the limit
	r.waitForWrites()
}

// twoOwners takes the volume from a host that does not learn of it, and whose guest goes on writing.
func (r *faultRun) twoOwners() {
	r.waitForSync()
	old := r.guest
	r.cluster.Isolate(old.host, true)
	var mend []func()
	if r.rand.IntN(2) == 0 {
		for _, host := range except(labHosts, old.host) {
			mend = append(mend, r.network.cutLink(old.host, host))
		}
	}
	done := r.takeOver()
	for _, f := range mend {
		f()
	}
	if done {
		r.waitForWrites()
		r.cluster.Restart(old.host)
		r.waitForWrites()
	}
	r.cluster.Isolate(old.host, false)
	if done {
		r.Must(old.host, storetest.Disconnect)
		old.kill()
	}
}

// handOver does what a live migration does.
func (r *faultRun) handOver() {
	old, host := r.guest, pick(r, except(labHosts, r.guest.host))
	r.Use(old.host, host)
	r.guest = r.boot(host)
	r.waitForWrites()
	old.stop()
	r.guest.resume(0, 1, 2)
	r.waitForWrites()
	r.Use(host)
	r.Must(old.host, storetest.Disconnect)
}

func (r *faultRun) takeSnapshot() {
	id := structs.SnapshotID(randomName())
	r.snapshots[id] = r.snapshot(id)
	r.waitForWrites()
	r.snapshot("deleted")
	r.Must("", storetest.DeleteSnapshot("deleted"))
}
