package sim

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// badDisk makes a server's disk slow or full.
func (f *injection) badDisk() {
	s, d, how := f.anyServer(), f.duration(), pickWith(f.random, "slow", "full")
	f.announce("bad-disk: the disk of %s is %s for %s", s.name, how, d)
	disk := s.disk.Load()
	disk.degrade(400*time.Millisecond, how == "full")
	f.sleep(d)
	disk.degrade(0, false)
}

// fullHosts fills the disks of one client's hosts, or of all hosts. Every call that makes a disk fails, and deletions
// still work.
func (f *injection) fullHosts() {
	clients, d := f.clients, f.duration()
	script := normalScript()
	if f.random.IntN(2) == 0 {
		clients = clients[f.random.IntN(len(clients)):][:1]
	}
	for _, method := range []string{"create", "rebuild", "resize", "import_disks", "prepare_migration"} {
		script.Failures = append(script.Failures, fake.Failure{When: fake.When{Method: method},
			Kind: driver.KindExhausted, Message: "no space left on device"})
	}
	for _, c := range clients {
		f.announce("full-hosts: the disks of %s are full for %s", c.name, d)
		for _, h := range c.hosts {
			h.script(script)
			defer h.script(normalScript())
		}
	}
	f.sleep(d)
}

// hungDisk makes the leader's disk hang. In a run without other kinds of faults, another server must
// lead within the limit.
func (f *injection) hungDisk() {
	limit, alone := 10*time.Second, f.Fault == "hung-disk"
	if alone {
		if !f.repairing.TryLock() {
			return
		}
		defer f.repairing.Unlock()
		for _, s := range f.servers {
			f.await(recovers, s.health)
			// A higher Raft multiplier lengthens the timeouts for resigning and for the next election.
			limit = max(limit, 10*time.Second+time.Duration(s.tuning.Multiplier-1)*1500*time.Millisecond)
		}
	}
	s, d := f.leader(), limit+f.duration()/2
	f.announce("hung-disk: the disk of %s hangs for %s", s.name, d)
	s.disk.Load().hang(d)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { _ = f.operator().setQuota(s) }) // a Storage gets no probes
	f.sleep(limit)
	for _, other := range f.servers {
		if !alone || f.ctx.Err() != nil {
			break
		}
		if err := other.health(); other != s {
			f.verify(recovers, err)
		} else if err == nil || s.agent.Load().server.Cluster().IsLeader {
			f.verify(recovers, fmt.Errorf("%s leads or is healthy after its disk has hung for %s", s.name, limit))
		}
	}
	f.sleep(d - limit)
}

// wipedDisk restarts a server with an empty disk. The worst time for that is when one server lags
// behind and another one fails, so the fault often includes both.
func (f *injection) wipedDisk() {
	var wg sync.WaitGroup
	defer wg.Wait()
	order, worst, d := f.random.Perm(len(f.servers)), f.random.IntN(2) == 0, f.duration()
	wiped, lagging, failing := f.servers[order[0]], f.servers[order[1]], f.servers[order[2]]
	if worst {
		const lag = 4 * time.Second
		wg.Go(func() { f.killFor("wiped-disk", &lagging.machine, lag) })
		f.sleep(lag)
		wg.Go(func() { f.killFor("wiped-disk", &failing.machine, d) })
	}
	f.replaceDisk(wiped, func() *disk {
		f.announce("wiped-disk: %s restarts with an empty disk", wiped.name)
		return newDisk(&f.history)
	})
}

// restoredDisk restarts a server with an earlier image of its disk. The server cannot notice that, so
// it is safe only after all others have committed a write without it.
func (f *injection) restoredDisk() {
	s, age := f.anyServer(), f.duration()/2
	image, _ := s.disk.Load().image()
	f.sleep(age)
	f.replaceDisk(s, func() *disk {
		f.announce("restored-disk: %s is killed, and gets its disk of %s ago", s.name, age)
		for _, other := range f.servers {
			if other != s {
				f.await(recovers, func() error { return errors.Join(f.operator().setQuota(other), other.health()) })
			}
		}
		return image
	})
}

// replaceDisk kills a server, starts it with the disk that next returns, and waits until it is healthy.
func (f *injection) replaceDisk(s *server, next func() *disk) {
	if !f.repairing.TryLock() {
		return
	}
	defer f.repairing.Unlock()
	if !s.faulty.TryLock() {
		return
	}
	s.kill()
	s.disk.Store(next())
	s.start()
	s.faulty.Unlock()
	f.await(recovers, s.health)
}

// restore is an operator who saves a backup, and restores it while the hosts have moved on.
func (f *injection) restore() {
	if f.restored.Swap(true) {
		return
	}
	saved, err := f.leader().read()
	var file bytes.Buffer
	if err != nil || !f.verify(sameState, saved.Persist(&file)) {
		return
	}
	f.sleep(4*time.Second + f.duration()/2)
	s := f.anyServer()
	f.announce("restore: the backup of #%d goes to %s", saved.Index(), s.name)
	f.guests.backup.Store(saved.Index())
	index, err := request(s, func(a *agent) (uint64, error) { return a.server.Restore(a.ctx, file.Bytes()) })
	if err != nil {
		f.trace.printf("operator", "restore at %s: %v", s.name, err)
		return
	}
	f.trace.printf("operator", "restore at %s: acknowledged #%d", s.name, index)
	f.ledger.see(index)
}
