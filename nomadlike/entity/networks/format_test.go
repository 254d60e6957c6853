package networks

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// The older format keeps its rules, because servers that know only those apply the same entries.
func TestRulesOfFormatVersions(t *testing.T) {
	t.Parallel()
	for format, reached := range map[fsm.Format]bool{fsm.FormatVersions - 1: false, fsm.FormatVersions: true} {
		m := fsmtest.New()
		require.NoError(t, fsmtest.Propose(m, settings.FormatRaise, &settings.FormatRaiseRequest{Format: format}))
		m.Write(func(tx *state.Txn) { identities.PutProject(tx, &identities.Project{ID: "guest"}) })
		own := Resource{ProjectID: "owner"}
		require.NoError(t, fsmtest.Propose(m, NetworkCreate, &NetworkCreateRequest{
			Networks: []Network{{ID: "n", Resource: own, Type: TypeLocal, External: true}}}))

		err := fsmtest.Propose(m, RouterCreate, &RouterCreateRequest{
			Routers: []RouterSpec{{Router: Router{ID: "r", Resource: own, ExternalID: "n"}}}})
		require.Equal(t, reached, err == nil, "a gateway without a subnet: %v", err)

		cidr := netip.MustParsePrefix("10.0.0.0/24")
		require.NoError(t, fsmtest.Propose(m, SubnetCreate, &SubnetCreateRequest{Subnets: []Subnet{
			{ID: "s", Resource: own, NetworkID: "n", CIDR: cidr, Pools: []AddressRange{HostAddresses(cidr)}}}}))
		err = fsmtest.Propose(m, PortDelete, &PortDeleteRequest{ID: ServicePortID("n")})
		require.Equal(t, reached, err == nil, "the delete of the DHCP port: %v", err)

		require.NoError(t, fsmtest.Propose(m, ShareCreate, &ShareCreateRequest{Shares: []Share{
			{ID: "share", Resource: own, Type: "network", ObjectID: "n", Action: AccessShared, Target: "guest"}}}))
		require.NoError(t, fsmtest.Propose(m, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "guest"}))
		require.Equal(t, reached, GetShare(m.Store.Snapshot(), "share") != nil, "the share with a deleted project")
		m.Write(func(tx *state.Txn) { PurgeProject(tx, "guest") })
		require.Nil(t, GetShare(m.Store.Snapshot(), "share"))
	}
}
