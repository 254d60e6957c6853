// Package gauges makes Prometheus collectors of functions that read their values at each scrape.
package gauges

import "github.com/prometheus/client_golang/prometheus"

// Set reports one value of a gauge.
type Set func(d *prometheus.Desc, value float64, labels ...string)

// Collector is a function that reports gauges. It implements prometheus.Collector.
type Collector func(Set)

// Describe sends nothing, which lets the set of gauges vary.
func (Collector) Describe(chan<- *prometheus.Desc) {}

// Collect calls the function.
func (c Collector) Collect(ch chan<- prometheus.Metric) {
	c(func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	})
}

// New describes a metric. Its name gets the prefix "kilonova_".
func New(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("kilonova_"+name, help, labels, nil)
}

// OneIf returns 1 for true, and 0 for false.
func OneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
