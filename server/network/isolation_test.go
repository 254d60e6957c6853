package network

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestOtherProjectsAreOutOfReach tries to reach the instances, ports and addresses of another project
// through a shared network.
func TestOtherProjectsAreOutOfReach(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	s, owner, guest := New(core, Options{}), caller("owner", "member", "reader"), caller("guest", "member", "reader")
	n := testNetwork(t, s, owner, 24)
	_, err := s.Networks.Update(t.Context(), caller("boss", "admin"), n.ID, Change[networks.Network]{
		Given: Given{"shared"}, Apply: func(n *networks.Network) { n.Shared = true }})
	require.NoError(t, err)
	core.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: "victim", ProjectID: "owner"})
	})
	made, err := s.Ports.Create(t.Context(), guest, []Creation[networks.PortSpec]{{Spec: networks.PortSpec{
		AutoAddresses: true, DefaultGroup: true, Port: networks.Port{NetworkID: n.ID}}}})
	require.NoError(t, err)
	port := made[0]

	_, err = s.Ports.Update(t.Context(), guest, port.ID, Change[networks.PortSpec]{Given: Given{"device_id"},
		Apply: func(p *networks.PortSpec) { p.Port.DeviceID = "victim" }})
	require.ErrorContains(t, err, "not owned by your project", "the instance of another project")

	routers, err := s.Routers.Create(t.Context(), guest, []Creation[networks.RouterSpec]{{}})
	require.NoError(t, err)
	var subnet structs.SubnetID
	for v := range networks.NetworkSubnets(core.Stale(), n.ID) {
		subnet = v.ID
	}
	_, err = s.AddInterface(t.Context(), guest, routers[0].ID, subnet, "")
	require.ErrorContains(t, err, "not owned by project", "the gateway address of a shared network")

	own, err := s.Routers.Create(t.Context(), owner, []Creation[networks.RouterSpec]{{}})
	require.NoError(t, err)
	_, err = s.AddInterface(t.Context(), owner, own[0].ID, "", port.ID)
	require.True(t, structs.IsKind(err, structs.KindNotFound), "the port of another project: %v", err)

	_, err = s.AddInterface(t.Context(), owner, own[0].ID, subnet, "")
	require.NoError(t, err)
	_, err = s.Routers.Update(t.Context(), owner, own[0].ID, Change[networks.RouterSpec]{Given: Given{"routes"},
		Apply: func(r *networks.RouterSpec) {
			r.Router.Routes = []networks.Route{{Destination: netip.MustParsePrefix("fd00::/64"),
				NextHop: netip.MustParseAddr("10.0.0.9")}}
		}})
	require.ErrorContains(t, err, "different IP versions")
}
