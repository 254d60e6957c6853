package duty

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
)

var (
	metricRounds   = gauges.New("duty_rounds_total", "Rounds of a duty on this server.", "duty")
	metricFailures = gauges.New("duty_failures_total", "Rounds of a duty that have failed.", "duty")
	metricPanics   = gauges.New("duty_panics_total", "Panics in a duty.", "duty")
	metricFailing  = gauges.New("duty_failing", "Parts of a duty, such as jobs, whose last round has failed.", "duty")
)

// Describe implements prometheus.Collector.
func (r *Runner) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{metricRounds, metricFailures, metricPanics, metricFailing} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (r *Runner) Collect(ch chan<- prometheus.Metric) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.records {
		ch <- prometheus.MustNewConstMetric(metricRounds, prometheus.CounterValue, float64(d.rounds), d.name)
		ch <- prometheus.MustNewConstMetric(metricFailures, prometheus.CounterValue, float64(d.failures), d.name)
		ch <- prometheus.MustNewConstMetric(metricPanics, prometheus.CounterValue, float64(d.panics), d.name)
		ch <- prometheus.MustNewConstMetric(metricFailing, prometheus.GaugeValue, float64(len(d.failing)), d.name)
	}
}
