package cluster

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestUrgentCommandsExist(t *testing.T) {
	t.Parallel()
	for _, name := range urgentCommands {
		require.True(t, slices.ContainsFunc(fsm.Types(), func(typ fsm.Type) bool {
			return fsm.CommandName(typ) == name
		}), name)
	}
}

func TestOneFullServerOfThreeRefusesNothing(t *testing.T) {
	t.Parallel()
	good, short := &structs.ServerIdentity{}, &structs.ServerIdentity{ShortOfSpace: true}
	lacks := func(answers ...*structs.ServerIdentity) bool {
		var all []nomadlike.PeerStatus
		for _, a := range answers {
			all = append(all, nomadlike.PeerStatus{Peer: nomadlike.Peer{Voter: true}, Answer: a})
		}
		return lacksRoom(all)
	}
	require.False(t, lacks(short, good, good))
	require.False(t, lacks(good, nil, nil))
	require.True(t, lacks(short, short, good))
	require.True(t, lacks(short, nil, good))
	require.True(t, lacks(short))
}
