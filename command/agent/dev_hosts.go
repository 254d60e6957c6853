package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

const (
	// devHostTimeout exceeds the time after which a host with a silent driver registers as unhealthy.
	devHostTimeout = time.Minute
	// devDriverGrace is for a driver or hypervisor that is still starting.
	devDriverGrace = 5 * time.Second
	// devOtherHosts is how long the start waits for more than one host.
	devOtherHosts = 2 * time.Second
)

// waitForHosts waits until the hosts have registered, so that the first instance finds them. It fails
// if none has a healthy driver.
func (a *agent) waitForHosts(ctx context.Context) error {
	began := time.Now()
	unregistered := began // when no host had registered yet
	return wait.Poll(ctx, wait.Every(10*time.Millisecond), func() (bool, error) {
		hosts := a.registeredHosts()
		switch {
		case len(hosts) == 0 && time.Since(began) > devHostTimeout:
			return false, fmt.Errorf("the host has not registered within %s; the log above has the cause",
				devHostTimeout)
		case len(hosts) == 0:
			unregistered = time.Now()
		case !slices.ContainsFunc(hosts, func(h *instances.Host) bool { return h.DriverHealthy }):
			if time.Since(unregistered) > devDriverGrace {
				return false, a.driverError(hosts[0])
			}
		case len(hosts) >= len(a.hosts) || time.Since(began) > devOtherHosts:
			a.warnOfClosedHosts(hosts)
			return true, nil
		}
		return false, nil
	})
}

// registeredHosts leaves out the records of an earlier run, whose driver may have been healthy.
func (a *agent) registeredHosts() (hosts []*instances.Host) {
	for h := range instances.Hosts(a.server.Stale()) {
		if h.Session == a.session {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func (a *agent) driverError(h *instances.Host) error {
	advice := fmt.Sprintf("\nIts settings are in the block plugin %q, and its log is %s.", h.Driver,
		a.drivers.plugin.Status().LogFile)
	advice = cureOf(h) + advice
	if h.Driver != "fake" {
		advice += "\nTo simulate guests instead, use -driver fake."
	}
	return fmt.Errorf("the driver %s is unhealthy: %s%s", h.Driver, h.DriverHealth, advice)
}

// warnOfClosedHosts warns if no host takes instances. The agent must keep running: it takes the API to
// enable a host, or to delete instances from a full disk.
func (a *agent) warnOfClosedHosts(hosts []*instances.Host) {
	for _, h := range hosts {
		ok, _ := h.Schedulable()
		if ok {
			return
		}
	}
	_, why := hosts[0].Schedulable()
	a.ui.Warn("No host takes new instances: " + why + cureOf(hosts[0]))
}

// cureOf returns further lines for a message about a check that keeps instances from a host, or "".
func cureOf(h *instances.Host) string {
	check := h.Blocking(instances.AbilityInstances)
	if check == nil || check.Cure == "" {
		return ""
	}
	return "\nTo cure it, run as root:\n  " + strings.ReplaceAll(check.Cure, "\n", "\n  ")
}
