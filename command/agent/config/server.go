package config

import (
	"cmp"
	"math"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
)

// Server is the server block: the control plane.
type Server struct {
	// This agent is a server.
	Enabled bool `hcl:"enabled,optional"`
	// Number of servers that start a new cluster together: 1, 3 or 5; even numbers are refused. It
	// has no effect once the cluster exists. 0 means that this server joins an existing cluster and
	// needs `join_token` or `retry_join`.
	BootstrapExpect int `hcl:"bootstrap_expect,optional"`

	Gossip `json:"-"`

	// How long a deleted instance is kept, powered off and outside of the quota, so that `restore`
	// can bring it back. `0s` deletes at once. Nova's `reclaim_instance_interval`. It is the same
	// on every server.
	ReclaimInterval time.Duration `hcl:"reclaim_interval,optional" default:"0s" min:"0s"`
	// How long a shelved instance keeps its resources on its host: a duration, where `0s` frees
	// them at once, or `never` (Nova's `-1`), where only an administrator's `shelveOffload` does.
	// The leader checks once a minute. Nova's `shelved_offload_time`. It is the same on every
	// server.
	ShelvedOffload string `hcl:"shelved_offload_after,optional" default:"0s" json:"-"`
	// How long a resize or cold migration waits for its user before the leader confirms it. `0s`
	// waits without limit. It is the same on every server.
	ResizeConfirmWindow time.Duration `hcl:"resize_confirm_window,optional" default:"0s" min:"0s"`
	// How long a rescue may last before the leader ends it. `0s` is no limit. It is the same on
	// every server.
	RescueTimeout time.Duration `hcl:"rescue_timeout,optional" default:"0s" min:"0s"`
	// Lifetime of an identity token.
	TokenTTL time.Duration `hcl:"token_ttl,optional" default:"1h" min:"1m"`
	// How long a host's lease lasts after a heartbeat. The host is down a third of this time later.
	// It is the same on every server.
	LeaseTTL time.Duration `hcl:"lease_ttl,optional" default:"30s" min:"1s"`
	// How often a host renews its lease; at most half of `lease_ttl`.
	HeartbeatInterval time.Duration `hcl:"heartbeat_interval,optional" unset:"a third of lease_ttl" min:"100ms"`
	// Heartbeats of all hosts together above which the leader doubles `heartbeat_interval` and
	// `lease_ttl`, as often as needed: see [Large clusters](fencing.md#large-clusters). 0 is no
	// limit. It is the same on every server.
	MaxHeartbeatsPerSecond int `hcl:"max_heartbeats_per_second,optional" default:"300" min:"0"`
	// How long a server must be unreachable before the leader removes it from Raft. At least three
	// voters remain, and at least `bootstrap_expect`. `0s` removes none.
	DeadServerAfter time.Duration `hcl:"dead_server_after,optional" default:"15m" min:"0s"`
	// Absolute path of the [root key](secrets.md), which encrypts the log and the snapshots. The agent
	// creates and replaces the file. On another device than `data_dir`, it protects a stolen disk.
	RootKeyFile string `hcl:"root_key_file,optional" unset:"server/root-key in data_dir"`
	// The leader [evacuates instances](fencing.md#automatic-evacuation) from hosts that are down. `false` turns that
	// off for all of them. It is the same on every server.
	AutoEvacuate bool `hcl:"auto_evacuate,optional" default:"true"`
	// How often Raft checks whether a snapshot is due.
	RaftSnapshotInterval time.Duration `hcl:"raft_snapshot_interval,optional" unset:"5s, or 2m with a threshold" min:"5s"`
	// Number of log entries after which a snapshot is taken. Without it, the size of the log and of
	// the state decide: see [Snapshots](operating.md#snapshots).
	RaftSnapshotThreshold int `hcl:"raft_snapshot_threshold,optional" unset:"by size" min:"1"`
	// Log entries that are kept after a snapshot, for followers that lag.
	RaftTrailingLogs int `hcl:"raft_trailing_logs,optional" unset:"10240, more for a large state" min:"1"`
	// Store of the Raft log: `bolt`, or `wal`. A server converts its log when it
	// starts: see [The log store](operating.md#the-log-store).
	RaftLogStore string `hcl:"raft_log_store,optional" default:"bolt"`
	// Log entries that the server leaves out because they panic. It must be the same on every server: see
	// [A log entry stops the servers](recovery.md#a-log-entry-stops-the-servers).
	RaftSkipEntries []string `hcl:"raft_skip_entries,optional"`
	// Factor for Raft's timeouts on slow machines.
	RaftMultiplier int `hcl:"raft_multiplier,optional" default:"1" min:"1" max:"10"`
	// Growth of the heap between two garbage collections, in percent of the live heap. `GOGC` in the
	// environment overrides it. See [Memory](operating.md#memory).
	GCPercent int `hcl:"gc_percent,optional" unset:"100 to 200, and at least 256 MiB" min:"10" max:"10000"`
	// Memory near which the server collects garbage more often. It is exceeded if the state needs
	// more. `GOMEMLIMIT` in the environment overrides it.
	MemoryLimitMiB int `hcl:"memory_limit_mib,optional" unset:"80 % of the cgroup's or machine's memory" min:"64"`
	// Absolute path of a file with the access rules that differ from the defaults, in the language
	// of oslo.policy: see [Policies](policies.md). The agent also reads it again when the file
	// changes. It is the same on every server.
	PolicyFile string `hcl:"policy_file,optional" reload:"true"`
	// Loads a `policy_file` with unknown rules and attributes as oslo.policy does, and logs a warning for
	// each: see [Policies](policies.md#files-from-another-cloud).
	PolicyLenient bool `hcl:"policy_lenient,optional" reload:"true"`
	// Serves the routes of nova-network, cells and certificates that Nova has removed, instead of 410. The
	// [table of routes](compatibility/compute.md) marks them.
	Legacy bool `hcl:"legacy,optional"`
	// Time without contact to the authoritative [region](regions.md#failures) after which this one serves only
	// administrators of the system: at least `5s`. `0s` means no limit.
	MaxIdentityAge time.Duration `hcl:"max_identity_age,optional" default:"0s" min:"0s"`
	// The region that [EC2 and S3](aws.md) report. Requests may be signed for any. It is the same on every server.
	AWSRegion string `hcl:"aws_region,optional" default:"us-east-1"`

	Scheduler     Scheduler     `hcl:"scheduler,block"`
	Rebalance     Rebalance     `hcl:"rebalance,block"`
	API           API           `hcl:"api,block"`
	Audit         Audit         `hcl:"audit,block"`
	Consoles      Consoles      `hcl:"consoles,block"`
	UI            UI            `hcl:"ui,block"`
	VPN           VPN           `hcl:"vpn,block"`
	EC2           EC2           `hcl:"ec2,block"`
	S3            S3            `hcl:"s3,block"`
	Image         Image         `hcl:"image,block"`
	Backup        Backup        `hcl:"backup,block"`
	Network       ServerNetwork `hcl:"network,block"`
	Volume        ServerVolume  `hcl:"volume,block"`
	Identity      Identity      `hcl:"identity,block"`
	Notifications Notifications `hcl:"notifications,block"`
	Attestation   Attestation   `hcl:"attestation,block"`
	DNS           DNS           `hcl:"dns,block"`
	Fences        []Fence       `hcl:"fence,block" json:"fences"`

	// ShelvedOffloadAfter is ShelvedOffload as a duration: 0 at once, NeverOffload never.
	ShelvedOffloadAfter time.Duration `json:"shelved_offload_after"`
}

