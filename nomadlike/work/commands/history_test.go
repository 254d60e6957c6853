package commands_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// scenario is a life that uses every operation, a host lost and back, failures and refusals.
func scenario(t *testing.T) *world {
	w := newWorld(t, 3)
	ids, err := w.create(4)
	require.NoError(t, err)
	w.settle()
	for i, k := range operation.Kinds()[1:] {
		_, _ = w.start(ids[i%4], k)
		w.settle()
	}
	_, err = w.create(3)
	require.NoError(t, err)
	w.schedule()
	w.lose("id-host-0")
	w.settle()
	w.back("host-0")
	_, err = w.create(11)
	require.Error(t, err)
	w.fail = func(op *instances.Operation, s instances.StepName) *instances.Outcome {
		if s == instances.StepSpawn {
			return &instances.Outcome{Error: "no", ErrorKind: structs.KindInternal}
		}
		return nil
	}
	_, err = w.create(1)
	require.NoError(t, err)
	w.settle()
	return w
}

// recordings are the files of testdata without their extensions. For each there is a log, the
// snapshot that it gave, and the names of the commands and tables that there were: "command NUMBER
// NAME" and "table NAME". Newer recordings are in package all.
func recordings(t *testing.T) []string {
	logs, err := filepath.Glob(filepath.Join("testdata", "*.log"))
	require.NoError(t, err)
	require.NotEmpty(t, logs)
	for i, name := range logs {
		logs[i] = strings.TrimSuffix(name, ".log")
	}
	return logs
}

// replay applies the log of a recording to an empty store.
func replay(st *state.Store, data []byte, each func(entry []byte, results []fsm.Result)) {
	for i := uint64(1); len(data) > 0; i++ {
		n, k := binary.Uvarint(data)
		entry := data[k : k+int(n)]
		tx := st.Begin(i)
		results := fsm.Apply(tx, i, entry)
		tx.Commit()
		if each != nil {
			each(entry, results)
		}
		data = data[k+int(n):]
	}
}

// snapshotAfter is the snapshot that a log gives.
func snapshotAfter(t *testing.T, log []byte) []byte {
	st := state.NewStore()
	replay(st, log, nil)
	var b bytes.Buffer
	require.NoError(t, st.Snapshot().Persist(&b))
	return b.Bytes()
}

// The log of an earlier program gives the snapshot that it gave then, and that snapshot is read.
// When this fails, a command's effect or an encoding was changed: servers of two versions would
// diverge. Add a command instead, or a field that is left out when empty (codec:"name,omitempty").
func TestHistoryReplays(t *testing.T) {
	t.Parallel()
	for _, name := range recordings(t) {
		log, err := os.ReadFile(name + ".log")
		require.NoError(t, err)
		want, err := os.ReadFile(name + ".snapshot")
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, snapshotAfter(t, log)), "the log of %s gives another snapshot than it did",
			name)
		restored := state.NewStore()
		require.NoError(t, restored.Restore(bytes.NewReader(want)))
		var got bytes.Buffer
		require.NoError(t, restored.Snapshot().Persist(&got))
		require.True(t, bytes.Equal(want, got.Bytes()), "the restored snapshot of %s gives other bytes", name)
	}
}

// The commands and tables of every recorded format are still there, under their numbers and names.
// Old logs and snapshots refer to them.
func TestRecordedNamesStay(t *testing.T) {
	t.Parallel()
	now := map[string]bool{}
	for _, typ := range fsm.Types() {
		now[fmt.Sprintf("command %d %s", typ, fsm.CommandName(typ))] = true
	}
	for _, name := range state.TableNames() {
		now["table "+name] = true
	}
	files, err := filepath.Glob(filepath.Join("testdata", "*.names"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		names, err := os.ReadFile(file)
		require.NoError(t, err)
		for line := range strings.Lines(string(names)) {
			require.True(t, now[strings.TrimSpace(line)], "%s has %q, which is gone or has another name now", file,
				strings.TrimSpace(line))
		}
	}
}

// Each recording with a list of names has every command of the list, applied with success at least
// once, and rows in every table.
func TestRecordingIsWhole(t *testing.T) {
	t.Parallel()
	for _, name := range recordings(t) {
		if names, err := os.ReadFile(name + ".names"); !errors.Is(err, os.ErrNotExist) {
			require.NoError(t, err)
			requireWhole(t, name, names)
		}
	}
}

func requireWhole(t *testing.T, name string, names []byte) {
	log, err := os.ReadFile(name + ".log")
	require.NoError(t, err)
	applied := map[string]bool{}
	st := state.NewStore()
	rows := map[string]int{}
	st.OnCommit(func(_ uint64, changes []state.Change) {
		for _, c := range changes {
			switch {
			case c.Before == nil:
				rows[c.Table]++
			case c.After == nil:
				rows[c.Table]--
			}
		}
	})
	replay(st, log, func(entry []byte, results []fsm.Result) {
		items, err := fsm.DecodeEntry(entry)
		require.NoError(t, err)
		for i, result := range results {
			if result.Err == nil {
				applied[fmt.Sprintf("command %d %s", items[i].Type, fsm.CommandName(items[i].Type))] = true
			}
		}
	})
	for line := range strings.Lines(string(names)) {
		line = strings.TrimSpace(line)
		table, isTable := strings.CutPrefix(line, "table ")
		require.True(t, applied[line] || isTable && rows[table] > 0, "%s lacks %s", name, line)
	}
}
