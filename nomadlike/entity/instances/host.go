package instances

import (
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostStatus is what the cluster believes of a host.
type HostStatus string

// Host statuses. Serf's failure detection makes a host suspect at once; only the end of its lease
// makes it down.
const (
	HostUp      HostStatus = "up"
	HostSuspect HostStatus = "suspect"
	HostDown    HostStatus = "down"
)

// Resources is an amount of each standard class: VCPU, MEMORY_MB, DISK_GB.
type Resources struct {
	VCPUs     int64 `codec:"c"`
	MemoryMiB int64 `codec:"m"`
	DiskGiB   int64 `codec:"d"`
}

// Add returns the sum.
func (r Resources) Add(o Resources) Resources {
	return Resources{r.VCPUs + o.VCPUs, r.MemoryMiB + o.MemoryMiB, r.DiskGiB + o.DiskGiB}
}

// Sub returns the difference.
func (r Resources) Sub(o Resources) Resources {
	return Resources{r.VCPUs - o.VCPUs, r.MemoryMiB - o.MemoryMiB, r.DiskGiB - o.DiskGiB}
}

// Fits reports whether every amount is at most capacity's.
func (r Resources) Fits(capacity Resources) bool {
	return r.VCPUs <= capacity.VCPUs && r.MemoryMiB <= capacity.MemoryMiB && r.DiskGiB <= capacity.DiskGiB
}

// Host is a client's machine as the state knows it.
type Host struct {
	structs.Meta
	ID      structs.HostID `codec:"id"`
	Num     int64          `codec:"num"` // a small number for microversions below 2.53; assigned by the state
	Name    string         `codec:"name"`
	Zone    string         `codec:"zone"` // availability zone that counts; see SetZones
	RPCAddr string         `codec:"rpc"`  // where its client answers RPC
	Version string         `codec:"ver"`  // of its agent
	// of its lease: one more at each registration of a new session; older sessions are refused
	Epoch   uint64 `codec:"epoch"`
	Session string `codec:"sess"` // random per client process

	// zone of the aggregate that makes Zone; "" when the client's configuration does
	AggregateZone string `codec:"aggz,omitempty"`
	HomeZone      string `codec:"home,omitempty"` // configured zone while AggregateZone is not ""

	Status         HostStatus   `codec:"status"`
	StatusReason   string       `codec:"why"`
	StatusAt       structs.Time `codec:"statusat"`
	Disabled       bool         `codec:"dis"` // by an operator: takes no new instances
	DisabledReason string       `codec:"diswhy"`
	ForcedDown     bool         `codec:"fdown"`

	Driver             string            `codec:"drv"`
	DriverHealthy      bool              `codec:"dok"`
	DriverHealth       string            `codec:"dwhy"`
	HypervisorType     string            `codec:"hvt"`
	HypervisorVersion  int64             `codec:"hvv"`
	HypervisorHostname string            `codec:"hvh"`
	Architectures      []string          `codec:"arch"`
	CPUInfo            CPUInfo           `codec:"cpu"`
	Total              Resources         `codec:"total"`
	Reserved           Resources         `codec:"resv"`
	Traits             []string          `codec:"traits"` // sorted
	Attributes         map[string]string `codec:"attrs"`
	ImageFormats       []string          `codec:"imgf"`
	// optional methods of the driver contract that the driver has; nil: not known
	Methods []string `codec:"meth,omitempty"`
	// hash of all that filters read and that does not change with load: hosts of one class are
	// alike to them
	Class     uint64       `codec:"class"`
	CreatedAt structs.Time `codec:"created"`
	UpdatedAt structs.Time `codec:"updated"`
	// Leftovers goes up whenever something may be left on the host that its next reconciliation
	// removes: its client then does that soon.
	Leftovers uint64 `codec:"left,omitempty"`
	// Metrics are constant; nil when the client measures none.
	Metrics *HostMetrics `codec:"met,omitempty"`

	// SelfFences is set if the client and its driver follow a StopList.
	SelfFences bool `codec:"selff,omitempty"`
	// LongestLease is the longest lease that any leader has granted since the host was last down.
	LongestLease time.Duration `codec:"lease,omitempty"`
	// Left is set after the client has announced its shutdown.
	Left bool `codec:"gone,omitempty"`
	// Fence is nil without proof that the host is off.
	Fence *Fence `codec:"fence,omitempty"`
	// Format is the newest log format whose steps the client knows; 0 before fsm.FormatGuests.
	Format fsm.Format `codec:"fmt,omitempty"`
	// Topology has the cells and devices for guests. Total.VCPUs counts only its shared processors.
	Topology *hardware.Topology `codec:"topo,omitempty"`
	// DriverDisabled is set by the state while the host has the trait TraitDisabled.
	DriverDisabled bool `codec:"ddis,omitempty"`
	// Adjustment is set by the state; nil unless operators have changed inventories or traits.
	Adjustment *Adjustment `codec:"adj,omitempty"`
	// FailedChecks are constant. They are the failures that the client and its driver have found.
	FailedChecks []FailedCheck `codec:"checks,omitempty"`
	// Labels are constant. The state sets them from the host's aggregates, with sorted values.
	Labels map[string][]string `codec:"labels,omitempty"`
	// AggregateRatios are like Labels, for the allocation ratios by resource class; see Ratio.
	AggregateRatios map[string]float64 `codec:"aggr,omitempty"`
	// Attestation is set by the state; nil until a verifier was asked about this session.
	Attestation *Attestation `codec:"att,omitempty"`
}

// CPUInfo describes a host's processor.
type CPUInfo struct {
	Arch     string   `codec:"arch"`
	Model    string   `codec:"model"`
	Vendor   string   `codec:"vendor"`
	Sockets  int      `codec:"s"`
	Cores    int      `codec:"c"`
	Threads  int      `codec:"t"`
	Features []string `codec:"f"`
}

// Copy returns a deep copy.
func (h *Host) Copy() *Host {
	c := *h
	c.Architectures = append([]string(nil), h.Architectures...)
	c.Traits = append([]string(nil), h.Traits...)
	c.ImageFormats = append([]string(nil), h.ImageFormats...)
	c.CPUInfo.Features = append([]string(nil), h.CPUInfo.Features...)
	c.Attributes = maps.Clone(h.Attributes)
	return &c
}

// Capacity returns what the scheduler may promise of the host under its ratios.
func (h *Host) Capacity(s *settings.ClusterSettings) Resources {
	free := h.Total.Sub(h.Reserved)
	return Resources{overcommit(free.VCPUs, h.Ratio(ClassVCPU, s), s.Format),
		overcommit(free.MemoryMiB, h.Ratio(ClassMemory, s), s.Format),
		overcommit(free.DiskGiB, h.Ratio(ClassDisk, s), s.Format)}
}

// overcommit multiplies an amount by a ratio. The conversion of a float beyond the range of int64
// differs between processors, so it is spelled out. The first format has the result of amd64.
func overcommit(amount int64, ratio float64, f fsm.Format) int64 {
	switch v := float64(amount) * ratio; {
	case math.Abs(v) < 1<<63:
		return int64(v)
	case v > 0 && f >= fsm.FormatTrust:
		return math.MaxInt64
	}
	return math.MinInt64
}

// DriverUnhealthy is the reason of Schedulable whose cause is in Host.DriverHealth.
const DriverUnhealthy = "driver is unhealthy"

// Schedulable reports whether the host may take instances, and why not.
func (h *Host) Schedulable() (ok bool, why string) {
	if h.Disabled {
		return false, "host is disabled"
	}
	return h.able()
}

// Defect says why the host could not do all its work even if it were enabled, or returns "".
func (h *Host) Defect() string {
	if ok, why := h.able(); !ok {
		return why
	}
	for _, c := range h.FailedChecks {
		if c.Blocks != "" {
			return c.Reason()
		}
	}
	return ""
}

// able is Schedulable for a host that is enabled.
func (h *Host) able() (ok bool, why string) {
	switch {
	case h.ForcedDown:
		return false, "host is forced down"
	case h.Status != HostUp:
		return false, "host is " + string(h.Status)
	case h.Blocking(AbilityInstances) != nil:
		return false, h.Blocking(AbilityInstances).Reason()
	case !h.DriverHealthy:
		return false, DriverUnhealthy
	case h.DriverDisabled:
		return false, "driver reports " + TraitDisabled + ", for example because its disk is nearly full"
	}
	return true, ""
}

// HostUsage is what a host's claims, its orphans and the allocations of other consumers add up to;
// it changes in the same transaction.
type HostUsage struct {
	structs.Meta
	HostID    structs.HostID `codec:"h"`
	Used      Resources      `codec:"u"`
	Instances int64          `codec:"n"`
	Building  int64          `codec:"b"` // instances whose build or other disk-heavy operation runs here
	// Generation counts the changes of claims; see ProviderGeneration.
	Generation uint64 `codec:"g,omitempty"`
	// FailedBuilds counts since the last build that succeeded, or since the client has started.
	FailedBuilds int64 `codec:"f,omitempty"`
}

// Claim is what an instance holds of a host. Its key is (InstanceID, HostID): a migration holds
// two.
type Claim struct {
	structs.Meta
	InstanceID  structs.InstanceID  `codec:"i"`
	HostID      structs.HostID      `codec:"h"`
	ProjectID   structs.ProjectID   `codec:"p"`
	UserID      structs.UserID      `codec:"u"`
	Resources   Resources           `codec:"r"`
	Generation  uint64              `codec:"g"`
	OperationID structs.OperationID `codec:"o"`
	Stop        bool                `codec:"stop,omitempty"` // the instance's StopOnPartition
	Presence    Presence            `codec:"pres,omitempty"` // always Present before fsm.FormatGuests
	Hardware    Holdings            `codec:"hw,omitempty"`
	Extras      Extras              `codec:"x,omitempty"`
}

// HostRegisterRequest registers a host or refreshes what it says of itself. A Session other than
// the stored one starts a new epoch. Host.Epoch is what the session had last, and 0 of one that
// begins: a session whose host another one has taken is refused. The answer is the stored *Host.
type HostRegisterRequest struct {
	Host Host         `codec:"h"`
	Now  structs.Time `codec:"now"`
	// Network is what the network agent of the host can do. It travels in the client's message, and
	// has a log entry of its own.
	Network *networks.Agent `codec:"net,omitempty"`
	// Stores replaces the host's volume stores, unless it is nil.
	Stores *[]volumes.StoreFacts `codec:"stores,omitempty"`
}

// HostStatusRequest changes the status of hosts. An element whose Epoch is not the host's is
// skipped: it speaks of an older session.
type HostStatusRequest struct {
	Changes []HostStatusChange `codec:"c"`
	Now     structs.Time       `codec:"now"`
}

// HostStatusChange is one host's change.
type HostStatusChange struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
	Status HostStatus     `codec:"s"`
	Reason string         `codec:"r"`
	Left   bool           `codec:"l,omitempty"` // see Host.Left
}

