package compute

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// NetworkRequest connects a new instance to a port or to a network.
type NetworkRequest struct {
	NetworkID string
	PortID    string
	FixedIP   string // "" is any address of the network
	Tag       string // names the interface in the guest's metadata
	// SecurityGroups, if there are any, count instead of the instance's. Only the networks of this
	// cluster have them.
	SecurityGroups []string
	// Addresses, if there are any, count instead of FixedIP. They are wishes as in networks.PortSpec, for the
	// networks of this cluster.
	Addresses []networks.FixedIP
}

// NetworkChoice says how a new instance gets its networks.
type NetworkChoice string

// Network choices.
const (
	NetworksListed NetworkChoice = ""     // those that the request lists; none if it lists none
	NetworksAuto   NetworkChoice = "auto" // the only network of the project; one is created if it has none
	NetworksOnly   NetworkChoice = "only" // the only network of the project, or none
)

// Connector connects new instances to networks.
type Connector interface {
	// Connect checks the requests of count instances. The result creates the instances with their
	// interfaces, in the order of the requests; nil creates them without any. Groups has names or
	// ids of security groups; empty selects the default group.
	Connect(ctx context.Context, caller policy.Caller, choice NetworkChoice, requests []NetworkRequest,
		groups []string, count int64) (*ConnectedCreate, error)
}

// ConnectedCreate creates instances with ports.
type ConnectedCreate struct {
	Ports int // number of ports of each instance
	// Propose commits the instances, each with ports of its own. Like commands.InstanceCreate, it
	// returns those that the quota allows.
	Propose func(ctx context.Context, req *instances.InstanceCreateRequest) ([]structs.InstanceID, error)

	own []networks.DevicePort // ports of each instance on the networks of this cluster
}

// checkNetworks checks the form of the requests in Nova's order.
func checkNetworks(requests []NetworkRequest, count int64) error {
	var ports []string
	for _, n := range requests {
		switch {
		case n.PortID != "" && slices.Contains(ports, n.PortID):
			return invalid("Port ID '%s' was specified twice: you cannot attach a port multiple times.", n.PortID)
		case n.PortID != "" && n.FixedIP != "":
			return invalid("Specified Fixed IP '%s' cannot be used with port '%s': the two cannot be specified "+
				"together.", n.FixedIP, n.PortID)
		case n.PortID != "":
			ports = append(ports, n.PortID)
		case !IsUUID(n.NetworkID):
			return invalid("Bad networks format: network uuid is not in proper format (%s)", n.NetworkID)
		}
	}
	if len(requests) == 0 || count == 1 {
		return nil
	}
	if len(ports) > 0 {
		return invalid("Unable to launch multiple instances with a single configured port ID. " +
			"Please launch your instance one by one with different ports.")
	}
	if slices.ContainsFunc(requests, func(n NetworkRequest) bool { return n.FixedIP != "" }) {
		return invalid("max_count cannot be greater than 1 if an fixed_ip is specified.")
	}
	return nil
}

// NetworksNamed returns the networks in a list that a name stands for in a project: its own, or else those of others.
// A network that a stranger has shared with the project answers only to its id.
func NetworksNamed(rd state.Reader, all []Network, project structs.ProjectID, name string) []Network {
	var own, others []Network
	for _, n := range all {
		switch {
		case n.Name != name:
		case n.ProjectID == project:
			own = append(own, n)
		case !networks.Unsolicited(rd, networks.GetNetwork(rd, structs.NetworkID(n.ID)), project):
			others = append(others, n)
		}
	}
	if own != nil {
		return own
	}
	return others
}
