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

	own, err := s.SecurityGroups.CreateOne(ctx, user, networks.SecurityGroup{})
	require.NoError(t, err)
	rule, err := s.SecurityGroupRules.CreateOne(ctx, user, networks.SecurityGroupRule{GroupID: own.ID, IPVersion: 4})
	require.NoError(t, err)
	addresses, err := s.AddressGroups.CreateOne(ctx, root, networks.AddressGroup{})
	require.NoError(t, err)
	loses("security_group", string(group.ID), networks.AccessShared, func(ctx context.Context) error {
		return errorOf(s.SecurityGroupRules.CreateOne(ctx, user,
			networks.SecurityGroupRule{GroupID: own.ID, IPVersion: 4, RemoteGroupID: group.ID}))
	})
	loses("address_group", string(addresses.ID), networks.AccessShared, func(ctx context.Context) error {
		return s.ReplaceRules(ctx, user, []networks.SecurityGroupRule{
			{ID: rule.ID, GroupID: own.ID, IPVersion: 4, RemoteAddressGroupID: addresses.ID}})
	})

	prefixes := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}
	scope, err := s.AddressScopes.CreateOne(ctx, root, networks.AddressScope{IPVersion: 4})
	require.NoError(t, err)
	pool, err := s.SubnetPools.CreateOne(ctx, root, networks.SubnetPool{Prefixes: prefixes, DefaultBits: 24})
	require.NoError(t, err)
	private, err := s.Networks.CreateOne(ctx, user, networks.Network{})
	require.NoError(t, err)
	loses("address_scope", string(scope.ID), networks.AccessShared, func(ctx context.Context) error {
		return errorOf(s.SubnetPools.CreateOne(ctx, user, networks.SubnetPool{Prefixes: prefixes, ScopeID: scope.ID}))
	})
	loses("subnetpool", string(pool.ID), networks.AccessShared, func(ctx context.Context) error {
		return errorOf(s.Subnets.CreateOne(ctx, user, SubnetSpec{IPVersion: 4, AutoPools: true,
			Subnet: networks.Subnet{NetworkID: private.ID, PoolID: pool.ID}}))
	})

	share("network", string(n.ID), networks.AccessExternal, "p")
	qos, err := s.QoSPolicies.CreateOne(ctx, root, networks.QoSPolicy{})
	require.NoError(t, err)
	router, err := s.Routers.CreateOne(ctx, user, networks.RouterSpec{Router: networks.Router{ExternalID: n.ID}})
	require.NoError(t, err)
	ip, err := s.FloatingIPs.CreateOne(ctx, user,
		networks.FloatingIPSpec{FloatingIP: networks.FloatingIP{NetworkID: n.ID}})
	require.NoError(t, err)
	for _, request := range []func(context.Context) error{
		func(ctx context.Context) error {
			return errorOf(s.Networks.CreateOne(ctx, user, networks.Network{QoSPolicyID: qos.ID}))
		},
		func(ctx context.Context) error {
			return errorOf(s.Networks.Update(ctx, user, private.ID, Change[networks.Network]{
				Apply: func(v *networks.Network) { v.QoSPolicyID = qos.ID }}))
		},
		func(ctx context.Context) error {
			return errorOf(s.Routers.CreateOne(ctx, user,
				networks.RouterSpec{Router: networks.Router{ExternalID: n.ID, QoSPolicyID: qos.ID}}))
		},
		func(ctx context.Context) error {
			return errorOf(s.Routers.Update(ctx, user, router.ID, Change[networks.RouterSpec]{
				Apply: func(v *networks.RouterSpec) { v.Router.QoSPolicyID = qos.ID }}))
		},
		func(ctx context.Context) error {
			return errorOf(s.FloatingIPs.CreateOne(ctx, user,
				networks.FloatingIPSpec{FloatingIP: networks.FloatingIP{NetworkID: n.ID, QoSPolicyID: qos.ID}}))
		},
		func(ctx context.Context) error {
			return errorOf(s.FloatingIPs.Update(ctx, user, ip.ID, Change[networks.FloatingIPSpec]{
				Apply: func(v *networks.FloatingIPSpec) { v.FloatingIP.QoSPolicyID = qos.ID }}))
		},
	} {
		loses("qos_policy", string(qos.ID), networks.AccessShared, request)
	}
}

func errorOf[T any](_ T, err error) error { return err }
