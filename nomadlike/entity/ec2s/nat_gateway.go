package ec2s

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// OwnerNAT is the device owner of a NAT gateway's port.
const OwnerNAT = "ec2:nat_gateway"

// NAT is a NAT gateway: a port that no host has, with a floating IP. It has the id of the port, and goes with it.
type NAT struct {
	structs.Meta
	ID        structs.PortID    `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
}

var natTable = state.NewTable("ec2_nat_gateways", func(n *NAT) []string { return []string{string(n.ID)} },
	state.NewIndex("project", func(n *NAT, keys *state.Keys) { keys.Add(string(n.ProjectID)) }))

func init() {
	Taggable("ec2_nat_gateways")
	state.AfterDelete("ports", func(tx *state.Txn, id []string) { natTable.Delete(tx, id...) })
}

// GetNAT returns the NAT gateway of a port, or nil.
func GetNAT(r state.Reader, id structs.PortID) *NAT { return natTable.Get(r, string(id)) }

// NATs iterates over the NAT gateways of a project.
func NATs(r state.Reader, project structs.ProjectID) iter.Seq[*NAT] {
	return natTable.Scan(r, "project", string(project))
}

// NATCreate makes a port a NAT gateway.
var NATCreate = fsm.RegisterOnce(518, "ec2-nat-gateway", func(tx *state.Txn, n *NAT) (fsm.None, error) {
	if networks.GetPort(tx, n.ID) == nil {
		return fsm.None{}, notFound("InvalidNetworkInterfaceID.NotFound", "eni", string(n.ID))
	}
	natTable.Put(tx, n)
	return fsm.None{}, nil
})
