// Package health runs the checks of jobs against the guests of a host, and reports the verdicts that
// the cluster does not have.
package health

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const (
	// bootInterval is the interval of a check until its first pass, which an update waits for.
	bootInterval = time.Second
	// maxTakeover limits the time until the first check of a guest that has passed for another checker.
	maxTakeover = 10 * time.Second
	// gather is the time for which a verdict waits for others, which saves log entries.
	gather = 50 * time.Millisecond
)

// Target is the port that a check connects to.
type Target struct {
	InstanceID structs.InstanceID
	NetworkID  structs.NetworkID
	Address    netip.Addr // invalid if the port has none
	Boot       uint64     // networks.Member.Boot
}

// Probe tries a check once, until ctx ends. failure is for the project's users, and "" if the check
// passes. An error means that the host could not try, which says nothing about the guest.
type Probe func(ctx context.Context, t Target, c networks.Check) (failure string, err error)

// Checker follows the ports in one stream of a host's view. Only one goroutine may call its methods.
type Checker struct {
	probe  Probe
	send   func(context.Context, []commands.HealthReport)
	logger hclog.Logger
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	services map[structs.NetworkID][]networks.FixedIP // HostNetwork.ServiceIPs

	mu        sync.Mutex // guards these fields and the monitors
	monitors  map[structs.PortID]*monitor
	changed   map[structs.PortID]bool // ports that may have something to report
	reporting bool
}

// monitor has the results of a port's checks during one boot of its guest.
type monitor struct {
	Target
	id       structs.PortID
	member   *networks.Member
	cancel   context.CancelFunc
	results  []result // by check
	reported string   // the failure in the last report
	// released is closed when the guest runs its program, or its runner is silent. The other checks wait for that,
	// so that their failures do not hide a better reason.
	released chan struct{}
	release  func() // closes it once
}

// result is the state of one check. It is unchecked until it passes, or fails often enough.
type result struct {
	passed   bool   // at least once
	failures int    // in a row
	failure  string // the last one, if failures has reached the limit
}

