package libvirt

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/prometheus/procfs"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// countersWait is how long a call for counters may take before it is assumed to wait for a stuck QEMU.
const countersWait = 4 * time.Second

// newMeterLink returns a link whose calls never time out. A call to a stuck QEMU occupies one of libvirtd's few
// threads even after its connection has ended, so it must keep its slot.
func newMeterLink(cfg *Config) *link {
	l := newSlowLink(cfg)
	l.timeout = math.MaxInt64
	return l
}

// measure makes a call on the link meter, and waits countersWait for it.
func measure[T any](ctx context.Context, h *host, f func(*session) (T, error)) (T, error) {
	waiting, cancel := context.WithTimeout(ctx, countersWait)
	defer cancel()
	result, err := call(waiting, h.meter, "measure the guests", f)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = driver.Errorf(driver.KindTimeout, "libvirtd or several guests did not answer within %s", countersWait)
	}
	return result, err
}

// turns decides which guests are asked for their details: memory, disks and interfaces. That takes about 10 ms
// for each, so all guests of a large host would need a tenth of a processor.
type turns struct {
	mu     sync.Mutex // held during ReadCounters
	round  int
	guests map[golibvirt.Domain]*turn // a domain has a new ID after each start
}

type turn struct {
	domain  golibvirt.Domain
	started time.Time
	process *procfs.Proc // nil if unknown
	round   int          // in which it was last asked
	// cpu is its last processor time, and cpuAsked that of the round in which it was asked.
	cpu, cpuAsked time.Duration
}

// pick returns n guests: a quarter that have computed most since their turn, and those that have waited longest.
func (t *turns) pick(all []*turn, n int) (picked []golibvirt.Domain) {
	n = min(n, len(all))
	t.round++
	slices.SortFunc(all, func(a, b *turn) int { return cmp.Compare(b.cpu-b.cpuAsked, a.cpu-a.cpuAsked) })
	slices.SortStableFunc(all[n/4:], func(a, b *turn) int { return cmp.Compare(a.round, b.round) })
	for _, g := range all[:n] {
		g.round = t.round
		picked = append(picked, g.domain)
	}
	return picked
}

// ReadCounters implements driver.CounterReader. A guest that is busy with another call has no memory and disks.
// Containers have only processor time and memory.
func (d *Driver) ReadCounters(ctx context.Context) ([]driver.GuestCounters, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	h.turns.mu.Lock()
	defer h.turns.mu.Unlock()
	guests, err := h.runningGuests(ctx)
	if err != nil {
		return nil, err
	}
	// The default keeps a round near 1 % of the time between two. See BenchmarkReadCounters.
	details, err := h.details(ctx, h.turns.pick(guests, cmp.Or(h.cfg.GuestsPerSample, max(8, 16-len(guests)/25))))
	if isKind(err, driver.KindTimeout) { // several QEMUs hang, and the processor time needs none of them
		h.log.Warn("cannot measure the memory and devices of guests", "error", err)
	} else if err != nil {
		return nil, err
	}
	var all []driver.GuestCounters
	for _, g := range guests {
		c := details[g.domain].counters()
		c.InstanceID, c.StartedAt = instanceOf(g.domain), g.started
		c.Deferred = g.round != h.turns.round
		complete, err := h.withCPUTime(ctx, g, c)
		if isKind(err, driver.KindTimeout) || isKind(err, driver.KindUnavailable) || ctx.Err() != nil {
			return nil, cmp.Or(err, ctx.Err())
		} else if err != nil {
			continue // its process has ended meanwhile
		}
		g.cpu = complete.CPUTime
		if !complete.Deferred {
			g.cpuAsked = g.cpu
		}
		all = append(all, complete)
	}
	return all, nil
}

// withCPUTime completes c. It reads the file in /proc that libvirtd would read, which takes a tenth of the time.
func (h *host) withCPUTime(ctx context.Context, g *turn, c driver.GuestCounters) (driver.GuestCounters, error) {
	if g.process == nil {
		g.process = h.processOf(g.domain)
	}
	if g.process != nil {
		stat, err := g.process.Stat()
		c.CPUTime = time.Duration(stat.CPUTime() * float64(time.Second))
		return c, err
	}
	return measure(ctx, h, func(s *session) (driver.GuestCounters, error) {
		_, _, memoryKiB, _, cpuTime, err := s.DomainGetInfo(g.domain) // does not ask QEMU
		c.CPUTime = time.Duration(cpuTime)
		if h.cfg.containers() {
			c.MemoryBytes, c.Deferred = int64(memoryKiB)<<10, false
		}
		return c, err
	})
}