// RootKeyFile returns the path of the server's root key.
func (c *Config) RootKeyFile() string {
	return cmp.Or(c.Server.RootKeyFile, filepath.Join(c.DataDir, "server", "root-key"))
}

// NeverOffload is the ShelvedOffloadAfter of "never".
const NeverOffload time.Duration = -time.Second

// Scheduler is the scheduler block within server. Its reloadable settings belong to the whole
// cluster: the leader writes them to the replicated settings. One that is not set leaves the
// replicated setting as it is, which is why they have no default here.
type Scheduler struct {
	// Batches of evaluations that this server works on at the same time.
	Workers int `hcl:"workers,optional" unset:"number of processors, at least 2" min:"1"`
	// A resize may keep the instance on its host, so that a cloud of one host can resize and
	// nothing has to be copied. Nova's `allow_resize_to_same_host`, which is `false` by default. It
	// applies to requests to this server, so it is the same on every server.
	ResizeToSameHost bool `hcl:"resize_to_same_host,optional" default:"true"`
	// Availability zone of new instances that request none. They stay in it when they move. The groups of
	// jobs that have a rule about zones ignore it. It is the same on every server.
	DefaultZone string `hcl:"default_schedule_zone,optional" unset:"any zone"`
	// [Host filters](scheduler.md#filters) in their order, by Nova's names.
	Filters []string `hcl:"filters,optional" unset:"Nova's five" reload:"true"`
	// [Your own filters](scheduler.md#write-a-filter): up to 16 expressions by name. `{}` removes all.
	CustomFilters map[string]string `hcl:"custom_filters,optional" reload:"true" clears:"true"`
	// Names of the hosts that are [kept for](scheduler.md#isolate-images) `isolated_images`. `[]` removes all.
	IsolatedHosts []string `hcl:"isolated_hosts,optional" reload:"true" clears:"true"`
	// Ids of the images that run only on `isolated_hosts`. `[]` removes all.
	IsolatedImages []string `hcl:"isolated_images,optional" reload:"true" clears:"true"`
	// Isolated hosts take no other images.
	RestrictIsolated *bool `hcl:"restrict_isolated_hosts_to_isolated_images,optional" unset:"true" reload:"true"`
	// Multiplier by [weigher](scheduler.md#weighers).
	Weights map[string]float64 `hcl:"weights,optional" unset:"as in Nova" reload:"true"`
	// Weight by image property for `ImagePropertiesWeigher`, for example `{ os_distro = 2 }`. Others then
	// do not count. Unset or `{}`, each property has the weight 1. Nova's `image_props_weight_setting`.
	ImagePropertyWeights map[string]float64 `hcl:"image_property_weights,optional" reload:"true" clears:"true"`
	// The scheduler takes any of this many best hosts.
	HostSubsetSize int `hcl:"host_subset_size,optional" unset:"1" min:"1" reload:"true"`
	// Hosts on which a build or a move is tried.
	MaxAttempts int `hcl:"max_attempts,optional" unset:"3" min:"1" max:"100" reload:"true"`
	// Ratio by metric, for example `{ "cpu.percent" = -1 }`, of hosts that have `cpu_metrics`.
	// `MetricsWeigher` weighs the sum. Nova's `[metrics]weight_setting`. The metrics are
	// `cpu.frequency`, `cpu.percent`, and `percent` and `time` of `cpu.user`, `cpu.kernel`,
	// `cpu.idle` and `cpu.iowait`; as in Nova, percents are weighed as fractions.
	MetricWeights map[string]float64 `hcl:"metric_weights,optional" reload:"true"`
	// While metrics are weighed, hosts that report none take no instances, as with `MetricsFilter`.
	// Nova's `[metrics]required`, which fails the request instead.
	MetricsRequired *bool `hcl:"metrics_required,optional" unset:"true" reload:"true"`
	// Weight of a host without metrics when `metrics_required` is `false`. Nova's
	// `[metrics]weight_of_unavailable`.
	MetricMissing *float64 `hcl:"metric_weight_of_unavailable,optional" unset:"-10000" reload:"true"`
	// VCPUs that can be allocated for each processor that is not reserved.
	CPURatio *float64 `hcl:"cpu_ratio,optional" unset:"4" reload:"true"`
	// The same for memory.
	MemoryRatio *float64 `hcl:"memory_ratio,optional" unset:"1" reload:"true"`
	// The same for disk.
	DiskRatio *float64 `hcl:"disk_ratio,optional" unset:"1" reload:"true"`
	// Default for new instances: `keep` or `stop` the guest when its host's lease ends. See
	// [Fencing](fencing.md).
	OnPartition string `hcl:"on_partition,optional" unset:"keep" reload:"true"`
	// Start the instances of a fenced host on other hosts, if all their disks survive. `kilonova init` sets it for a
	// new cloud. See [Fencing](fencing.md#instances-that-come-back).
	RestartAfterFence *bool `hcl:"restart_after_fence,optional" unset:"false" reload:"true"`
	// Names by which flavors ask for PCI devices, for example
	// `{ gpu = "vendor_id=10de,product_id=1db4" }`. Nova's `[pci]alias`. See
	// [Placement inside hosts](placement.md).
	PCIAliases map[string]string `hcl:"pci_aliases,optional" reload:"true"`
}

