package inventory

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func mustPropose[Req, Resp any](t *testing.T, core *coretest.Core, c fsm.Command[Req, Resp], req *Req) {
	t.Helper()
	_, err := c.Propose(t.Context(), core, req)
	require.NoError(t, err)
}

// fillProject gives the project p of the domain d things that cannot be made again, and an unused network.
func fillProject(t *testing.T) *coretest.Core {
	core := coretest.New()
	own, at := networks.Resource{ProjectID: "p"}, netip.MustParseAddr
	mustPropose(t, core, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
		Domains:  []identities.Domain{{ID: "d", Name: "d"}},
		Projects: []identities.Project{{ID: "p", Name: "p", DomainID: "d"}}})
	admins := networks.Resource{ProjectID: "admins"}
	mustPropose(t, core, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{
		{ID: "public", Resource: admins, Type: networks.TypeFlat, PhysicalNetwork: "x", External: true},
		{ID: "unused", Resource: own, Type: networks.TypeVXLAN}}})
	mustPropose(t, core, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{{ID: "s",
		NetworkID: "public", Resource: admins, CIDR: netip.MustParsePrefix("192.0.2.0/24"), Gateway: at("192.0.2.1"),
		NoDHCP: true, Pools: []networks.AddressRange{{First: at("192.0.2.2"), Last: at("192.0.2.9")}}}}})
	mustPropose(t, core, networks.RouterCreate, &networks.RouterCreateRequest{Routers: []networks.RouterSpec{
		{Router: networks.Router{ID: "router", Resource: own, ExternalID: "public"}}}})
	mustPropose(t, core, networks.FloatingIPCreate, &networks.FloatingIPCreateRequest{
		FloatingIPs: []networks.FloatingIPSpec{{FloatingIP: networks.FloatingIP{ID: "ip", NetworkID: "public",
			Resource: own}}}})
	mustPropose(t, core, backups.PolicySet, &backups.PolicyRequest{Policy: backups.Policy{ID: "n", ProjectID: "p"}})
	mustPropose(t, core, jobs.SecretPut, &jobs.Secret{ProjectID: "p", Name: "password", Value: []byte("x")})
	core.Write(func(tx *state.Txn) {
		tx.Undo([]state.Change{{Table: "authorities", Before: &authorities.Authority{ProjectID: "p"}}})
	})
	return core
}

func TestDeletionKeepsWhatOnlyAPurgeRemoves(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*coretest.Core){
		"project": func(core *coretest.Core) {
			mustPropose(t, core, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "p"})
		},
		"domain": func(core *coretest.Core) {
			mustPropose(t, core, identities.DomainDelete, &identities.DomainDeleteRequest{ID: "d"})
		},
	} {
		core := fillProject(t)
		var promised, left []string
		for _, g := range OfProject(core.Stale(), "p") {
			if g.Fate == api.FateStays {
				promised = append(promised, g.Kind)
			}
		}
		remove(core)
		for _, g := range OfProject(core.Stale(), "p") {
			left = append(left, g.Kind)
		}
		require.Equal(t, []string{"secret", "backup-policy", "ca", "floating-ip", "router"}, left, name)
		require.Equal(t, promised, left, name)

		rest, err := Purge(t.Context(), core, policy.Caller{}, "p")
		require.NoError(t, err)
		require.Empty(t, rest, name)
	}
}
