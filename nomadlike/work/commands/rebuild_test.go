package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestFailedRebuildKeepsOldImage(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	var made *instances.Machine
	rebuild := func(image string, failing instances.StepName) {
		w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
			if step != failing {
				return nil
			}
			return &instances.Outcome{Error: "refused", ErrorKind: structs.KindInvalid, Machine: made}
		}
		commit(w, commands.OperationCreate, &instances.OperationCreateRequest{Now: w.now,
			Operation: instances.Operation{ID: structs.OperationID(w.id("op")), InstanceID: id,
				Kind: instances.OpRebuild},
			Rebuild: &instances.InstanceRebuild{ImageID: structs.ImageID(image), ImageSHA512: image,
				SetKey: true, KeyName: image, PublicKeys: []string{image},
				ImageProps: map[string]string{"os_distro": image}, SetTrusted: true, TrustedCerts: []string{image}}})
		w.settle()
	}
	rebuild("old", "")
	for _, step := range []instances.StepName{instances.StepImage, instances.StepRebuild} {
		rebuild("new", step)
		ins := instances.GetInstance(w.Store.Snapshot(), id)
		require.Equal(t, instances.VMError, ins.VM)
		require.Equal(t, []string{"old", "old", "old", "old"},
			[]string{string(ins.ImageID), ins.ImageSHA512, ins.ImageProps["os_distro"], ins.TrustedCerts[0]})
		require.Equal(t, []string{"old", "old"}, []string{ins.KeyName, ins.PublicKeys[0]})
	}
	made = &instances.Machine{}
	rebuild("new", instances.StepRebuild)
	require.EqualValues(t, "new", instances.GetInstance(w.Store.Snapshot(), id).ImageID, "the disk was replaced")
	require.Equal(t, w.Bytes(t), w.Replay(t))
}
