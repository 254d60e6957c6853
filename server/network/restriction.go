package network

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// onlySwitches says why a host with networks.Agent.OnlySwitches ignores a networks.Restriction.
const onlySwitches = "connects ports to the virtual switches of its hypervisor"

const reasonNotEnforced networks.Reason = "NotSupportedByHost"

// checkEnforced refuses a networks.Restriction for a port if one of its hosts would ignore it.
func checkEnforced(rd state.Reader, p *networks.Port, what string) error {
	for _, b := range append([]networks.Binding{p.Binding}, p.Others...) {
		if networks.GetAgent(rd, b.HostID).OnlySwitches() {
			return conflict(reasonNotEnforced, "The host of port %s does not serve %s: it %s.", p.ID, what,
				onlySwitches)
		}
	}
	return nil
}
