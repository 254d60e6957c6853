package cluster

import (
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The metrics of a server. Those of the state are the same on all servers. Those of the broker, the
// plan queue and the leases are meaningful only on the leader.
var (
	metricLeader    = newDesc("server_leader", "1 on the server that leads.")
	metricApplied   = newDesc("raft_applied_index", "Index of the newest entry applied to this server's state.")
	metricCommit    = newDesc("raft_commit_index", "Index of the newest entry known to be committed.")
	metricTerm      = newDesc("raft_term", "Raft's term.")
	metricPeers     = newDesc("raft_peers", "Servers in Raft's configuration.")
	metricContact   = newDesc("raft_last_contact_seconds", "Time since the leader's last message; only on followers.")
	metricDisk      = newDesc("raft_disk_error", "1 while writes of this server's log fail, hang or take seconds.")
	metricHealthy   = newDesc("server_healthy", "1 while this server can do its work.")
	metricClock     = newDesc("server_clock_offset_seconds", "Time by which its clock is ahead of the other servers.")
	metricHosts     = newDesc("hosts", "Hosts by status.", "status")
	metricInstances = newDesc("instances", "Instances by vm_state.", "vm_state")
	metricActive    = newDesc("operations_active", "Operations that are not finished, by kind and step.", "kind",
		"step")
	metricPending = newDesc("evaluations_pending", "Evaluations that wait for a placement.")
	metricBroker  = newDesc("broker_evaluations", "Evaluations in the leader's broker by state.", "state")
	metricOldest  = newDesc("broker_oldest_seconds", "Age of the oldest evaluation in the leader's broker.")
	metricPlans   = newDesc("plan_queue_plans", "Plans that wait for the applier.")
	metricLeases  = newDesc("leases", "Host leases that the leader keeps.")
	metricAwaited = newDesc("leases_awaited", "Hosts that have not renewed their leases with this leader yet.")
	metricRenewal = newDesc("lease_recovery_seconds", "Time from its election until no host was awaited.")
	metricImages  = newDesc("image_sent_bytes_total", "Bytes of images that this server has sent to hosts.")

	metricVolumes       = newDesc("volumes", "Volumes by health.", "health")
	metricStoreSize     = newDesc("volume_store_size_bytes", "Size of a volume store.", "host", "store")
	metricStoreFree     = newDesc("volume_store_free_bytes", "Free room of a volume store.", "host", "store")
	metricStorePromised = newDesc("volume_store_promised_bytes", "Sum of the sizes of the volumes in a store.", "host",
		"store")
	metricStoreUp   = newDesc("volume_store_up", "0 while a store is down or reports a problem.", "host", "store")
	metricFollowing = newDesc("volumes_following", "Volumes whose data is on its way to the host of their guest.")
	metricGivenUp   = newDesc("volume_follows_given_up_total",
		"Such copies that this server has given up as the leader.")

	metricBackup = newDesc("backup_timestamp_seconds", "Time of the last backup of the state; 0 without one.")

	metricObjects     = newDesc("objects", "Objects and parts in a project's buckets, as quotas count them.", "project")
	metricObjectBytes = newDesc("object_bytes", "Bytes in a project's buckets.", "project")
)

var newDesc = gauges.New

// Collector returns a collector that reads the metrics from the server at each scrape.
func (s *Server) Collector() prometheus.Collector { return collector{s} }

type collector struct{ s *Server }

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{metricLeader, metricApplied, metricCommit, metricTerm, metricPeers,
		metricContact, metricDisk, metricHealthy, metricClock, metricHosts, metricInstances, metricActive,
		metricPending, metricBroker, metricOldest, metricPlans, metricLeases, metricImages,
		metricVolumes, metricStoreSize, metricStoreFree, metricStorePromised, metricObjects, metricObjectBytes,
		metricStoreUp, metricBackup, metricAwaited, metricRenewal, metricFollowing, metricGivenUp} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	s := c.s
	gauge(metricLeader, gauges.OneIf(s.isEstablished()))
	gauge(metricDisk, gauges.OneIf(s.node.DiskError() != nil))
	gauge(metricHealthy, gauges.OneIf(s.condition() == nil))
	gauge(metricClock, s.clock.Status().Offset.Seconds())
	if at := s.node.LastContact(); !s.node.IsLeader() && !at.IsZero() {
		gauge(metricContact, time.Since(at).Seconds())
	}
	gauge(metricApplied, float64(s.store.Index()))
	gauge(metricCommit, float64(s.node.CommitIndex()))
	if term, err := strconv.ParseFloat(s.node.Stats()["term"], 64); err == nil {
		gauge(metricTerm, term)
	}
	if peers, err := s.node.Peers(); err == nil {
		gauge(metricPeers, float64(len(peers)))
	}
	c.collectState(gauge)
	collectVolumes(s.store.Snapshot(), gauge)
	st := s.broker.Stats()
	gauge(metricBroker, float64(st.Ready), "ready")
	gauge(metricBroker, float64(st.Unacked), "unacked")
	gauge(metricBroker, float64(st.Delayed), "delayed")
	gauge(metricBroker, float64(st.Waiting), "waiting")
	gauge(metricOldest, float64(st.OldestMS)/1000)
	gauge(metricPlans, float64(s.plans.Waiting()))
	s.leases.mu.Lock()
	n := 0
	if s.leases.table != nil {
		n = s.leases.table.Len()
	}
	s.leases.mu.Unlock()
	gauge(metricLeases, float64(n))
	awaited, took := s.leases.recovered()
	gauge(metricAwaited, float64(awaited))
	gauge(metricRenewal, took.Seconds())
	ch <- prometheus.MustNewConstMetric(metricImages, prometheus.CounterValue, float64(s.blobs.SentBytes()))
	ch <- prometheus.MustNewConstMetric(metricGivenUp, prometheus.CounterValue, float64(s.followsGivenUp.Load()))
}

