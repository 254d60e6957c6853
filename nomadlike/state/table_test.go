//go:build !quick

package state_test

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/all"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestEveryTableRoundTrips stores a record with all fields set in every table, and expects the same
// record after a snapshot and restore.
func TestEveryTableRoundTrips(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	commit(s, 1, func(tx *state.Txn) {
		for _, table := range state.Tables() {
			table.PutNew(tx, func(record any) { fill(reflect.ValueOf(record).Elem(), 0) })
		}
	})
	var b bytes.Buffer
	require.NoError(t, s.Snapshot().Persist(&b))
	restored := state.NewStore()
	require.NoError(t, restored.Restore(bytes.NewReader(b.Bytes())))
	for _, table := range state.Tables() {
		require.Equal(t, table.Any(s.Snapshot()), table.Any(restored.Snapshot()), table.Name())
	}
}

// fill sets all fields to values other than their zero values.
func fill(v reflect.Value, depth int) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(v.Field(i), depth+1)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), depth+1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range 2 {
			fill(v.Index(i), depth+1)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		k, e := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(k, depth+1)
		fill(e, depth+1)
		v.SetMapIndex(k, e)
	case reflect.String:
		v.SetString(fmt.Sprintf("s%d", depth))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(depth + 40))
	case reflect.Uint8, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(depth + 7))
	case reflect.Float64:
		v.SetFloat(1.5)
	}
}

// TestSnapshotLeavesOutUnusedTables checks that a state without entries in newer tables has a
// snapshot that the first version can read.
func TestSnapshotLeavesOutUnusedTables(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	require.Equal(t, state.Founding, state.Written(s.Snapshot()))
	commit(s, 1, func(tx *state.Txn) { instances.PutServerGroup(tx, &instances.ServerGroup{ID: "g", ProjectID: "p"}) })
	require.Subset(t, state.Written(s.Snapshot()), append([]string{"server_groups"}, state.Founding...))
	var b bytes.Buffer
	require.NoError(t, s.Snapshot().Persist(&b))
	restored := state.NewStore()
	require.NoError(t, restored.Restore(&b))
	var ids []structs.ServerGroupID
	for g := range instances.ServerGroups(restored.Snapshot(), "p") {
		ids = append(ids, g.ID)
	}
	require.Equal(t, []structs.ServerGroupID{"g"}, ids)
}