func (r *resolver) server() {
	s := &r.config.Server
	r.shelvedOffload()
	r.pciAliases(&s.Scheduler)
	if age := s.MaxIdentityAge; age > 0 && age < 5*time.Second {
		r.errorf("server.max_identity_age", "invalid duration %s (want at least 5s, or 0s for no limit)", age)
	}
	if !r.isSet("server.heartbeat_interval") {
		s.HeartbeatInterval = s.LeaseTTL / 3
	}
	if s.HeartbeatInterval > s.LeaseTTL/2 {
		r.errorf("server.heartbeat_interval", "invalid interval %s (want at most %s, half of lease_ttl: otherwise one "+
			"lost heartbeat ends a lease)", s.HeartbeatInterval, s.LeaseTTL/2)
	}
	for _, id := range s.RaftSkipEntries {
		if _, err := consensus.ParseEntryID(id); err != nil {
			r.errorf("server.raft_skip_entries", "%v", err)
		}
	}
	if s.RaftLogStore != "bolt" && s.RaftLogStore != "wal" {
		r.errorf("server.raft_log_store", `invalid store %q (want "bolt" or "wal")`, s.RaftLogStore)
	}
	if s.RootKeyFile != "" {
		r.absolute("server.root_key_file", s.RootKeyFile)
	}
	r.scheduler()
	r.rebalance()
	r.policyFile()
	r.notifications()
	r.fences()
	r.attestation()
	r.api()
	r.audit()
	r.consoles()
	r.ui()
	r.aws()
	r.identity()
	r.image()
	r.backup()
	r.serverNetwork()
	r.dns()
	r.serverVolume()
	if s.Enabled {
		r.bootstrap()
	}
}

