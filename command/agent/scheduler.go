package agent

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
)

// applyScheduler writes this server's scheduler settings to the replicated settings, as soon as
// there is a leader. Settings that are not configured keep their replicated values.
// Those that older servers would not understand wait for the end of an upgrade.
func (a *agent) applyScheduler(ctx context.Context, s config.Scheduler) {
	call := a.schedulerCalls.Add(1)
	tick := time.NewTicker(5 * time.Second)
	defer tick.Stop()
	format := func() fsm.Format { return settings.GetClusterSettings(a.server.Stale()).Format }
	for tried, result := format(), a.proposeScheduler(ctx, s); result != schedulerDone; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		switch {
		case a.schedulerCalls.Load() != call: // a reload has replaced s
			return
		case result == schedulerFailed:
			tried, result = format(), a.proposeScheduler(ctx, s)
		case format() > tried:
			// Others may have changed the settings that all formats have.
			s.MetricWeights, s.MetricsRequired, s.MetricMissing, s.OnPartition = nil, nil, nil, ""
			s.CPURatio, s.MemoryRatio, s.DiskRatio = nil, nil, nil
			tried, result = format(), a.proposeScheduler(ctx, s)
		}
	}
}

// schedulerResult is how far proposeScheduler got.
type schedulerResult int

const (
	schedulerDone schedulerResult = iota
	schedulerFailed
	schedulerPartial // some settings wait for a newer log format
)

// knownIn returns s without the settings that came after a log format, and whether it had none.
func knownIn(f fsm.Format, s config.Scheduler) (rest config.Scheduler, same bool) {
	rest = s
	rest.Filters = slices.DeleteFunc(slices.Clone(s.Filters), func(name string) bool {
		return scheduler.FormatOf(name) > f
	})
	rest.Weights = maps.Clone(s.Weights)
	maps.DeleteFunc(rest.Weights, func(name string, _ float64) bool { return scheduler.FormatOf(name) > f })
	if f < fsm.FormatGuests {
		rest.PCIAliases = nil
	}
	if f < fsm.FormatJobs {
		rest.CustomFilters, rest.IsolatedHosts, rest.IsolatedImages, rest.RestrictIsolated = nil, nil, nil, nil
		rest.ImagePropertyWeights, rest.HostSubsetSize, rest.MaxAttempts = nil, 0, 0
	}
	if f < fsm.FormatOwners {
		rest.RestartAfterFence = nil
	}
	return rest, reflect.DeepEqual(rest, s)
}

// proposeScheduler proposes the settings that all servers understand.
func (a *agent) proposeScheduler(ctx context.Context, s config.Scheduler) (result schedulerResult) {
	r, err := a.server.Read(ctx)
	for err != nil {
		if ctx.Err() != nil {
			return schedulerDone
		}
		r, err = a.server.Read(ctx) // each waits for a leader
	}
	if rest, same := knownIn(settings.GetClusterSettings(r).Format, s); !same {
		s, result = rest, schedulerPartial
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	next := overlaySettings(*settings.GetClusterSettings(r), s)
	if equalSettings(*settings.GetClusterSettings(r), next) {
		return result
	}
	if err := scheduler.Validate(&next); err != nil {
		a.logger.Error("cannot apply scheduler settings", "error", err)
		return result
	}
	if _, err := settings.ClusterSettingsSet.Propose(ctx, a.server, &settings.ClusterSettingsRequest{
		Settings: next}); err != nil {
		a.logger.Warn("cannot apply scheduler settings, retrying", "error", err)
		return schedulerFailed
	}
	return result
}

// CheckScheduler returns an error for settings that a server would not apply, such as unknown filters.
func CheckScheduler(s config.Scheduler) error {
	next := overlaySettings(settings.DefaultClusterSettings(), s)
	return scheduler.Validate(&next)
}

func overlaySettings(c settings.ClusterSettings, s config.Scheduler) settings.ClusterSettings {
	if len(s.Filters) > 0 {
		c.Filters = s.Filters
	}
	if len(s.Weights) > 0 {
		c.Weights = s.Weights
	}
	if len(s.MetricWeights) > 0 {
		c.MetricWeights = s.MetricWeights
	}
	if s.MetricsRequired != nil {
		c.MetricsOptional = !*s.MetricsRequired
	}
	if s.OnPartition != "" {
		c.StopOnPartition = s.OnPartition == "stop"
	}
	if s.RestartAfterFence != nil {
		c.RestartAfterFence = *s.RestartAfterFence
	}
	if len(s.PCIAliases) > 0 {
		c.PCIAliases = s.Aliases()
	}
	if s.MetricMissing != nil {
		c.MetricMissing = s.MetricMissing
	}
	// An empty value of these removes the replicated one.
	if s.CustomFilters != nil {
		c.CustomFilters = s.CustomFilters
	}
	if s.IsolatedHosts != nil {
		c.IsolatedHosts = s.IsolatedHosts
	}
	if s.IsolatedImages != nil {
		c.IsolatedImages = s.IsolatedImages
	}
	if s.ImagePropertyWeights != nil {
		c.ImagePropertyWeights = s.ImagePropertyWeights
	}
	if s.RestrictIsolated != nil {
		c.SharedIsolatedHosts = !*s.RestrictIsolated
	}
	c.HostSubsetSize, c.MaxAttempts = cmp.Or(s.HostSubsetSize, c.HostSubsetSize), cmp.Or(s.MaxAttempts, c.MaxAttempts)
	for dst, v := range map[*float64]*float64{&c.CPURatio: s.CPURatio, &c.MemoryRatio: s.MemoryRatio,
		&c.DiskRatio: s.DiskRatio} {
		if v != nil {
			*dst = *v
		}
	}
	return c
}

func equalSettings(a, b settings.ClusterSettings) bool {
	return scheduler.SameSettings(&a, &b) && a.StopOnPartition == b.StopOnPartition && a.MaxAttempts == b.MaxAttempts &&
		a.RestartAfterFence == b.RestartAfterFence
}
