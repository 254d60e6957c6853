package metadefs_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

type machine struct{ *fsmtest.Machine }

func (m machine) get(name string) *metadefs.Namespace {
	return metadefs.GetNamespace(m.Store.Snapshot(), name)
}

// write creates a namespace, or replaces old, in a cluster with a limit of two.
func (m machine) write(old *metadefs.Namespace, name string, types ...string) error {
	property := []metadefs.Property{{Entry: metadefs.Entry{Name: "p"}, Schema: []byte(`{"type":"string"}`)}}
	r := &metadefs.NamespaceWriteRequest{Max: 2, Namespace: metadefs.Namespace{
		Entry: metadefs.Entry{Name: name, CreatedAt: 1, UpdatedAt: 2}, DisplayName: "d", Description: "d", Public: true,
		Protected: true, Owner: "p1", Properties: property, Tags: []metadefs.Entry{{Name: "t"}},
		Objects: []metadefs.Object{{Entry: metadefs.Entry{Name: "o"}, Required: []string{"p"}, Properties: property}}}}
	for _, t := range types {
		r.Namespace.Associations = append(r.Namespace.Associations,
			metadefs.Association{Entry: metadefs.Entry{Name: t}, Prefix: "hw:", Target: "image"})
	}
	if old != nil {
		r.Replaces, r.Index = old.Name, old.ModifyIndex
	}
	return fsmtest.Propose(m, metadefs.NamespaceWrite, r)
}

func (m machine) delete(n *metadefs.Namespace) error {
	return fsmtest.Propose(m, metadefs.NamespaceDelete, &metadefs.NamespaceDeleteRequest{
		Name: n.Name, Index: n.ModifyIndex})
}

func (m machine) types() (names []string) {
	for t := range metadefs.ResourceTypes(m.Store.Snapshot()) {
		names = append(names, t.Name)
	}
	return names
}

func TestNamespaceCommands(t *testing.T) {
	t.Parallel()
	m := machine{fsmtest.New()}
	require.NoError(t, m.write(nil, "a"))
	require.True(t, structs.IsKind(m.write(nil, "a"), structs.KindConflict))
	require.NoError(t, m.write(nil, "b"))
	require.True(t, structs.IsKind(m.write(nil, "c"), structs.KindTooLarge))

	stale := m.get("a")
	require.Equal(t, "p", stale.Objects[0].Properties[0].Name)
	require.NoError(t, m.write(stale, "a"))
	require.True(t, structs.IsChanged(m.write(stale, "a")))
	require.True(t, structs.IsChanged(m.delete(stale)))

	require.True(t, structs.IsKind(m.write(m.get("a"), "b"), structs.KindConflict))
	require.NoError(t, m.write(m.get("a"), "c"), "a new name does not count for the limit")
	require.Nil(t, m.get("a"))
	require.True(t, structs.IsChanged(m.write(stale, "a")))

	require.NoError(t, m.delete(m.get("c")))
	require.Nil(t, m.get("c"))
	require.Equal(t, m.Bytes(t), m.Replay(t))
}

func TestUnusedResourceTypesStayUntilTheLimit(t *testing.T) {
	t.Parallel()
	m := machine{fsmtest.New()}
	require.NoError(t, m.write(nil, "a", "flavor"))
	require.NoError(t, m.write(nil, "b", "flavor", "image"))
	require.True(t, structs.IsKind(m.write(m.get("a"), "a", "volume"), structs.KindTooLarge))
	require.Equal(t, "flavor", m.get("a").Associations[0].Name, "a refused command changes nothing")
	require.NoError(t, m.delete(m.get("b")))
	require.Equal(t, []string{"flavor", "image"}, m.types())
	require.NoError(t, m.write(m.get("a"), "a", "flavor", "volume"))
	require.Equal(t, []string{"flavor", "volume"}, m.types())
	require.Equal(t, m.Bytes(t), m.Replay(t))
}
