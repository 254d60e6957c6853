package network

import (
	"context"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// A batch checks a request now and proposes it later, as a server does that loses a race.
func TestShareEndsBetweenCheckAndProposal(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), New(coretest.New(), Options{})
	root := policy.Caller{Authenticated: true, ProjectID: "own", Roles: []string{"admin", "member", "reader"}}
	user := policy.Caller{Authenticated: true, ProjectID: "p", Roles: []string{"member", "reader"}}
	n, err := s.CreateWithSubnets(ctx, root, Creation[networks.Network]{}, []Creation[SubnetSpec]{{Spec: SubnetSpec{
		Subnet: networks.Subnet{CIDR: netip.MustParsePrefix("192.0.2.0/24")}, IPVersion: 4, AutoPools: true}}})
	require.NoError(t, err)
	group, err := s.SecurityGroups.CreateOne(ctx, root, networks.SecurityGroup{})
	require.NoError(t, err)
	share := func(kind, id, action string, to structs.ProjectID) structs.ShareID {
		v, err := s.Shares.CreateOne(ctx, root, networks.Share{Type: kind, ObjectID: id, Action: action, Target: to})
		require.NoError(t, err)
		return v.ID
	}
	loses := func(kind, id, action string, request func(context.Context) error) {
		t.Helper()
		v := share(kind, id, action, "p")
		inside, batch := fsm.Begin(ctx, s.core.Stale())
		require.NoError(t, request(inside))
		require.NoError(t, s.Shares.Delete(ctx, root, v, nil))
		require.Equal(t, networks.ReasonShareEnded, ReasonOf(batch.Commit(ctx, s.core)))
	}
	share("network", string(n.ID), networks.AccessExternal, "another")
	loses("network", string(n.ID), networks.AccessShared, func(ctx context.Context) error {
		_, err := s.Ports.CreateOne(ctx, user, networks.PortSpec{Port: networks.Port{NetworkID: n.ID}})
		return err
	})
	loses("network", string(n.ID), networks.AccessExternal, func(ctx context.Context) error {
		_, err := s.Routers.CreateOne(ctx, user, networks.RouterSpec{Router: networks.Router{ExternalID: n.ID}})
		return err
	})
	loses("network", string(n.ID), networks.AccessExternal, func(ctx context.Context) error {
		_, err := s.FloatingIPs.CreateOne(ctx, user,
			networks.FloatingIPSpec{FloatingIP: networks.FloatingIP{NetworkID: n.ID}})
		return err
	})
	port, err := s.Ports.CreateOne(ctx, root, networks.PortSpec{
		Port: networks.Port{NetworkID: n.ID, Resource: networks.Resource{ProjectID: "p"}}})
	require.NoError(t, err, "an administrator needs no share")
	loses("security_group", string(group.ID), networks.AccessShared, func(ctx context.Context) error {
		_, err := s.Ports.Update(ctx, user, port.ID, Change[networks.PortSpec]{
			Apply: func(p *networks.PortSpec) { p.Port.Groups = []structs.SecurityGroupID{group.ID} }})
		return err
	})
}
