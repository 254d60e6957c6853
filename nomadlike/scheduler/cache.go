package scheduler

import (
	"cmp"
	"maps"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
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
	devices   int32                 // free PCI devices
	group     *group                // data of its aggregates
	raw       [weigherCount]float64 // see weigh
	class     int32                 // number of its class in this cache
	up        bool                  // Host.Schedulable
	measured  bool                  // has the metrics that the settings weigh
	bareMetal bool                  // Host.BareMetal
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
// single state.Store and its forks.
type Cache struct {
	// What was read last.
	reader            state.Reader
	seenHosts         state.Follower[instances.Host]
	seenUsages        state.Follower[instances.HostUsage]
	seenStores        volumes.Connectivity
	aggregatesVersion state.Version

	settings    *settings.ClusterSettings
	multipliers [weigherCount]float64
	metrics     []metricRatio
	filters     []filter     // in order of refusal
	live        []placedLive // the live filters among them
	oneFlavor   bool         // TypeAffinityFilter is among them

	hosts      []candidate            // by host id
	positions  map[structs.HostID]int // in hosts
	classes    map[classKey]int32     // number of each class
	classCount int32
	profiles   map[string]*profile
	groups     grouping
	agents     agents
	// disconnected has the hosts on which a failed check blocks networks.
	disconnected map[structs.HostID]bool
	// held is filled only for requests with hardware. It is not in candidate, whose size sets the
	// cost of all requests.
	held map[structs.HostID]heldHardware

	residents residents

	planned []int            // hosts with placements of the running Place
	weighed []structs.HostID // hosts that have weights for the server group of the last request

	surveys map[kind]*survey
	changes uint64 // counts the changes of hosts
	changed []int  // the hosts of the latest changes, as a ring

	// Buffers that are reused to avoid allocations.
	query     query
	scratch   survey // of a request whose survey is not kept
	liveNow   []placedLive
	signature []byte
	pairs     []pair
}

// NewCache returns an empty cache.
func NewCache() *Cache {
	return &Cache{classes: map[classKey]int32{}, profiles: map[string]*profile{},
		disconnected: map[structs.HostID]bool{},
		held:         map[structs.HostID]heldHardware{}, surveys: map[kind]*survey{}}
}

// refresh updates the cache to the state r, which may also be older than the last one. Its cost depends
// on what has changed.
func (c *Cache) refresh(r state.Reader) error {
	c.reader = r
	capacityChanged, err := c.refreshSettings(settings.GetClusterSettings(r))
	if err != nil {
		return err
	}
	if capacityChanged {
		c.dropSurveys()
	}
	aggregates := instances.AggregatesVersion(r)
	// The groups depend on the settings and must be up to date before refreshHosts uses them.
	regrouped := (capacityChanged || aggregates != c.aggregatesVersion) && c.regroup(r)
	c.aggregatesVersion = aggregates
	rearranged := c.refreshHosts(r)
	c.refreshUsages(r)
	c.refreshResidents(r)
	if capacityChanged {
		for i := range c.hosts {
			c.recount(i)
		}
	}
	if regrouped {
		for i := range c.hosts {
			c.hosts[i].group = c.groupOf(c.hosts[i].host.ID)
		}
	}
	if regrouped || int(c.classCount) > 2*len(c.hosts)+64 {
		c.reclass()
	}
	agentsChanged := c.agents.refresh(r, len(c.hosts))
	if storesChanged := c.seenStores.Changed(r); rearranged || regrouped || agentsChanged || storesChanged {
		c.dropSurveys()
	}
	return nil
}

// refreshSettings applies new settings. It reports whether the capacities of hosts may have
// changed.
func (c *Cache) refreshSettings(s *settings.ClusterSettings) (capacityChanged bool, err error) {
	if c.settings != nil && SameSettings(c.settings, s) {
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
	c.settings, c.multipliers, c.metrics, c.oneFlavor = s, multipliers, metrics, c.runs(typeAffinityFilter{})
	return true, nil
}

// refreshHosts updates the hosts. It works in place unless hosts were added or removed. It reports that,
// and also changes of zones and labels, which decide the tree of a host in a survey.
func (c *Cache) refreshHosts(r state.Reader) (rearranged bool) {
	for old, now := range instances.ChangedHosts(r, &c.seenHosts) {
		if old == nil || now == nil {
			c.relist(r)
			return true
		}
		c.setHost(c.positions[now.ID], now)
		rearranged = rearranged || !old.SameLocation(now)
	}
	return rearranged
}

// relist builds a new list of hosts and copies the data of those that remain.
func (c *Cache) relist(r state.Reader) {
	old, oldPositions := c.hosts, c.positions
	c.hosts = make([]candidate, instances.CountHosts(r))
	c.positions = make(map[structs.HostID]int, len(c.hosts))
	for h := range instances.Hosts(r) {
		i := len(c.positions)
		if before, ok := oldPositions[h.ID]; ok {
			c.hosts[i] = old[before]
		}
		if c.positions[h.ID] = i; c.hosts[i].host != h {
			c.setHost(i, h)
		}
	}
	maps.DeleteFunc(c.disconnected, func(id structs.HostID, _ bool) bool { return instances.GetHost(r, id) == nil })
	clear(c.held)
	c.residents = residents{}
	c.seenUsages = state.Follower[instances.HostUsage]{} // a new host may have an old usage
	for i := range c.hosts {
		c.setUsage(i, nil)
	}
}

// setHost updates a candidate for a new version of its host.
func (c *Cache) setHost(i int, host *instances.Host) {
	h := &c.hosts[i]
	h.host = host
	h.up, _ = host.Schedulable()
	h.bareMetal = host.BareMetal()
	if delete(c.disconnected, host.ID); host.Blocking(instances.AbilityNetworks) != nil {
		c.disconnected[host.ID] = true
	}
	h.adjusted = host.Adjustment != nil && len(host.Adjustment.Inventories) > 0
	h.group = c.groupOf(host.ID)
	h.class = c.classNumber(h)
	c.recount(i)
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

func (c *Cache) refreshUsages(r state.Reader) {
	for old, now := range instances.ChangedHostUsages(r, &c.seenUsages) {
		if i, ok := c.positions[cmp.Or(now, old).HostID]; ok {
			c.setUsage(i, now)
		}
	}
}

func (c *Cache) setUsage(i int, u *instances.HostUsage) {
	if h := &c.hosts[i]; h.usage != u {
		h.usage = u
		c.recount(i)
	}
}

// recount computes the load of a host from its usage and the settings.
func (c *Cache) recount(i int) {
	h := &c.hosts[i]
	c.touch(i)
	h.used, h.instances, h.building = instances.Resources{}, 0, 0
	if h.usage != nil {
		h.used, h.instances, h.building = h.usage.Used, int32(h.usage.Instances), int32(h.usage.Building)
	}
	h.free, h.devices = h.host.Capacity(c.settings).Sub(h.used), freeDevices(c.reader, h.host)
	c.residents.forget(h.host.ID)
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
	c.touch(i)
	c.planned = append(c.planned, i)
}

// resetPlanned removes the effect of plan.
func (c *Cache) resetPlanned() {
	for _, i := range c.planned {
		c.recount(i)
		delete(c.held, c.hosts[i].host.ID)
	}
	c.planned = c.planned[:0]
}
