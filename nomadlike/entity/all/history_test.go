package all

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// history is a log, and a hash of the results and the state that it gave when it was recorded.
type history struct {
	Log  []fsmtest.Entry
	Hash []byte
}

// effect classifies what a command has done, so that recordings can cover each kind once.
type effect struct {
	format  uint32
	command fsm.Type
	result  string // the kind of error, or "ok"
	changes string // the tables in which it created, changed or removed records
}

// replay applies a log to an empty state, adds its effects to seen, and returns its history.Hash.
func replay(t *testing.T, log []fsmtest.Entry, seen map[effect]bool) []byte {
	store, sum, changed := state.NewStore(), sha256.New(), map[string]bool{}
	store.KeepDecoded(len(log) % 3) // packing must have no effect
	store.OnCommit(func(_ uint64, changes []state.Change) {
		clear(changed)
		for _, c := range changes {
			changed[fmt.Sprint(c.Table, c.Before == nil, c.After == nil)] = true
		}
	})
	for _, entry := range log {
		items, err := fsm.DecodeEntry(entry.Data)
		require.NoError(t, err)
		if !fsm.Known(items[0].Type) { // a command of a test
			continue
		}
		tx := store.Begin(entry.Index)
		e := effect{format: uint32(settings.GetClusterSettings(tx).Format), command: items[0].Type, result: "ok"}
		if err := fsm.Apply(tx, entry.Index, entry.Data)[0].Err; err != nil {
			e.result = structs.KindOf(err).String()
		}
		tx.Commit()
		e.changes = fmt.Sprint(slices.Sorted(maps.Keys(changed)))
		seen[e] = true
		fmt.Fprintln(sum, e.result)
		if fsm.CommandName(e.command) == "batch" {
			var batch fsm.BatchRequest
			require.NoError(t, structs.Decode(items[0].Body, &batch))
			for _, it := range batch.Items {
				e.command = it.Type
				seen[e] = true
			}
		}
	}
	require.NoError(t, store.Snapshot().Persist(sum))
	return sum.Sum(nil)
}

var recordHistories = flag.String("record-histories", "", "add the logs in $KILONOVA_RECORD to testdata/`NAME`.gz")

// Logs that earlier programs wrote give the results and states that they gave then. If this fails, a
// rule has changed: keep the old one until settings.Reached reports a new format.
func TestHistoriesDoNotChange(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	files, err := filepath.Glob("testdata/*.gz")
	require.NoError(t, err)
	seen := map[effect]bool{}
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		r, err := gzip.NewReader(bytes.NewReader(data))
		require.NoError(t, err)
		var all []history
		data, err = io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, structs.Decode(data, &all))
		for i, h := range all {
			require.Equal(t, h.Hash, replay(t, h.Log, seen), "history %d of %s", i, file)
		}
	}
	if *recordHistories != "" {
		writeHistories(t, "testdata/"+*recordHistories+".gz", seen)
	}
	require.NotEmpty(t, seen)
	for _, typ := range fsm.Types() {
		has := slices.ContainsFunc(slices.Collect(maps.Keys(seen)), func(e effect) bool { return e.command == typ })
		assert.True(t, has, "no history has %s: see \"A log entry type\" in CONTRIBUTING.md", fsm.CommandName(typ))
	}
}

// writeHistories keeps the shortest of the recorded logs that have a new effect.
func writeHistories(t *testing.T, path string, seen map[effect]bool) {
	files, err := filepath.Glob(filepath.Join(os.Getenv(fsmtest.RecordVariable), "*.log"))
	require.NoError(t, err)
	logs := make([][]fsmtest.Entry, len(files))
	for i, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		for n, err := msgpack.Len(data); err == nil && len(logs[i]) < 300; n, err = msgpack.Len(data) {
			e := new(fsmtest.Entry)
			require.NoError(t, structs.Decode(data[:n], e))
			data = data[n:]
			logs[i] = append(logs[i], *e)
		}
	}
	slices.SortFunc(logs, func(a, b []fsmtest.Entry) int { return cmp.Compare(len(a), len(b)) })
	var kept []history
	for _, log := range logs {
		before := len(seen)
		if hash := replay(t, log, seen); len(seen) > before {
			kept = append(kept, history{log, hash})
		}
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	data, err := structs.Encode(kept)
	require.NoError(t, err)
	_, err = w.Write(data)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoFileExists(t, path, "histories are never replaced")
	require.NoError(t, os.WriteFile(path, out.Bytes(), 0o644))
	t.Logf("%d of %d logs have %d effects", len(kept), len(logs), len(seen))
}
