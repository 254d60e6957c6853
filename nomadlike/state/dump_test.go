//go:build !quick

package state

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The program that wrote testdata/dump2.bin had two more fields in an item, so that all positions differ,
// and no index "tag". The file must never be replaced: every later program has to read it.
func TestDumpOfAnEarlierProgram(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("testdata/dump2.bin")
	require.NoError(t, err)
	s := NewStore()
	require.ErrorContains(t, s.Restore(bytes.NewReader(data)), "unsupported snapshot version 2",
		"a backup must not bring a dump")
	require.NoError(t, s.Load(bytes.NewReader(data), This))

	const a, b = "0f8fad5b-d9cb-469f-a165-70867728950e", "7c9e6679-7425-40de-944b-e07fc1f90ae7"
	meta := structs.Meta{CreateIndex: 7, ModifyIndex: 7}
	want := []*item{
		{Meta: meta, ID: a, Group: b, Tags: []string{b, a, "req-" + a, "00112233445566778899aabbccddeeff", "tag"}},
		{Meta: meta, ID: b, Tags: []string{}, Times: []structs.Time{1 << 60, 1<<60 - 1, 1<<60 + 1e9, 5}},
		{Meta: meta, ID: "decoded", Group: b, Tags: []string{"tag"}}}
	r := s.Snapshot()
	require.Equal(t, want, slices.Collect(itemTable.All(r)))
	require.Equal(t, []*item{want[0], want[2]}, slices.Collect(itemTable.Scan(r, "tag", "tag")))
	require.Equal(t, 2, Count(itemTable, r, "group", b))
}

// Older servers can read it, too.
func TestDumpOfASmallStateIsASnapshot(t *testing.T) {
	t.Parallel()
	s := NewStore()
	tx := s.Begin(1)
	itemTable.Put(tx, &item{ID: "a"})
	tx.Commit()
	require.Equal(t, snapshotOf(t, s), fileOf(t, s, DumpAs(This())))
}
