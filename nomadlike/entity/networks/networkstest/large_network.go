package networkstest

import (
	"errors"
	"net/netip"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// LargeNetwork is a VXLAN network with a /16 and a router, in a project of its own without a limit
// for ports.
type LargeNetwork struct {
	ID    structs.NetworkID
	Group structs.SecurityGroupID // of all its ports

	t     require.TestingT
	to    fsm.Proposer
	owner networks.Resource
}

// NewLargeNetwork creates a LargeNetwork.
func NewLargeNetwork(t require.TestingT, to fsm.Proposer) *LargeNetwork {
	project := structs.ProjectID(uuid.NewV4().String())
	n := &LargeNetwork{ID: structs.NetworkID(uuid.NewV4().String()), Group: networks.DefaultGroupID(project),
		t: t, to: to,
		owner: networks.Resource{ProjectID: project}}
	pool := networks.AddressRange{First: netip.MustParseAddr("10.0.0.2"), Last: netip.MustParseAddr("10.0.255.254")}
	subnet := networks.Subnet{Resource: n.owner, ID: structs.SubnetID(uuid.NewV4().String()), NetworkID: n.ID,
		CIDR: netip.MustParsePrefix("10.0.0.0/16"), Gateway: pool.First.Prev(), Pools: []networks.AddressRange{pool}}
	router := networks.Router{Resource: n.owner, ID: structs.RouterID(uuid.NewV4().String())}
	require.NoError(t, errors.Join(
		fsmtest.Propose(to, networks.QuotaSet, &networks.QuotaSetRequest{ProjectID: project,
			Limits: map[string]int64{networks.QuotaPort: -1}}),
		fsmtest.Propose(to, networks.NetworkCreate, &networks.NetworkCreateRequest{
			Networks: []networks.Network{{Resource: n.owner, ID: n.ID, Type: networks.TypeVXLAN, MTU: 1450}}}),
		fsmtest.Propose(to, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{subnet}}),
		fsmtest.Propose(to, networks.RouterCreate, &networks.RouterCreateRequest{
			Routers: []networks.RouterSpec{{Router: router}}}),
		fsmtest.Propose(to, networks.RouterInterfaceAdd, &networks.RouterInterfaceRequest{RouterID: router.ID,
			SubnetID: subnet.ID})))
	return n
}

// AddPorts creates ports on a host in one log entry, and returns their ids.
func (n *LargeNetwork) AddPorts(host structs.HostID, count int) (ids []structs.PortID) {
	var req networks.PortCreateRequest
	for range count {
		p := networks.Port{Resource: n.owner, ID: structs.PortID(uuid.NewV4().String()), NetworkID: n.ID,
			DeviceID: uuid.NewV4().String(), DeviceOwner: networks.OwnerCompute,
			Binding: networks.Binding{HostID: host}}
		req.Ports = append(req.Ports, networks.PortSpec{Port: p, AutoAddresses: true, DefaultGroup: true})
		ids = append(ids, p.ID)
	}
	require.NoError(n.t, fsmtest.Propose(n.to, networks.PortCreate, &req))
	return ids
}
