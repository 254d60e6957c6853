package agent

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
)

// part is a group of settings that a reload applies together. After an error none of them counts as
// applied.
type part struct {
	paths []string // as config.Changes names them
	apply func(ctx context.Context, next *config.Config) error
}

// parts returns the settings that this agent can apply. Together their paths are those that
// config.Changes returns as changed.
func (a *agent) parts(next *config.Config) []part {
	parts := []part{{config.ReloadablePaths("log_level"), a.reloadLog}}
	if config.UsesTLS(a.now, next) {
		parts = append(parts, part{config.ReloadablePaths("tls"), a.reloadTLS})
	}
	if a.server != nil {
		parts = append(parts, part{config.ReloadablePaths("server.scheduler"), a.reloadScheduler})
	}
	if a.http != nil {
		parts = append(parts, part{config.ReloadablePaths("server.api"), a.reloadRateLimits})
	}
	if a.maintenance != nil {
		parts = append(parts, part{config.ReloadablePaths("server.rebalance"), a.reloadRebalance})
	}
	if a.policy != nil {
		parts = append(parts, part{[]string{"server.policy_file", "server.policy_lenient"}, a.reloadPolicy})
	}
	if a.client != nil {
		parts = append(parts, part{config.ReloadablePaths("client.reserved"), a.reloadReserved})
	}
	if a.drivers != nil {
		name := a.drivers.name
		parts = append(parts, part{config.PluginCommandPaths(name), a.reloadPluginCommand},
			part{[]string{config.JoinPath(config.PluginPath(name), "config")}, a.reloadPluginConfig})
	}
	return parts
}

// reload applies the settings that a running agent can change, and logs which it applied, which it
// did not, and which need a restart. It names the latter again at each reload until the agent
// restarts or they are back at their old values.
func (a *agent) reload(ctx context.Context, next *config.Config) {
	changed, restart := config.Changes(a.now, next)
	now := *a.now
	var applied, nextStart []string
	for _, p := range a.parts(next) {
		ours := within(changed, p.paths)
		if err := p.apply(ctx, next); err != nil {
			a.logger.Error("cannot apply changed settings, keeping the old ones", "settings",
				strings.Join(p.paths, ", "), "error", err)
			continue
		}
		now.Apply(next, p.paths)
		if a.drivers != nil && slices.Equal(p.paths, config.PluginCommandPaths(a.drivers.name)) {
			nextStart = ours
		} else {
			applied = append(applied, ours...)
		}
	}
	a.now = &now
	a.logger.Info("configuration reloaded", "applied", listed(applied))
	if len(nextStart) > 0 {
		a.logger.Warn("changed settings apply when the driver's process starts again", "settings",
			listed(nextStart), "driver", a.drivers.name)
	}
	if len(restart) > 0 {
		a.logger.Warn("changed settings need a restart of the agent", "settings", listed(restart))
	}
}

func within(paths, parts []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(p string) bool { return !config.Under(parts, p) })
}

func listed(paths []string) string {
	if len(paths) == 0 {
		return "nothing"
	}
	return strings.Join(slices.Sorted(slices.Values(paths)), ", ")
}

func (a *agent) reloadLog(_ context.Context, next *config.Config) error {
	a.logger.SetLevel(hclog.LevelFromString(next.LogLevel))
	return nil
}

// reloadTLS reads the files even if their names are the same, because certificates are renewed in
// place.
func (a *agent) reloadTLS(_ context.Context, next *config.Config) error {
	if a.config.TLS.RPC {
		if err := a.useCertifiedHostID(next.TLS.CertFile); err != nil {
			return err
		}
	}
	if err := a.useCertificates(next.TLS); err != nil {
		return err
	}
	a.logger.Info("TLS files reloaded for new connections")
	return nil
}

// reloadScheduler rejects unknown filters and weighers at once, and writes the settings to the
// cluster as soon as there is a leader.
func (a *agent) reloadScheduler(ctx context.Context, next *config.Config) error {
	s := next.Server.Scheduler
	settings := overlaySettings(*settings.GetClusterSettings(a.server.Stale()), s)
	if err := scheduler.Validate(&settings); err != nil {
		return err
	}
	a.goRun(func() { a.applyScheduler(ctx, s) })
	return nil
}

func (a *agent) reloadRateLimits(_ context.Context, next *config.Config) error {
	a.http.rates.Set(next.Server.API.RateLimits)
	return nil
}

func (a *agent) reloadReserved(_ context.Context, next *config.Config) error {
	a.client.Reserve(next.Client.Reserved.Resources())
	return nil
}

func (a *agent) reloadPluginCommand(_ context.Context, next *config.Config) error {
	return a.drivers.plugin.SetCommand(next.Plugin(a.drivers.name).Command())
}

func (a *agent) reloadPluginConfig(ctx context.Context, next *config.Config) error {
	return a.drivers.configure(ctx, next.Plugin(a.drivers.name))
}
