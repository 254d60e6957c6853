package scheduler

import (
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxProfiles is the maximum number of cached profiles. When it is reached, all are dropped.
const maxProfiles = 1024

// candidate is a host with the values that the filters and weighers read. During a call of Place
// they include the placements of that call.
type candidate struct {
	host      *instances.Host
	usage     *instances.HostUsage // nil if the host never had a claim
	used      instances.Resources
	free      instances.Resources // capacity with the overcommit ratios minus used; may be negative
	instances int32
	building  int32
	group     *group                // data of its aggregates
	raw       [weigherCount]float64 // see weigh
	class     int32                 // number of its class in this cache
	up        bool                  // Host.Schedulable
	measured  bool                  // has the metrics that the settings weigh
	adjusted  bool                  // operators have set inventories
	metric    float64               // weighted sum of the metrics
}

// physicalFree returns the free resources without the overcommit ratios. They are negative on
// overcommitted hosts.
func (h *candidate) physicalFree() instances.Resources {
	return h.host.Total.Sub(h.host.Reserved).Sub(h.used)
}

// Cache has the hosts, their usage and cached filter results, to save work between schedulers. It
// never changes the result of a placement. It must be used by one goroutine at a time and with a
// single state.Store.
type Cache struct {
	// Versions of the tables that were read last. The watch channel of a table identifies its
	// content.
	hostsVersion, usagesVersion, aggregatesVersion <-chan struct{}
	settings                                       *settings.ClusterSettings
	multipliers                                    [weigherCount]float64
	metrics                                        []metricRatio
	filters                                        []filter     // in order of refusal
	live                                           []placedLive // the live filters among them

	hosts      []candidate        // by host id
	classes    map[classKey]int32 // number of each class
	classCount int32
	profiles   map[string]*profile
	groups     grouping
	agents     agents
	// held is filled only for requests with hardware. It is not in candidate, whose size sets the
	// cost of all requests.
	held map[structs.HostID]heldHardware

	planned []int // hosts with placements of the running Place

	// Buffers that are reused to avoid allocations.
	query     query
	tally     tally
	feasible  []int32
	ties      []int32
	scaled    []scale
	liveNow   []placedLive
	signature []byte
	pairs     []pair
}

// NewCache returns an empty cache.
func NewCache() *Cache {
	return &Cache{classes: map[classKey]int32{}, profiles: map[string]*profile{},
		held: map[structs.HostID]heldHardware{}}
}

// refresh updates the cache to the state r, which may also be older than the last one. It skips
// tables whose version has not changed, and hosts and usages whose pointer has not changed, because
// stored entities are immutable.
func (c *Cache) refresh(r state.Reader) error {
	capacityChanged, err := c.refreshSettings(settings.GetClusterSettings(r))
	if err != nil {
		return err
	}
	hosts, usages, aggregates := instances.HostsWatch(r), usagesVersion(r), instances.AggregatesWatch(r)
	// The groups depend on the settings and must be up to date before refreshHosts uses them.
	regrouped := (capacityChanged || aggregates != c.aggregatesVersion) && c.regroup(r)
	if hosts != c.hostsVersion {
		c.refreshHosts(r)
	}
	if hosts != c.hostsVersion || usages != c.usagesVersion {
		c.refreshUsages(r)
	}
	if capacityChanged {
		for i := range c.hosts {
			c.recount(&c.hosts[i])
		}
	}
	if regrouped {
		for i := range c.hosts {
			c.hosts[i].group = c.groupOf(c.hosts[i].host.ID)
		}
		c.reclass()
	}
	c.agents.refresh(r, len(c.hosts))
	c.hostsVersion, c.usagesVersion, c.aggregatesVersion = hosts, usages, aggregates
	return nil
}

// usagesVersion returns the watch channel that identifies the content of the table of usages.
func usagesVersion(r state.Reader) <-chan struct{} {
	ws := state.NewWatchSet()
	watching := r.Watching(ws)
	clear(ws) // drop the channel for restores of the whole store
	for range instances.HostUsages(watching) {
		break
	}
	// order-free: the set has one channel
	for ch := range ws {
		return ch
	}
	return nil
}

// refreshSettings applies new settings. It reports whether the capacities of hosts may have
// changed.
func (c *Cache) refreshSettings(s *settings.ClusterSettings) (capacityChanged bool, err error) {
	old := c.settings
	if old != nil && old.CPURatio == s.CPURatio && old.MemoryRatio == s.MemoryRatio && old.DiskRatio == s.DiskRatio &&
		slices.Equal(old.Filters, s.Filters) && maps.Equal(old.Weights, s.Weights) && SameMetrics(old, s) {
		return false, nil
	}
	multipliers, err := multipliersOf(s)
	if err != nil {
		return false, err
	}
	metrics, err := metricRatiosOf(s)
	if err != nil {
		return false, err
	}
	if err := c.setFilters(s); err != nil {
		return false, err
	}
	c.settings, c.multipliers, c.metrics = s, multipliers, metrics
	return true, nil
}

// refreshHosts updates the hosts. It works in place unless hosts were added or removed.
func (c *Cache) refreshHosts(r state.Reader) {
	i := 0
	for h := range instances.Hosts(r) {
		if i == len(c.hosts) || c.hosts[i].host.ID != h.ID {
			i = -1
			break
		}
		if c.hosts[i].host != h {
			c.setHost(&c.hosts[i], h)
		}
		i++
	}
	if i != len(c.hosts) {
		c.relist(r)
	}
	if int(c.classCount) > 2*len(c.hosts)+64 {
		c.reclass()
	}
}

// relist builds a new list of hosts and copies the data of those that remain.
func (c *Cache) relist(r state.Reader) {
	old := make(map[structs.HostID]*candidate, len(c.hosts))
	for i := range c.hosts {
		old[c.hosts[i].host.ID] = &c.hosts[i]
	}
	next := make([]candidate, 0, len(c.hosts)+16)
	for h := range instances.Hosts(r) {
		next = append(next, candidate{})
		n := &next[len(next)-1]
		if o := old[h.ID]; o != nil {
			*n = *o
		}
		if n.host != h {
			c.setHost(n, h)
		}
	}
	c.hosts = next
	clear(c.held)
}

// setHost updates a candidate for a new version of its host.
func (c *Cache) setHost(h *candidate, host *instances.Host) {
	h.host = host
	h.up, _ = host.Schedulable()
	h.adjusted = host.Adjustment != nil && len(host.Adjustment.Inventories) > 0
	h.group = c.groupOf(host.ID)
	h.class = c.classNumber(h)
	c.recount(h)
}

// classNumber returns the number of a host's class, and assigns one to a new class.
func (c *Cache) classNumber(h *candidate) int32 {
	key := classKey{class: classOf(h.host), zone: h.host.Zone}
	if c.groups.classed {
		key.group = h.group.number
	}
	n, ok := c.classes[key]
	if !ok {
		n = c.classCount
		c.classes[key] = n
		c.classCount++
	}
	return n
}

// reclass renumbers the classes of the current hosts from 0. This drops the classes that no host
// has any more.
func (c *Cache) reclass() {
	clear(c.classes)
	clear(c.profiles)
	c.classCount = 0
	for i := range c.hosts {
		c.hosts[i].class = c.classNumber(&c.hosts[i])
	}
}

// refreshUsages updates the usage of the hosts. Both lists are in the order of host ids.
func (c *Cache) refreshUsages(r state.Reader) {
	i := 0
	for u := range instances.HostUsages(r) {
		for i < len(c.hosts) && c.hosts[i].usage != u && c.hosts[i].host.ID < u.HostID {
			c.setUsage(&c.hosts[i], nil)
			i++
		}
		if i == len(c.hosts) {
			break
		}
		if h := &c.hosts[i]; h.usage == u || h.host.ID == u.HostID {
			c.setUsage(h, u)
			i++
		}
	}
	for ; i < len(c.hosts); i++ {
		c.setUsage(&c.hosts[i], nil)
	}
}

func (c *Cache) setUsage(h *candidate, u *instances.HostUsage) {
	if h.usage != u {
		h.usage = u
		c.recount(h)
	}
}

// recount computes the load of a host from its usage and the settings.
func (c *Cache) recount(h *candidate) {
	h.used, h.instances, h.building = instances.Resources{}, 0, 0
	if h.usage != nil {
		h.used, h.instances, h.building = h.usage.Used, int32(h.usage.Instances), int32(h.usage.Building)
	}
	h.free = h.host.Capacity(c.settings).Sub(h.used)
	c.measure(h)
	h.weigh()
}

// plan adds an instance to a host's load until resetPlanned.
func (c *Cache) plan(i int, r instances.Resources) {
	h := &c.hosts[i]
	h.used, h.free = h.used.Add(r), h.free.Sub(r)
	h.instances++
	h.building++
	h.weigh()
	c.planned = append(c.planned, i)
}

// resetPlanned removes the effect of plan.
func (c *Cache) resetPlanned() {
	for _, i := range c.planned {
		c.recount(&c.hosts[i])
		delete(c.held, c.hosts[i].host.ID)
	}
	c.planned = c.planned[:0]
}