// processOf returns the QEMU of a domain, or nil if the driver cannot see it, as from another namespace.
func (h *host) processOf(domain golibvirt.Domain) *procfs.Proc {
	text, _ := os.ReadFile(filepath.Join(filepath.Dir(h.meter.sockets[0]), "qemu", domain.Name+".pid"))
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return nil
	}
	process, err := procfs.NewProc(pid)
	if err != nil {
		return nil
	}
	arguments, _ := process.CmdLine()
	if !slices.Contains(arguments, instanceOf(domain)) {
		return nil
	}
	return &process
}

// runningGuests updates and returns the guests of h.turns.
func (h *host) runningGuests(ctx context.Context) ([]*turn, error) {
	// Not on the link meter, whose slots may all wait for stuck guests.
	domains, err := call(ctx, h.link, "list the guests", func(s *session) ([]golibvirt.Domain, error) {
		domains, _, err := s.ConnectListAllDomains(1, golibvirt.ConnectListDomainsActive)
		return domains, err
	})
	if err != nil {
		return nil, err
	}
	running := map[golibvirt.Domain]*turn{}
	for _, domain := range domains {
		id := instanceOf(domain)
		// The guests of other drivers have no folder here. Reading each definition would cost more than the round.
		f := newFolder(h.cfg.InstancesDir, id)
		if _, err := os.Stat(f.path()); err == nil && id != "" {
			running[domain] = cmp.Or(h.turns.guests[domain], &turn{domain: domain})
			running[domain].started = f.startedAt()
		}
	}
	h.turns.guests = running
	return slices.Collect(maps.Values(running)), nil
}

func (h *host) details(ctx context.Context, domains []golibvirt.Domain) (map[golibvirt.Domain]typedParams, error) {
	if len(domains) == 0 || h.cfg.containers() {
		return nil, nil
	}
	read := func(s *session) ([]golibvirt.DomainStatsRecord, error) {
		const (
			groups = golibvirt.DomainStatsBalloon | golibvirt.DomainStatsInterface | golibvirt.DomainStatsBlock
			flags  = golibvirt.ConnectGetAllDomainsStatsActive | golibvirt.ConnectGetAllDomainsStatsNowait
		)
		return s.ConnectGetAllDomainStats(domains, uint32(groups), uint32(flags))
	}
	records, err := measure(ctx, h, read)
	if err != nil {
		// A call that waits for a stuck guest keeps it busy, so the second one passes over it.
		records, err = measure(ctx, h, read)
	}
	byDomain := map[golibvirt.Domain]typedParams{}
	for _, record := range records {
		byDomain[record.Dom] = newTypedParams(record.Params)
	}
	return byDomain, err
}

func (t typedParams) counters() driver.GuestCounters {
	// Without a balloon driver in the guest, the size of QEMU's process is the best estimate.
	usedKiB := t.number("balloon.rss")
	if available := t.number("balloon.available"); available > 0 {
		usedKiB = available - cmp.Or(t.number("balloon.usable"), t.number("balloon.unused"))
	}
	return driver.GuestCounters{
		MemoryBytes: min(max(usedKiB, 0), t.number("balloon.maximum")) << 10,
		Disks:       t.devices("block", "rd", "wr", "reqs"),
		NICs:        t.devices("net", "rx", "tx", "pkts"),
	}
}

// devices returns the devices of a group that have counters. The other arguments are parts of their names.
func (t typedParams) devices(group, read, write, requests string) (all []driver.DeviceCounters) {
	for i := range t.number(group, "count") {
		device := group + "." + strconv.FormatInt(i, 10)
		if t[device+"."+read+".bytes"] == nil {
			continue
		}
		all = append(all, driver.DeviceCounters{Device: t.text(device, "name"),
			ReadBytes: t.number(device, read, "bytes"), Reads: t.number(device, read, requests),
			WriteBytes: t.number(device, write, "bytes"), Writes: t.number(device, write, requests)})
	}
	return all
}
