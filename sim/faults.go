package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/sim/simnet"
)

// faultKinds has the functions that inject a fault. Each returns when its fault has ended.
// Those that concern disks and backups are in faults_disk.go.
var faultKinds = map[string]func(*injection){
	"bad-network":   (*injection).badNetwork,
	"partition":     (*injection).partition,
	"isolation":     (*injection).isolation,
	"crash":         (*injection).crash,
	"pause":         (*injection).pause,
	"paused-leader": (*injection).pausedLeader,
	"lost-answer":   (*injection).lostAnswer,
	"clock-jump":    (*injection).clockJump,
	"clocks-jump":   (*injection).clocksJump,
	"blackout":      (*injection).blackout,
	"bad-disk":      (*injection).badDisk,
	"full-hosts":    (*injection).fullHosts,
	"hung-disk":     (*injection).hungDisk,
	"wiped-disk":    (*injection).wipedDisk,
	"restored-disk": (*injection).restoredDisk,
	"restore":       (*injection).restore,
	"power-loss":    (*injection).powerLoss,
	"bad-driver":    (*injection).badDriver,
	"crash-loop":    (*injection).crashLoop,
	"forced-down":   (*injection).forcedDown,
}

type plannedFault struct {
	at     time.Duration
	inject func(*injection)
	random *rand.Rand
}

func (w *world) planFaults() (faults []plannedFault, err error) {
	kinds := slices.Sorted(maps.Keys(faultKinds))
	if w.Fault != "" {
		chosen := strings.Split(w.Fault, ",")
		if slices.ContainsFunc(chosen, func(kind string) bool { return faultKinds[kind] == nil }) {
			return nil, fmt.Errorf("unknown fault %q (want some of %v)", w.Fault, kinds)
		}
		kinds = chosen
	}
	for range 3 + w.plan.IntN(5) {
		faults = append(faults, plannedFault{time.Duration(w.plan.Int64N(int64(faultPeriod))),
			faultKinds[pickWith(w.plan, kinds...)], rand.New(rand.NewPCG(w.plan.Uint64(), 0))})
	}
	return faults, nil
}

// injection is one fault. It has its own random numbers, so that a seed keeps its scenario when the
// code under test changes, and with the stock runtime.
type injection struct {
	*world
	random *rand.Rand
}

func (f *injection) announce(format string, args ...any) { f.trace.printf("FAULT", format, args...) }

// duration is about as long as an election, as a lease, or longer than a lease with its margin.
func (f *injection) duration() time.Duration {
	d := pickWith(f.random, 2*time.Second, leaseTTL, 2*leaseTTL)
	return (d/2 + time.Duration(f.random.Int64N(int64(d)))).Round(time.Millisecond)
}

func (f *injection) anyServer() *server {
	return pickWith(f.random, f.leader(), pickWith(f.random, f.servers...))
}

func (f *injection) anyClient() *clientMachine { return pickWith(f.random, f.clients...) }

func (f *injection) anyMachine() *machine {
	return pickWith(f.random, &f.anyServer().machine, &f.anyClient().machine)
}

// badNetwork loses and delays a machine's packets. Datagrams and connections overtake each other.
func (f *injection) badNetwork() {
	m, d := f.anyMachine(), f.duration()
	q := simnet.Quality{Delay: pickWith(f.random, 20*time.Millisecond, 300*time.Millisecond, 2*time.Second),
		Loss: pickWith(f.random, 0, 0.1, 0.4)}
	set := func(q simnet.Quality) {
		for _, other := range f.machines() {
			f.net.SetQuality(m.addr, other.addr, q)
			f.net.SetQuality(other.addr, m.addr, q)
		}
	}
	f.announce("bad-network: %s has delays up to %s and %.0f%% loss for %s", m.name, q.Delay, 100*q.Loss, d)
	set(q)
	f.sleep(d)
	set(simnet.Quality{})
}

// partition separates two groups, in one direction or both. Some machines may reach both groups.
func (f *injection) partition() {
	var groups [3][]*machine
	var names [3][]string
	for _, m := range f.machines() {
		g := pickWith(f.random, 0, 0, 1, 1, 2)
		groups[g], names[g] = append(groups[g], m), append(names[g], m.name)
	}
	d, ways := f.duration(), pickWith(f.random, "->", "<->")
	f.announce("partition: no packets %v %s %v for %s", names[0], ways, names[1], d)
	for _, a := range groups[0] {
		for _, b := range groups[1] {
			if f.net.Cut(a.addr, b.addr, d); ways == "<->" {
				f.net.Cut(b.addr, a.addr, d)
			}
		}
	}
	f.sleep(d)
}

