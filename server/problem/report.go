package problem

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
)

var (
	metricCount = gauges.New("problems", "Present problems by kind.", "kind", "severity")
	metricSince = gauges.New("problem_since_timestamp_seconds", "Begin of each problem; up to 100 of a kind.", "kind",
		"severity", "project_id", "subject")
)

// Metrics is a gauges.Collector. It waits for no other server.
func (f *Finder) Metrics(set gauges.Set) {
	shown, counts := limited(f.current(f.core.Stale()))
	for _, k := range Kinds {
		set(metricCount, float64(counts[k.Name]), k.Name, k.Severity)
	}
	for _, p := range shown {
		subject := strings.ToValidUTF8(p.subject, "?") // Prometheus takes no other label
		set(metricSince, float64(p.since.Time().Unix()), p.kind.Name, p.kind.Severity, string(p.project), subject)
	}
}

// logChanges has the leader log when problems come and go. The other servers compute their lists too, to know since
// when a problem has lasted.
func (f *Finder) logChanges(ctx context.Context) {
	if !wait.Sleep(ctx, startTime) { // a cluster that starts has many problems for a moment
		return
	}
	var logged []problem
	duty.Loop{Every: scanPause}.Run(ctx, func(*duty.Round) error {
		present := f.current(f.core.Stale())
		if !f.core.Cluster().IsLeader {
			logged = nil
			return nil
		}
		for _, p := range without(present, logged) {
			v := p.view("")
			f.opts.Logger.Info("problem found", "kind", v.Kind, "subject", v.Subject, "what", v.What, "next", v.Next)
		}
		for _, p := range without(logged, present) {
			f.opts.Logger.Info("problem gone", "kind", p.kind.Name, "subject", p.subject)
		}
		logged = present
		return nil
	})
}

// without returns the problems of a list that another one lacks, up to maxPerKind of each kind.
func without(list, other []problem) []problem {
	rest, _ := limited(slices.DeleteFunc(slices.Clone(list), func(p problem) bool {
		_, found := slices.BinarySearchFunc(other, p, compare)
		return found
	}))
	return rest
}
