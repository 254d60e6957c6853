package consensus

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

type sample struct {
	structs.Meta
	Bad bool `codec:"a"`
}

var samples = state.NewTable("test_samples", func(*sample) []string { return []string{"one"} },
	state.NewIndex("bad", func(m *sample, _ *state.Keys) {
		if m.Bad {
			panic("bad index")
		}
	}))

// The second write of one entity reaches its index only after the command has returned.
var putSample = fsm.Register(30_000, "put-sample", func(tx *state.Txn, m *sample) (fsm.None, error) {
	samples.Put(tx, &sample{})
	samples.Put(tx, m)
	return fsm.None{}, nil
})

func TestPanicNamesEntryAndCommand(t *testing.T) {
	t.Parallel()
	entry := func(index uint64, typ fsm.Type, request any) *raft.Log {
		body, err := structs.Encode(request)
		require.NoError(t, err)
		return &raft.Log{Index: index, Data: fsm.EncodeEntry([]fsm.Item{{Type: typ, Body: body}})}
	}
	logOf := func(store *state.Store, logs ...*raft.Log) string {
		var log strings.Builder
		m := &machine{store: store, logger: hclog.New(&hclog.LoggerOptions{Output: &log})}
		require.Panics(t, func() { m.ApplyBatch(logs) })
		return log.String()
	}
	good, bad := entry(1, putSample.Type, sample{}), entry(2, putSample.Type, sample{Bad: true})
	require.Contains(t, logOf(state.NewStore(), good, bad, entry(3, settings.StateCheck.Type, fsm.None{})),
		"log entry 2 (put-sample) panics: bad index. If no server can apply it, add "+entryID(bad))

	newer := logOf(state.NewStore(), good, entry(2, 30_001, sample{}))
	require.Contains(t, newer, "entry 2 has the unknown type")
	require.NotContains(t, newer, "raft_skip_entries")

	hooked := state.NewStore()
	hooked.OnCommit(func(uint64, []state.Change) { panic("bad hook") })
	require.Contains(t, logOf(hooked, good), "log entry 1 (put-sample) panics: bad hook")
}

func TestParseEntryID(t *testing.T) {
	t.Parallel()
	index, err := ParseEntryID("12-0000abcd")
	require.NoError(t, err)
	require.EqualValues(t, 12, index)
	for _, id := range []string{"", "12", "12-abcd", "12-0000ABCD", "12-0000abcd ", "-12-0000abcd"} {
		_, err := ParseEntryID(id)
		require.Error(t, err, id)
	}
}