// New returns a checker without ports. send delivers reports, one call at a time, and retries until ctx ends.
func New(probe Probe, logger hclog.Logger, send func(ctx context.Context, reports []commands.HealthReport)) *Checker {
	c := &Checker{probe: probe, send: send, logger: logger, services: map[structs.NetworkID][]networks.FixedIP{},
		monitors: map[structs.PortID]*monitor{}, changed: map[structs.PortID]bool{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Close ends all checks and reports.
func (c *Checker) Close() {
	c.cancel()
	c.tasks.Wait()
}

// Apply begins and ends checks after a change of the view.
func (c *Checker) Apply(change *networks.HostViewChange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range change.RemovedNetworks {
		delete(c.services, id)
		c.update(id, c.portsOf(id), nil)
	}
	for i := range change.Networks {
		n := &change.Networks[i]
		c.services[n.ID] = n.ServiceIPs
		c.update(n.ID, c.portsOf(n.ID), n.Ports)
	}
	for _, e := range change.NetworkEdits {
		removed := map[structs.PortID]bool{}
		for i := range e.Ports.Removed {
			removed[e.Ports.Removed[i].ID] = true
		}
		c.update(e.ID, removed, e.Ports.Added)
	}
}

func (c *Checker) portsOf(network structs.NetworkID) map[structs.PortID]bool {
	ids := map[structs.PortID]bool{}
	for id, m := range c.monitors {
		if m.NetworkID == network {
			ids[id] = true
		}
	}
	return ids
}

// update replaces some ports of a network. Those that have the same guest and checks keep their results.
func (c *Checker) update(network structs.NetworkID, removed map[structs.PortID]bool, added []networks.HostPort) {
	for i := range added {
		p := &added[i]
		if p.Inactive || !p.Member.Checked() {
			continue
		}
		delete(removed, p.ID)
		m, t := c.monitors[p.ID], Target{p.InstanceID, network, addressOf(p, c.services[network]), p.Member.Boot}
		if m != nil && m.Target == t && slices.Equal(m.member.Checks, p.Member.Checks) {
			m.member = p.Member
			c.review(m)
			continue
		}
		c.stop(p.ID)
		c.start(&monitor{Target: t, id: p.ID, member: p.Member, results: make([]result, len(p.Member.Checks))})
	}
	for id := range removed {
		c.stop(id)
	}
}

// addressOf returns the address that checks connect to. It prefers subnets with DHCP, and then IPv4.
func addressOf(p *networks.HostPort, services []networks.FixedIP) (best netip.Addr) {
	most := -1
	for _, ip := range p.FixedIPs {
		merit := 0
		if slices.ContainsFunc(services, func(s networks.FixedIP) bool { return s.SubnetID == ip.SubnetID }) {
			merit += 2
		}
		if ip.Address.Is4() {
			merit++
		}
		if merit > most {
			best, most = ip.Address, merit
		}
	}
	return best
}

func (c *Checker) stop(id structs.PortID) {
	if m := c.monitors[id]; m != nil {
		m.cancel()
		delete(c.monitors, id)
	}
}

func (c *Checker) start(m *monitor) {
	ctx, cancel := context.WithCancel(c.ctx)
	m.cancel, c.monitors[m.id] = cancel, m
	booting := m.member.Verdict != networks.Passing
	m.released = make(chan struct{})
	m.release = sync.OnceFunc(func() { close(m.released) })
	if m.member.Checks[0].Program == "" {
		m.release()
	}
	for i, check := range m.member.Checks {
		c.tasks.Go(func() { c.run(ctx, m, &m.results[i], check, booting) })
	}
}

// run repeats a check until ctx ends.
func (c *Checker) run(ctx context.Context, m *monitor, r *result, check networks.Check, booting bool) {
	if booting && check.Program == "" {
		select {
		case <-m.released:
		case <-ctx.Done():
		}
	}
	var pause time.Duration
	if !booting { // a migrated guest gets time to settle, and an agent that starts spreads its checks
		limit := min(check.Interval, maxTakeover)
		pause = limit/2 + rand.N(limit/2+1)
	}
	for wait.Sleep(ctx, pause) {
		began := time.Now()
		early := booting && check.Program == "" && c.awaitsProgram(m)
		limited, cancel := context.WithTimeout(ctx, check.Timeout)
		failure, err := c.probe(limited, m.Target, check)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.logger.Debug("cannot run a check", "instance_id", m.InstanceID, "check", check.Name, "error", err)
		case early && failure == "": // the program of the version before could have passed
			c.reset(m, r)
		default:
			c.record(m, r, check, failure)
			booting = booting && failure != ""
		}
		if pause = check.Interval; booting {
			pause = bootInterval
		}
		pause -= time.Since(began)
	}
}

// awaitsProgram reports whether the guest has yet to run the program of its version.
func (c *Checker) awaitsProgram(m *monitor) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return m.member.Checks[0].Program != "" && !m.results[0].passed
}

// reset makes a check unchecked.
func (c *Checker) reset(m *monitor, r *result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*r = result{}
	c.review(m)
}

func (c *Checker) record(m *monitor, r *result, check networks.Check, failure string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if check.Program != "" && (failure == "" || failure == jobs.RunnerIsSilent) {
		m.release()
	}
	if failure == "" {
		*r = result{passed: true}
	} else if check.Program != "" {
		r.failure = failure
	} else if r.failures++; r.failures >= check.Failures {
		r.failure = "check " + check.Name + ": " + failure
	}
	c.review(m)
}

// news returns the failure to report, or "" for a pass, and whether the cluster lacks that. The answer
// stays true until the view has the verdict: the cluster ignores a host that a guest is still moving to.
func (m *monitor) news() (failure string, due bool) {
	verdict := networks.Passing
	for _, r := range m.results {
		if failure == jobs.RunnerIsSilent && r.failure != "" { // silence alone leads to no repair
			failure += "; " + r.failure
		}
		failure = cmp.Or(failure, r.failure)
		if !r.passed {
			verdict = networks.Unchecked
		}
	}
	if failure != "" {
		return failure, m.member.Verdict != networks.Failing || m.reported != failure
	}
	return "", verdict == networks.Passing && (m.member.Verdict != verdict || m.reported != "")
}

// review has the verdict of a port reported if that is due. The caller holds c.mu.
func (c *Checker) review(m *monitor) {
	if _, due := m.news(); !due {
		return
	}
	if c.changed[m.id] = true; !c.reporting {
		c.reporting = true
		c.tasks.Go(c.report)
	}
}

// report sends reports until none is due.
func (c *Checker) report() {
	for wait.Sleep(c.ctx, gather) {
		reports := c.takeReports()
		if len(reports) == 0 {
			return
		}
		c.send(c.ctx, reports)
	}
}

func (c *Checker) takeReports() (reports []commands.HealthReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.changed)) {
		m := c.monitors[id]
		if m == nil {
			continue
		}
		if failure, due := m.news(); due {
			m.reported = failure
			reports = append(reports, commands.HealthReport{InstanceID: m.InstanceID, Boot: m.member.Boot,
				Failure: failure})
		}
	}
	clear(c.changed)
	c.reporting = len(reports) > 0
	return reports
}
