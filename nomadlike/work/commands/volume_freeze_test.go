package commands_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

var freezeProperties = []string{"hw_qemu_guest_agent", "os_require_quiesce"}

// snapshotVolumes asks for an image of an instance's volumes.
func (w *storageWorld) snapshotVolumes(id structs.InstanceID) (structs.ImageID, error) {
	return w.snapshotVolumesWith(id, instances.OperationArgs{})
}

func (w *storageWorld) snapshotVolumesWith(id structs.InstanceID, args instances.OperationArgs) (structs.ImageID,
	error) {
	r := &instances.VolumesSnapshotRequest{Now: w.now,
		Action: instances.Operation{ID: structs.OperationID(w.id("op")), InstanceID: id, Kind: instances.OpSnapshot},
		Image:  images.Image{ID: structs.ImageID(w.id("image")), ProjectID: "p", Status: images.ImageActive}}
	r.Action.Args = args
	r.Action.Args.NewImageID = r.Image.ID
	for a := range volumes.InstanceDisks(w.state(), id) {
		r.Snapshots = append(r.Snapshots, volumes.Snapshot{ID: structs.SnapshotID(w.id("snapshot")),
			VolumeID: a.VolumeID})
	}
	return r.Image.ID, fsmtest.Propose(w, commands.InstanceVolumesSnapshot, r)
}

// newFreezingWorld returns a world with a running instance whose image has a property.
func newFreezingWorld(t *testing.T, property string, newHost bool) (*storageWorld, structs.InstanceID,
	structs.VolumeID) {
	w := newStorageWorld(t, 1, 1)
	w.verify, w.imageProps = newHost, map[string]string{property: "yes"}
	w.addHost("host-0")
	id, root := w.bootFromVolume()
	w.rest()
	return w, id, root
}

func TestOlderClientIsNotAskedToFreeze(t *testing.T) {
	t.Parallel()
	for _, property := range freezeProperties {
		w, id, _ := newFreezingWorld(t, property, false)
		_, err := w.snapshotVolumes(id)
		require.Equal(t, property == "os_require_quiesce", err != nil, err)
		require.Empty(t, instances.GetInstance(w.state(), id).OperationID)
	}
}

func TestImageIsDroppedIfTheRequiredFreezeEndsEarly(t *testing.T) {
	t.Parallel()
	w, id, _ := newFreezingWorld(t, "os_require_quiesce", true)
	image, err := w.snapshotVolumes(id)
	require.NoError(t, err)
	w.fail = func(op *instances.Operation, step instances.StepName) *instances.Outcome {
		if step == instances.StepThaw && op.Status != instances.OpUndoing {
			return &instances.Outcome{Error: "too late"}
		}
		return nil
	}
	w.rest()
	img := images.GetImage(w.state(), image)
	require.False(t, img != nil && img.Status == images.ImageActive)
}

func TestSnapshotsWaitForTheFreeze(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		property    string
		fails, kept bool
	}{{"hw_qemu_guest_agent", false, true}, {"hw_qemu_guest_agent", true, true},
		{"os_require_quiesce", false, true}, {"os_require_quiesce", true, false}} {
		w, id, root := newFreezingWorld(t, c.property, true)
		image, err := w.snapshotVolumes(id)
		require.NoError(t, err)

		var executed []instances.StepName
		w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
			job := volumes.AssignmentOf(w.state(), w.volume(root).Engine, root).Job
			require.Equal(t, step == instances.StepThaw && c.kept, job != nil, "%+v at %s", c, step)
			if executed = append(executed, step); c.fails && step == instances.StepFreeze {
				return &instances.Outcome{Error: "the agent does not answer"}
			}
			return nil
		}
		for w.work() {
		}
		w.rest()
		w.checkAtRest()
		require.Equal(t, []instances.StepName{instances.StepFreeze, instances.StepThaw}, executed)
		require.Equal(t, c.kept, len(slices.Collect(volumes.Snapshots(w.state()))) == 1, "%+v", c)
		img := images.GetImage(w.state(), image)
		require.Equal(t, c.kept, img != nil && img.Status == images.ImageActive, "%+v", c)
	}
}

func TestSnapshotsWaitForTheStop(t *testing.T) {
	t.Parallel()
	for _, failing := range []instances.StepName{"", instances.StepStop, instances.StepAwaitSnapshots} {
		w, id, root := newFreezingWorld(t, "no agent", true)
		image, err := w.snapshotVolumesWith(id, instances.OperationArgs{Reboot: true})
		require.NoError(t, err)
		var executed []instances.StepName
		w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
			executed = append(executed, step)
			if step == instances.StepStop {
				require.Nil(t, volumes.AssignmentOf(w.state(), w.volume(root).Engine, root).Job)
			}
			if step == failing {
				return &instances.Outcome{Error: "it fails"}
			}
			return nil
		}
		w.rest()
		w.checkAtRest()
		require.Equal(t, instances.StepStop, executed[0])
		require.Equal(t, instances.StepStart, executed[len(executed)-1], "the guest runs again after %q", failing)
		require.Equal(t, instances.VMActive, instances.GetInstance(w.state(), id).VM)
		img := images.GetImage(w.state(), image)
		require.Equal(t, failing == "", img != nil && img.Status == images.ImageActive, failing)
	}
}