var (
	hostTable = state.NewTable("hosts", func(v *Host) []string { return []string{string(v.ID)} },
		state.NewIndex("name", func(v *Host, keys *state.Keys) { keys.Add(v.Name) }),
		state.NewIndex("impaired", func(v *Host, keys *state.Keys) {
			if v.Disabled || v.Defect() != "" {
				keys.Add()
			}
		}),
		state.NewIndex("zone", func(v *Host, keys *state.Keys) {
			if !v.Disabled {
				keys.Add(v.Zone)
			}
		}))
	hostUsageTable = state.NewTable("host_usages", func(v *HostUsage) []string { return []string{string(v.HostID)} })
	claimTable     = state.NewTable("claims", func(v *Claim) []string {
		return []string{string(v.InstanceID), string(v.HostID)}
	},
		state.NewIndex("stop", func(v *Claim, keys *state.Keys) {
			if v.Stop {
				keys.Add(string(v.HostID))
			}
		}),
		state.NewIndex("extras", func(v *Claim, keys *state.Keys) {
			for _, a := range v.Extras.Allocations() {
				keys.Add(string(a.ProviderID))
			}
		}),
		state.NewIndex("devices", addDeviceKeys),
		state.NewIndex("project", func(v *Claim, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
		state.NewIndex("host", func(v *Claim, keys *state.Keys) { keys.Add(string(v.HostID)) })).Packed()
)

// GetHost returns a host by id, or nil.
func GetHost(r state.Reader, id structs.HostID) *Host { return hostTable.Get(r, string(id)) }

// HostByName returns a host by name, or nil.
func HostByName(r state.Reader, name string) *Host { return hostTable.First(r, "name", name) }

// EnabledHostsIn iterates over the hosts of an availability zone that are not disabled.
func EnabledHostsIn(r state.Reader, zone string) iter.Seq[*Host] {
	return hostTable.Scan(r, "zone", zone)
}

// Hosts iterates over all hosts by id.
func Hosts(r state.Reader) iter.Seq[*Host] { return hostTable.All(r) }

// ImpairedHosts iterates over the hosts that are disabled or have a Defect.
func ImpairedHosts(r state.Reader) iter.Seq[*Host] { return hostTable.Scan(r, "impaired") }

// GetHostUsage returns what a host's claims add up to.
func GetHostUsage(r state.Reader, id structs.HostID) HostUsage {
	if u := hostUsageTable.Get(r, string(id)); u != nil {
		return *u
	}
	return HostUsage{HostID: id}
}

// HostUsages iterates over the usage of hosts that ever had a claim, by host id.
func HostUsages(r state.Reader) iter.Seq[*HostUsage] { return hostUsageTable.All(r) }

// GetClaim returns the claim of an instance on a host, or nil.
func GetClaim(r state.Reader, id structs.InstanceID, host structs.HostID) *Claim {
	return claimTable.Get(r, string(id), string(host))
}

// Claims iterates over an instance's claims.
func Claims(r state.Reader, id structs.InstanceID) iter.Seq[*Claim] {
	return claimTable.Scan(r, "id", string(id))
}

// ClaimsOnHost iterates over a host's claims by instance.
func ClaimsOnHost(r state.Reader, id structs.HostID) iter.Seq[*Claim] {
	return claimTable.Scan(r, "host", string(id))
}

// ClaimsWithExtras iterates over the claims that have extra classes from a provider.
func ClaimsWithExtras(r state.Reader, id structs.ProviderID) iter.Seq[*Claim] {
	return claimTable.Scan(r, "extras", string(id))
}

// AllClaims iterates over every claim.
func AllClaims(r state.Reader) iter.Seq[*Claim] { return claimTable.All(r) }

// ClaimsOfProject iterates over the claims of a project's instances.
func ClaimsOfProject(r state.Reader, p structs.ProjectID) iter.Seq[*Claim] {
	return claimTable.Scan(r, "project", string(p))
}

// ChangedHosts returns the changes of hosts since f has seen them; see state.Table.Changes.
func ChangedHosts(r state.Reader, f *state.Follower[Host]) iter.Seq2[*Host, *Host] {
	return state.Changes(hostTable, r, f)
}

// ChangedHostUsages is ChangedHosts for the usages of hosts.
func ChangedHostUsages(r state.Reader, f *state.Follower[HostUsage]) iter.Seq2[*HostUsage, *HostUsage] {
	return state.Changes(hostUsageTable, r, f)
}

// CountHosts returns the number of hosts.
func CountHosts(r state.Reader) int { return state.Len(hostTable, r) }

// hostEpochs is the series whose last number is the highest epoch of any host that was deleted.
const hostEpochs = "host-epochs"

// FirstHostEpoch returns the first epoch for a new host. It is higher than the epochs of all deleted
// hosts: if a deleted host registers again, its old sessions must stay invalid.
func FirstHostEpoch(t *state.Txn) uint64 { return uint64(t.LastNum(hostEpochs)) + 1 }

// PutHost writes a host.
func PutHost(t *state.Txn, v *Host) {
	old := GetHost(t, v.ID)
	hostTable.Put(t, v)
	if old != nil && !old.SameLocation(v) {
		for c := range ClaimsOnHost(t, v.ID) {
			relocated(t, c.InstanceID)
		}
	}
	volumes.HostChanged(t, v.ForVolumes(), v.UpdatedAt)
}

// DeleteHost removes a host's record and its usage; an unknown one is no error. The caller has made
// sure that nothing is on it.
func DeleteHost(t *state.Txn, id structs.HostID) {
	old := hostTable.Delete(t, string(id))
	if old == nil {
		return
	}
	for _, o := range slices.Collect(OrphansOnHost(t, id)) {
		DeleteOrphan(t, o.Guest.InstanceID, id)
	}
	for _, o := range slices.Collect(KeptOrphansOnHost(t, id)) { // the host may join again with their disks
		PutOrphan(t, o.WithGuest(t, o.Guest))
	}
	hostUsageTable.Delete(t, string(id))
	SetReported(t, id)
	networks.AgentForget(t, id)
	t.RaiseNum(hostEpochs, int64(old.Epoch))
}

// PutClaim writes a claim and adds it to its host's usage; a claim that is there already (same
// instance and host) is replaced, not counted twice.
func PutClaim(t *state.Txn, v *Claim) { putClaim(t, v, 0) }

// PutBuildingClaim writes a claim like PutClaim, and counts one more disk-heavy operation on its host.
func PutBuildingClaim(t *state.Txn, v *Claim) { putClaim(t, v, 1) }

func putClaim(t *state.Txn, v *Claim, building int64) {
	u, before := GetHostUsage(t, v.HostID), &Claim{}
	u.Building += building
	old := claimTable.Get(t, string(v.InstanceID), string(v.HostID))
	if old != nil {
		u.Used, before = u.Used.Sub(old.Resources), old
		u.Instances--
	}
	countClaim(t, &u, before, v)
	u.Used = u.Used.Add(v.Resources)
	u.Instances++
	hostUsageTable.Put(t, &u)
	claimTable.Put(t, v)
	if old == nil {
		relocated(t, v.InstanceID)
	}
}

// DeleteClaim removes a claim and takes it off its host's usage; an unknown one is no error.
func DeleteClaim(t *state.Txn, i structs.InstanceID, h structs.HostID) {
	old := claimTable.Delete(t, string(i), string(h))
	if old == nil {
		return
	}
	u := GetHostUsage(t, h)
	u.Used = u.Used.Sub(old.Resources)
	u.Instances--
	countClaim(t, &u, old, &Claim{})
	hostUsageTable.Put(t, &u)
	relocated(t, i)
}

// AddHostBuilding changes the count of disk-heavy operations that run on a host.
func AddHostBuilding(t *state.Txn, h structs.HostID, n int64) {
	u := GetHostUsage(t, h)
	u.Building += n
	hostUsageTable.Put(t, &u)
}

// SetFailedBuilds changes the count of failed builds on a host.
func SetFailedBuilds(t *state.Txn, h structs.HostID, n int64) {
	if u := GetHostUsage(t, h); u.FailedBuilds != n {
		u.FailedBuilds = n
		hostUsageTable.Put(t, &u)
	}
}
