package agent

import (
	"context"
	"maps"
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
	for result := a.proposeScheduler(ctx, s); result != schedulerDone; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		switch {
		case a.schedulerCalls.Load() != call: // a reload has replaced s
			return
		case result == schedulerFailed:
			result = a.proposeScheduler(ctx, s)
		case settings.Reached(a.server.Stale(), fsm.FormatGuests):
			s = config.Scheduler{Filters: s.Filters, PCIAliases: s.PCIAliases} // others may have changed the rest
			result = a.proposeScheduler(ctx, s)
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

// withoutHardware returns s without the settings that came with fsm.FormatGuests, and whether it had none.
func withoutHardware(s config.Scheduler) (rest config.Scheduler, same bool) {
	rest = s
	rest.PCIAliases = nil
	rest.Filters = slices.DeleteFunc(slices.Clone(s.Filters), func(name string) bool {
		return name == "NUMATopologyFilter" || name == "PciPassthroughFilter"
	})
	return rest, len(s.PCIAliases) == 0 && len(rest.Filters) == len(s.Filters)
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
	if rest, same := withoutHardware(s); !same && !settings.Reached(r, fsm.FormatGuests) {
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
	if len(s.PCIAliases) > 0 {
		c.PCIAliases = s.Aliases()
	}
	if s.MetricMissing != nil {
		c.MetricMissing = s.MetricMissing
	}
	for dst, v := range map[*float64]*float64{&c.CPURatio: s.CPURatio, &c.MemoryRatio: s.MemoryRatio,
		&c.DiskRatio: s.DiskRatio} {
		if v != nil {
			*dst = *v
		}
	}
	return c
}

func equalSettings(a, b settings.ClusterSettings) bool {
	return slices.Equal(a.Filters, b.Filters) && maps.Equal(a.Weights, b.Weights) && a.CPURatio == b.CPURatio &&
		a.MemoryRatio == b.MemoryRatio && a.DiskRatio == b.DiskRatio && a.StopOnPartition == b.StopOnPartition &&
		scheduler.SameMetrics(&a, &b) && maps.EqualFunc(a.PCIAliases, b.PCIAliases, slices.Equal)
}
