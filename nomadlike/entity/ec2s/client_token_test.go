package ec2s

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestProjectKeepsItsNewestTokens(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	token := func(p structs.ProjectID, n int) *ClientToken {
		return &ClientToken{ProjectID: p, Action: "a", Token: strconv.Itoa(n), At: structs.Time(n)}
	}
	require.NoError(t, fsmtest.Propose(m, TokenUse, token("other", 0)))
	for n := range maxTokens + 1 {
		require.NoError(t, fsmtest.Propose(m, TokenUse, token("p", n+1)))
	}
	r := m.Store.Snapshot()
	require.Nil(t, token("p", 1).Earlier(r))
	require.NotNil(t, token("p", 2).Earlier(r))
	require.NotNil(t, token("other", 0).Earlier(r))
}