// isolation cuts one machine off.
func (f *injection) isolation() {
	m, d := f.anyMachine(), f.duration()
	f.announce("isolation: %s is cut off for %s", m.name, d)
	m.isolate(d)
	f.sleep(d)
}

// crash kills an agent and starts it again. A server may lose the write that it has not synced.
func (f *injection) crash() { f.killFor("crash", f.anyMachine(), f.duration()) }

func (f *injection) killFor(kind string, m *machine, d time.Duration) {
	if !m.faulty.TryLock() {
		return
	}
	defer m.faulty.Unlock()
	f.announce("%s: %s is killed for %s", kind, m.name, d)
	m.kill()
	f.sleep(d)
	m.start()
}

// blackout kills all servers in the middle of a write.
func (f *injection) blackout() {
	var wg sync.WaitGroup
	wg.Go(func() { _ = f.operator().setQuota(f.leader()) })
	f.sleep(time.Duration(f.random.IntN(6)) * time.Millisecond)
	for _, s := range f.servers {
		d := (f.duration() / 3).Round(time.Millisecond)
		wg.Go(func() { f.killFor("blackout", &s.machine, d) })
	}
	wg.Wait()
}

// pause stops an agent for a while, as SIGSTOP does.
func (f *injection) pause() {
	m, d := f.anyMachine(), f.duration()
	if m.faulty.TryLock() {
		defer m.faulty.Unlock()
		f.announce("pause: %s stands still for %s", m.name, d)
		m.pause(d)
	}
}

// pausedLeader lets the leader wake up to new reads, and to old answers of its followers.
func (f *injection) pausedLeader() {
	s, d := f.leader(), pickWith(f.random, 2500*time.Millisecond, 3500*time.Millisecond)
	if !s.faulty.TryLock() {
		return
	}
	defer s.faulty.Unlock()
	f.announce("paused-leader: %s stands still for %s, and its messages wait", s.name, d)
	const unanswered = 100 * time.Millisecond // Raft sends each follower a message in this time
	for _, other := range f.machines() {
		f.net.Cut(other.addr, s.addr, unanswered+d)
	}
	f.sleep(unanswered)
	for _, other := range f.servers { // news of the next term comes last
		f.net.Cut(s.addr, other.addr, d+time.Second/2)
	}
	var wg sync.WaitGroup
	wg.Go(func() { s.pause(d) })
	f.sleep(d - unanswered)
	wg.Go(func() { _ = f.operator().setQuota(f.otherThan(s)) })
	f.sleep(unanswered - time.Millisecond)
	for range 8 {
		wg.Go(func() { _, _ = s.read() })
	}
	wg.Wait()
}

// lostAnswer lets a follower forward a write to the leader, and holds the answer back.
func (f *injection) lostAnswer() {
	leader, d := f.leader(), f.duration()
	follower := f.otherThan(leader)
	f.announce("lost-answer: no packets %s -> %s for %s", leader.name, follower.name, d)
	f.net.Cut(leader.addr, follower.addr, d)
	var wg sync.WaitGroup
	wg.Go(func() { _ = f.operator().setQuota(follower) })
	f.sleep(d)
	wg.Wait()
}

func (f *injection) otherThan(s *server) *server {
	return f.servers[(slices.Index(f.servers, s)+1)%len(f.servers)]
}

// clockJump moves a wall clock by up to 40 days in either direction, and back.
func (f *injection) clockJump() {
	m, d := f.anyMachine(), f.duration()
	jump := pickWith(f.random, 20*time.Second, 10*time.Minute, 28*time.Hour, 40*24*time.Hour)
	jump *= pickWith[time.Duration](f.random, 1, -1)
	f.announce("clock-jump: the clock of %s is off by %s for %s", m.name, jump, d)
	m.moveClock(jump)
	f.sleep(d)
	m.moveClock(-jump)
}

// clocksJump moves the wall clocks of all servers ahead and back, as a wrong time server does.
func (f *injection) clocksJump() {
	const jump = 40 * 24 * time.Hour
	d := f.duration()
	f.announce("clocks-jump: the clocks of all servers are off by %s for %s", jump, d)
	for _, s := range f.servers {
		s.moveClock(jump)
		defer s.moveClock(-jump)
	}
	f.sleep(d)
}

