package commands_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// An instance keeps the files that were last asked to be injected, also in a snapshot, and drops
// them with its deletion.
func TestInjectedFiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	files := []instances.InjectedFile{{Path: "/a", Contents: []byte("b\x00")}, {Path: "/empty"}}
	ids, err := commands.InstanceCreate.Propose(t.Context(), w, &instances.InstanceCreateRequest{
		Now: w.now, MinCount: 1,
		Instances: []instances.Instance{
			{ID: "i", ProjectID: "p", UserID: "u", Flavor: instances.Flavor{ID: "1", VCPUs: 1, MemoryMiB: 512},
				Files: files}},
		Operations: []instances.Operation{{ID: "build", InstanceID: "i", ProjectID: "p", Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{
			{ID: "e", InstanceID: "i", OperationID: "build", Status: instances.EvalPending}}})
	require.NoError(t, err)
	w.settle()
	held := func() []instances.InjectedFile { return instances.GetInstance(w.Store.Snapshot(), ids[0]).Files }
	require.Equal(t, files, held())

	var dump bytes.Buffer
	require.NoError(t, w.Store.Snapshot().Persist(&dump))
	restored := state.NewStore()
	require.NoError(t, restored.Restore(&dump))
	require.Equal(t, files, instances.GetInstance(restored.Snapshot(), ids[0]).Files)

	rebuild := func(files []instances.InjectedFile) {
		id := structs.OperationID(w.id("op"))
		_, err := commands.OperationCreate.Propose(t.Context(), w, &instances.OperationCreateRequest{
			Now: w.now, Operation: instances.Operation{ID: id, InstanceID: ids[0], Kind: instances.OpRebuild},
			Rebuild: &instances.InstanceRebuild{ImageID: "img", Files: files}})
		require.NoError(t, err)
		w.settle()
	}
	rebuild([]instances.InjectedFile{{Path: "/new", Contents: []byte("c")}})
	require.Equal(t, []instances.InjectedFile{{Path: "/new", Contents: []byte("c")}}, held())
	rebuild(nil)
	require.Empty(t, held())
	rebuild(files)
	_, err = w.start(ids[0], instances.OpDelete)
	require.NoError(t, err)
	require.Equal(t, files, held())
	w.settle()
	require.True(t, instances.GetInstance(w.Store.Snapshot(), ids[0]).Deleted())
	require.Empty(t, held())
}
