package guestdata

import (
	"encoding/json"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// agentBuildKey is the name of Guest.AgentBuild in vendor_data2.json.
const agentBuildKey = "guest_agent"

// AddAgentBuild adds the build of an agent that fits the guest, if there is one.
func (g *Guest) AddAgentBuild(r state.Reader, ins *instances.Instance) {
	if b := instances.AgentBuildOf(r, ins); b != nil {
		g.AgentBuild, _ = json.Marshal(map[string]string{"version": b.Version, "url": b.URL, "md5hash": b.MD5})
	}
}