func (c collector) collectState(gauge func(*prometheus.Desc, float64, ...string)) {
	r := c.s.store.Snapshot()
	hosts := map[instances.HostStatus]int{instances.HostUp: 0, instances.HostSuspect: 0, instances.HostDown: 0}
	for h := range instances.Hosts(r) {
		hosts[h.Status]++
	}
	for st, n := range hosts {
		gauge(metricHosts, float64(n), string(st))
	}
	for st, n := range instances.CountByState(r) {
		gauge(metricInstances, float64(n), string(st))
	}
	type at struct {
		kind instances.OperationKind
		step instances.StepName
	}
	active := map[at]int{}
	for op := range instances.ActiveOperations(r) {
		active[at{op.Kind, op.Step}]++
	}
	for k, n := range active {
		gauge(metricActive, float64(n), string(k.kind), string(k.step))
	}
	pending := 0
	for range instances.PendingEvaluations(r) {
		pending++
	}
	gauge(metricPending, float64(pending))
	gauge(metricBackup, backups.Last(r, structs.TimeOf(time.Now().Add(clock.MaxStep))).Sub(0).Seconds())
}

func collectVolumes(r state.Reader, gauge func(*prometheus.Desc, float64, ...string)) {
	byHealth := map[volumes.Health]int{volumes.Healthy: volumes.CountVolumes(r), volumes.Degraded: 0, volumes.Lost: 0,
		volumes.InDoubt: 0, volumes.Empty: 0}
	for _, v := range volumes.Unhealthy(r) {
		byHealth[v.Health(r)]++
		byHealth[volumes.Healthy]--
	}
	for health, n := range byHealth {
		gauge(metricVolumes, float64(n), string(health))
	}
	gauge(metricFollowing, float64(len(slices.Collect(volumes.Following(r)))))
	for project, used := range objects.Usages(r) {
		gauge(metricObjects, float64(used.Objects), string(project))
		gauge(metricObjectBytes, float64(used.Bytes), string(project))
	}
	for s := range volumes.Stores(r) {
		gauge(metricStoreUp, gauges.OneIf(storeProblem(s) == ""), s.Host, s.Name)
	}
	for s := range volumes.Pools(r) {
		gauge(metricStoreSize, float64(s.TotalGiB<<30), s.Host, s.Name)
		gauge(metricStoreFree, float64(s.FreeGiB<<30), s.Host, s.Name)
		gauge(metricStorePromised, float64(s.PromisedGiB<<30), s.Host, s.Name)
	}
}
