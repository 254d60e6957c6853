package network

import (
	"maps"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The names of the checks of this package.
const (
	CheckModules  = "modules"
	CheckBridge   = instances.CheckBridge
	CheckPhysical = instances.CheckPhysical
)

// Checks is like the function Checks. It also takes into use what the kernel lacked before, and updates
// Facts. A failure never adds to Facts().Missing, for which the servers would unbind the ports of running
// guests. It must not be called concurrently with itself or Close.
//
// Nothing can interrupt a call that hangs in the kernel. The checks wait for the present change of the
// networks, so they fail if such a call holds up either of the two.
func (a *Agent) Checks() []driver.HostCheck {
	if a.checking == nil {
		result := make(chan []driver.HostCheck, 1)
		a.checking = result
		go func() { result <- a.runChecks() }()
	}
	select {
	case checks := <-a.checking:
		a.checking = nil
		return checks
	case <-time.After(a.checkTimeout):
		return []driver.HostCheck{{Name: CheckModules, Blocks: driver.AbilityNetworks,
			Text: "a change or check of the networks has not ended for minutes, so ports and filters are not " +
				"updated; look for blocked tasks in `dmesg`, and reboot the host if there are any"}}
	}
}

func (a *Agent) runChecks() []driver.HostCheck {
	a.build.Lock()
	plane := a.plane
	a.build.Unlock()
	missing := a.Facts().Missing
	switch {
	case plane == nil:
		plane, missing = a.startLate()
	case len(missing) > 0:
		still := probe()
		missing = maps.Clone(missing)
		maps.DeleteFunc(missing, func(t networks.NetworkType, _ string) bool { return still[t] == "" })
	}
	a.mu.Lock()
	a.facts.Missing = missing
	a.mu.Unlock()
	if plane == nil {
		return []driver.HostCheck{checkModules(missing)}
	}
	return plane.check(missing)
}

// startLate tries again to start the data plane, and builds the view that has arrived in the meantime.
func (a *Agent) startLate() (*dataplane, map[networks.NetworkType]string) {
	a.build.Lock()
	defer a.build.Unlock()
	missing, err := a.start()
	if err != nil {
		return nil, missingAll(err.Error())
	}
	if view := a.waiting; a.plane != nil && view != nil {
		a.waiting = nil
		_ = a.apply(view) // maintain tries again
	}
	return a.plane, missing
}
