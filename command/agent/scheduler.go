package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/settings"
)

// applyScheduler writes this server's scheduler settings to the replicated settings, as soon as
// there is a leader. Settings that are not configured keep their replicated values.
// Those that older servers would not understand wait for the end of an upgrade.
func (a *agent) applyScheduler(ctx context.Context, s config.Scheduler) {
	call := a.schedulerCalls.Add(1)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for complete := a.proposeScheduler(ctx, s); !complete; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if a.schedulerCalls.Load() != call { // a reload has replaced s
			return
		}
		complete = settings.Reached(a.server.Stale(), fsm.FormatGuests) && a.proposeScheduler(ctx, s)
	}
}

// withoutHardware returns s without the settings that came with fsm.FormatGuests, and whether it had none.
func withoutHardware(s config.Scheduler) (rest config.Scheduler, same bool) {
	rest = s
	rest.PCIAliases = nil
	rest.Filters = slices.DeleteFunc(slices.Clone(s.Filters), func(name string) bool {
		return name == "NUMATopologyFilter" || name == "PciPassthroughFilter"
	})
	return rest, len(s.PCIAliases) == 0 && len(rest.Filters) == len(s.Filters)
}

// proposeScheduler returns false if some settings have to wait for a newer log format.
func (a *agent) proposeScheduler(ctx context.Context, s config.Scheduler) (complete bool) {
	r, err := a.server.Read(ctx)
	for err != nil {
		if ctx.Err() != nil {
			return true
		}
		r, err = a.server.Read(ctx) // each waits for a leader
	}
	if complete = settings.Reached(r, fsm.FormatGuests); !complete {
		s, complete = withoutHardware(s)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	next := overlaySettings(*settings.GetClusterSettings(r), s)
	if equalSettings(*settings.GetClusterSettings(r), next) {
		return complete
	}
	if err := scheduler.Validate(&next); err != nil {
		a.logger.Error("cannot apply scheduler settings", "error", err)
		return complete
	}
	if _, err := settings.ClusterSettingsSet.Propose(ctx, a.server, &settings.ClusterSettingsRequest{
		Settings: next}); err != nil {
		a.logger.Error("cannot apply scheduler settings", "error", err)
	}
	return complete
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
