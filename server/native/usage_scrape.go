package native

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi/metrics"
)

// WithHostMetrics returns the handler for Options.Metrics: own, which has the server's metrics, and the discovery
// and the metrics of hosts. It needs no leader, and checks no token.
func WithHostMetrics(core nomadlike.Core, own http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/v1/metrics", own)
	mux.Handle("/v1/metrics/{$}", own)
	mux.HandleFunc("/v1/metrics/targets", func(w http.ResponseWriter, r *http.Request) { listTargets(core, w, r) })
	mux.HandleFunc("/v1/metrics/hosts/{id}", func(w http.ResponseWriter, r *http.Request) { scrapeHost(core, w, r) })
	return mux
}

// listTargets answers Prometheus's HTTP service discovery. Hosts that are down stay in it, so that their series up
// is 0. The label instance would by default be the same address for all.
func listTargets(core nomadlike.Core, w http.ResponseWriter, r *http.Request) {
	targets := []api.MetricsTarget{}
	for h := range instances.Hosts(core.Stale()) {
		targets = append(targets, api.MetricsTarget{Targets: []string{r.Host}, Labels: map[string]string{
			"__metrics_path__": "/v1/metrics/hosts/" + string(h.ID),
			"instance":         h.Name, "host": h.Name, "host_id": string(h.ID), "zone": h.Zone}})
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(targets) // fails only if the caller has left
}

func scrapeHost(core nomadlike.Core, w http.ResponseWriter, r *http.Request) {
	st := core.Stale()
	h := compute.FindHost(st, r.PathValue("id"))
	if h == nil {
		http.Error(w, "unknown host (want one of /v1/metrics/targets)", http.StatusNotFound)
		return
	}
	guests := slices.Collect(instances.LiveInstancesOnHost(st, h.ID))
	report, err := core.HostUsage(r.Context(),
		&usage.Query{HostID: h.ID, Instances: byHost(guests...)[h.ID], Counters: true})
	if err != nil {
		http.Error(w, usageWarnings(h, nil, err, true)[0], http.StatusServiceUnavailable)
		return
	}
	var all scrape
	for _, part := range usage.Parts {
		all.add(samplerOK, prometheus.GaugeValue, gauges.OneIf(report.Failures[part] == ""), part)
	}
	all.addSample(hostSeries, hostUsage(h, *report), cmp.Or(report.Host, noSample))
	for _, i := range guests {
		if sample := report.Guests[i.ID]; sample != nil {
			row := instanceUsage(st, i, sample, true)
			all.add(instanceInfo, prometheus.GaugeValue, 1, row.ID, row.ProjectID, row.Name, i.Flavor.Name, row.Job)
			all.addSample(instanceSeries, row, sample, row.ID, row.ProjectID)
		}
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(all)
	metrics.Handler(registry).ServeHTTP(w, r)
}

var (
	samplerOK    = gauges.New("host_sampler_ok", "Whether the last attempt of a part of the sampler succeeded.", "part")
	instanceInfo = gauges.New("instance_info", "The names of an instance that runs.",
		"instance_id", "project_id", "name", "flavor", "job_name")
	hostSeries     = newUsageSeries("host_")
	instanceSeries = newUsageSeries("instance_", "instance_id", "project_id")
)

// usageSeries describes the series that both hosts and instances have.
type usageSeries struct {
	cpus, cpuTime, memory, memoryUsed, started *prometheus.Desc
	disk, network                              [4]*prometheus.Desc // in the order of usage.Device
}

func newUsageSeries(prefix string, labels ...string) *usageSeries {
	whole := func(name, help string) *prometheus.Desc { return gauges.New(prefix+name, help, labels...) }
	device := func(name, help string) *prometheus.Desc {
		return gauges.New(prefix+name, help, append([]string{"device"}, labels...)...)
	}
	return &usageSeries{
		cpus:       whole("cpus", "Number of processors."),
		cpuTime:    whole("cpu_seconds_total", "Busy time of all processors."),
		memory:     whole("memory_bytes", "Size of the memory."),
		memoryUsed: whole("memory_used_bytes", "Memory in use."),
		started:    whole("start_time_seconds", "Unix time of the last start."),
		disk: [4]*prometheus.Desc{
			device("disk_read_bytes_total", "Bytes read."),
			device("disk_reads_total", "Read requests."),
			device("disk_written_bytes_total", "Bytes written."),
			device("disk_writes_total", "Write requests.")},
		network: [4]*prometheus.Desc{
			device("network_receive_bytes_total", "Bytes received."),
			device("network_receive_packets_total", "Packets received."),
			device("network_transmit_bytes_total", "Bytes sent."),
			device("network_transmit_packets_total", "Packets sent.")},
	}
}

// scrape is a prometheus.Collector of fixed values.
type scrape []prometheus.Metric

func (scrape) Describe(chan<- *prometheus.Desc) {}

func (s scrape) Collect(ch chan<- prometheus.Metric) {
	for _, m := range s {
		ch <- m
	}
}

// add leaves out a value with a label that is not UTF-8, as the name of a device may be.
func (s *scrape) add(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
	if m, err := prometheus.NewConstMetric(d, kind, value, labels...); err == nil {
		*s = append(*s, m)
	}
}

func (s *scrape) addSample(series *usageSeries, row api.UsageRow, sample *usage.Sample, labels ...string) {
	addKnown := func(d *prometheus.Desc, kind prometheus.ValueType, value float64) {
		if value > 0 {
			s.add(d, kind, value, labels...)
		}
	}
	addDevices := func(descs [4]*prometheus.Desc, devices []usage.Device) {
		for _, d := range devices {
			for i, count := range []int64{d.ReadBytes, d.Reads, d.WriteBytes, d.Writes} {
				s.add(descs[i], prometheus.CounterValue, float64(count), append([]string{d.Device}, labels...)...)
			}
		}
	}
	addKnown(series.cpus, prometheus.GaugeValue, float64(row.CPUs))
	addKnown(series.cpuTime, prometheus.CounterValue, sample.CPUTime.Seconds())
	addKnown(series.memory, prometheus.GaugeValue, float64(row.MemoryBytes))
	addKnown(series.memoryUsed, prometheus.GaugeValue, float64(sample.MemoryBytes))
	addKnown(series.started, prometheus.GaugeValue, float64(unixSeconds(sample.StartedAt)))
	addDevices(series.disk, sample.Disks)
	addDevices(series.network, sample.NICs)
}
