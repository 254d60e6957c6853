package networks

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Topology names the network and the router that were made for a project on demand. It goes with the network.
type Topology struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	NetworkID structs.NetworkID `codec:"net"`
	RouterID  structs.RouterID  `codec:"r,omitempty"` // "" if there is none; it may have been deleted
}

var topologyTable = state.NewTable("network_topologies",
	func(v *Topology) []string { return []string{string(v.ProjectID)} })

// GetTopology returns the topology of a project, or nil.
func GetTopology(r state.Reader, p structs.ProjectID) *Topology {
	return topologyTable.Get(r, string(p))
}

// TopologyClaim records a topology, in a batch that creates its parts. It fails with structs.IsChanged if the
// project has one.
var TopologyClaim = fsm.RegisterOnce(607, "topology-claim", func(tx *state.Txn, v *Topology) (fsm.None, error) {
	if GetTopology(tx, v.ProjectID) != nil {
		return fsm.None{}, structs.Changedf("project %s got a topology meanwhile", v.ProjectID)
	}
	topologyTable.Put(tx, v)
	return fsm.None{}, nil
})

// dropTopology forgets the topology of a network that is being deleted.
func dropTopology(tx *state.Txn, n *Network) {
	if v := GetTopology(tx, n.ProjectID); v != nil && v.NetworkID == n.ID {
		topologyTable.Delete(tx, string(n.ProjectID))
	}
}

// DefaultExternalNetwork returns the external network with IsDefault, or nil.
func DefaultExternalNetwork(r state.Reader) *Network {
	for n := range state.Where(PublicNetworks(r), func(n *Network) bool { return n.External && n.IsDefault }) {
		return n
	}
	return nil
}

// checkDefault refuses a second default external network.
func checkDefault(r state.Reader, n *Network) error {
	if !n.IsDefault || !settings.Reached(r, fsm.FormatNetworks) {
		return nil
	}
	if other := DefaultExternalNetwork(r); other != nil && other.ID != n.ID {
		return errorf("DefaultExternalNetworkExists", "A default external network already exists: %s.", other.ID)
	}
	return nil
}
