package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
)

// applyScheduler writes this server's scheduler settings to the replicated settings, as soon as
// there is a leader. Settings that are not configured keep their replicated values.
func (a *agent) applyScheduler(ctx context.Context, s config.Scheduler) {
	call := a.schedulerCalls.Add(1)
	for !a.proposeScheduler(ctx, s) && wait.Sleep(ctx, 5*time.Second) {
		if a.schedulerCalls.Load() != call { // a reload has replaced s
			return
		}
	}
}

// proposeScheduler proposes the settings. It returns false if another attempt is needed.
func (a *agent) proposeScheduler(ctx context.Context, s config.Scheduler) (done bool) {
	r, err := a.server.Read(ctx)
	for err != nil {
		if ctx.Err() != nil {
			return true
		}
		r, err = a.server.Read(ctx) // each waits for a leader
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	next := overlaySettings(*settings.GetClusterSettings(r), s)
	if equalSettings(*settings.GetClusterSettings(r), next) {
		return true
	}
	if err := scheduler.Validate(&next); err != nil {
		a.logger.Error("cannot apply scheduler settings", "error", err)
		return true
	}
	if _, err := settings.ClusterSettingsSet.Propose(ctx, a.server, &settings.ClusterSettingsRequest{
		Settings: next}); err != nil {
		a.logger.Warn("cannot apply scheduler settings, retrying", "error", err)
		return false
	}
	return true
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
