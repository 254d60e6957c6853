package admission

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestRevokeExpiredToken(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	require.NoError(t, fsmtest.Propose(m, settings.FormatRaise, &settings.FormatRaiseRequest{Format: fsm.FormatTrust}))
	require.NoError(t, fsmtest.Propose(m, TokenCreate, &Token{ID: "leaked", ExpiresAt: 1}))
	require.NoError(t, fsmtest.Propose(m, Join, &JoinRequest{TokenID: "leaked", Key: "k", Hosts: []Host{{"h", "n"}}}))
	require.NoError(t, fsmtest.Propose(m, TokenCreate, &Token{ID: "next", CreatedAt: 2, ExpiresAt: 3}))
	require.Equal(t, map[string]bool{"leaked": true}, AwaitedTokens(m.Store.Snapshot()))

	require.NoError(t, fsmtest.Propose(m, TokenRevoke, &TokenRevokeRequest{ID: "leaked"}))
	require.True(t, structs.IsKind(CheckKey(m.Store.Snapshot(), "k", "h"), structs.KindForbidden))
	require.Empty(t, AwaitedTokens(m.Store.Snapshot()))
}