// powerLoss turns a client's machine off, with its guests.
func (f *injection) powerLoss() {
	c, d := f.anyClient(), f.duration()
	if !c.faulty.TryLock() {
		return
	}
	defer c.faulty.Unlock()
	f.announce("power-loss: %s is off for %s", c.name, d)
	c.isolate(d)
	c.kill()
	for _, h := range c.hosts {
		h.control(fake.Control{Action: fake.HostPowerLoss})
	}
	for end := time.Now().Add(d); time.Now().Before(end) && f.sleep(time.Second); {
		f.confirmOff(c)
	}
	for _, h := range c.hosts {
		h.control(fake.Control{Action: fake.HostPowerOn})
	}
	c.start()
}

// confirmOff is an operator who states that hosts are off, so that users can evacuate all instances.
func (f *injection) confirmOff(c *clientMachine) {
	s := pick(f.servers...)
	r, err := s.read()
	if err != nil {
		return
	}
	for _, h := range c.hosts {
		if h := instances.GetHost(r, h.id); h.Status == instances.HostDown && h.Fence == nil {
			_ = propose(f.operator(), s, fmt.Sprintf("confirm that %s is off", h.ID), commands.HostFence,
				func(now structs.Time) *instances.HostFenceRequest {
					return &instances.HostFenceRequest{HostID: h.ID, DownSince: h.StatusAt,
						Fence: instances.Fence{Method: instances.FenceStatement, At: now}}
				})
		}
	}
}

// badDriver makes calls fail, before or after their effect, and one method slow. Stop always works:
// only a fence agent helps against a hypervisor that cannot stop its guests.
func (f *injection) badDriver() {
	c, d, script := f.anyClient(), f.duration(), normalScript()
	slow := pickWith(f.random, "create", "start", "destroy", "live_migrate", "pause")
	script.Latency[slow] = pickWith(f.random, "5s", "15s", "15s", "70s")
	for _, method := range []string{"create", "start", "destroy", "reboot", "rebuild", "list", "import_disks",
		"prepare_migration", "live_migrate", "finish_migration", "attach_interface", "detach_interface"} {
		when := fake.When{Method: method, Every: 1 + f.random.IntN(3), Point: pickWith(f.random, "before", "after")}
		script.Failures = append(script.Failures, fake.Failure{When: when,
			Kind: pickWith(f.random, driver.KindUnavailable, driver.KindInternal)})
	}
	f.announce("bad-driver: calls on %s fail, and %s takes %s, for %s", c.name, slow, script.Latency[slow], d)
	for _, h := range c.hosts {
		h.script(script)
		defer h.script(normalScript())
	}
	f.sleep(d)
}

// crashLoop crashes each guest of one slot, so that its job replaces the instance again and again.
func (f *injection) crashLoop() {
	slot, d := pickWith(f.random, "shop-vm-0", "pg-vm-0"), f.duration()
	f.announce("crash-loop: the guests of %s crash for %s", slot, d)
	const pause = 300 * time.Millisecond
	for range d / pause {
		f.sleep(pause)
		r, err := pick(f.servers...).read()
		if err != nil {
			continue
		}
		for ins := range instances.Instances(r, jobProject) {
			if ins.Name == slot && ins.Power == instances.PowerRunning {
				f.crashGuest(ins)
			}
		}
	}
}

// crashGuest crashes the guest of an instance, if its host has one.
func (w *world) crashGuest(ins *instances.Instance) {
	for _, c := range w.clients {
		for _, h := range c.hosts {
			if h.id == ins.HostID {
				_ = h.driver.Control(fake.Control{Action: fake.GuestCrash, Instance: string(ins.ID)})
			}
		}
	}
}

// forcedDown is an operator who declares a living host down, so that users evacuate it.
func (f *injection) forcedDown() {
	h, d := pickWith(f.random, f.anyClient().hosts...), f.duration()
	force := func(down bool) error {
		return propose(f.operator(), pick(f.servers...), fmt.Sprintf("set forced_down=%t on %s", down, h.id),
			commands.HostAdmin, func(now structs.Time) *instances.HostAdminRequest {
				return &instances.HostAdminRequest{HostID: h.id, ForcedDown: &down, Now: now}
			})
	}
	f.announce("forced-down: %s for %s", h.id, d)
	_ = force(true)
	f.sleep(d)
	_ = force(false)
}
