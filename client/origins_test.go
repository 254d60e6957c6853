package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/notes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestOriginKeepsWhatARestoreHasLost(t *testing.T) {
	t.Parallel()
	o := &origins{notes.Open(t.TempDir())}
	defer o.notes.Close()
	imageAfter := func(kind instances.OperationKind, history uint64, image structs.ImageID) structs.ImageID {
		require.NoError(t, o.write(instances.Work{Instance: &instances.Instance{ID: "vm"},
			Operation: &instances.Operation{Kind: kind},
			Slot:      &instances.GuestSlot{History: history, Content: instances.GuestContent{ImageID: image}}}))
		return o.read("vm").Slot.Content.ImageID
	}
	require.EqualValues(t, "old", imageAfter(instances.OpBuild, 0, "old"))
	require.EqualValues(t, "new", imageAfter(instances.OpRebuild, 0, "new"))
	require.EqualValues(t, "new", imageAfter(instances.OpStop, 1, "old"))
	require.EqualValues(t, "old", imageAfter(instances.OpRebuild, 1, "old"))
}

func TestArrivalLastsFromThePreparationToTheNextStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &origins{notes.Open(t.TempDir())}
		defer o.notes.Close()
		w := instances.Work{Instance: &instances.Instance{ID: "vm", Name: "db"},
			Operation: &instances.Operation{Kind: instances.OpLiveMigrate}}
		w.Operation.Step = instances.StepPrepare
		require.NoError(t, o.write(w))
		o.prune(nil)
		time.Sleep(time.Hour) // in a bubble
		o.prune(nil)
		require.Equal(t, "db", o.arrivals()[0].Guest.Origin.Name)
		require.NotNil(t, o.read("vm"))

		w.Operation.Step = instances.StepRollback
		require.NoError(t, o.write(w))
		require.Empty(t, o.arrivals())
		o.prune(nil)
		time.Sleep(time.Hour) // in a bubble
		o.prune(nil)
		require.Nil(t, o.read("vm"))
	})
}