func (r *resolver) shelvedOffload() {
	s := &r.config.Server
	if s.ShelvedOffload == "never" || s.ShelvedOffload == "-1" {
		s.ShelvedOffloadAfter = NeverOffload
		return
	}
	d, err := time.ParseDuration(s.ShelvedOffload)
	if err != nil || d < 0 {
		r.errorf("server.shelved_offload_after", `invalid duration %q (want a duration, for example "1h", or "never")`,
			s.ShelvedOffload)
	}
	s.ShelvedOffloadAfter = d
}

// policyFile also loads the file, so that the server does not start without its rules.
func (r *resolver) policyFile() {
	const path = "server.policy_file"
	file := r.config.Server.PolicyFile
	if file == "" || !r.absolute(path, file) || !r.config.Server.Enabled {
		return
	}
	if _, err := LoadPolicy(file, r.config.Server.PolicyLenient); err != nil {
		r.errorf(path, "%v", err)
	}
}

func (r *resolver) scheduler() {
	s := &r.config.Server.Scheduler
	if s.Workers == 0 {
		s.Workers = max(2, runtime.NumCPU())
	}
	if !slices.Contains([]string{"", "keep", "stop"}, s.OnPartition) {
		r.errorf("server.scheduler.on_partition", `invalid policy %q (want "keep" or "stop")`, s.OnPartition)
	}
	if strings.Contains(s.DefaultZone, ":") {
		r.errorf("server.scheduler.default_schedule_zone", "invalid zone %q (want the name of a zone, without a host)",
			s.DefaultZone)
	}
	for _, id := range s.IsolatedImages {
		if parsed, err := uuid.Parse(id); err != nil || parsed.String() != id {
			r.errorf("server.scheduler.isolated_images", "invalid image %q (want its id, in lower case)", id)
		}
	}
	for i, name := range s.Filters {
		if slices.Contains(s.Filters[:i], name) {
			r.errorf("server.scheduler.filters", "duplicate filter %q", name)
		}
	}
	for name, ratio := range map[string]*float64{"cpu_ratio": s.CPURatio, "memory_ratio": s.MemoryRatio,
		"disk_ratio": s.DiskRatio} {
		if ratio != nil && (*ratio <= 0 || math.IsInf(*ratio, 0)) {
			r.errorf("server.scheduler."+name, "invalid ratio %v (want a number above 0, for example 4.0)", *ratio)
		}
	}
}

// bootstrap rejects numbers of servers that can never form a majority, or never keep one.
func (r *resolver) bootstrap() {
	const path = "server.bootstrap_expect"
	n, alone := r.config.Server.BootstrapExpect, len(r.config.Server.RetryJoin) == 0
	switch {
	case n < 0:
		r.errorf(path, "invalid number %d (want 1, 3 or 5 for a new cluster, 0 to join an existing one)", n)
	case n == 0 && alone && !r.config.joinsByToken():
		r.errorf(path, "missing, and server.retry_join too (want -join with a token of `kilonova join-token "+
			"create -server`, retry_join with your own certificates, or bootstrap_expect = 1 for a new, empty cluster)")
	case n > 0 && n%2 == 0:
		r.errorf(path, "invalid number %d (want %d or %d: an even number of servers tolerates no more failures than "+
			"one server less)", n, n-1, n+1)
	case n > 1 && alone && r.config.JoinToken == "":
		r.errorf("server.retry_join", "missing with bootstrap_expect = %s (want the addresses of all %[1]s servers; "+
			"this server may be among them)", strconv.Itoa(n))
	}
}

// absolute reports whether file is an absolute path, and adds a problem if it is not.
func (r *resolver) absolute(path, file string) bool {
	if !filepath.IsAbs(file) {
		r.errorf(path, "invalid path %q (want an absolute path)", file)
		return false
	}
	return true
}
