package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestEncryptedTPMMovesOnlyToHostsThatReadIt(t *testing.T) {
	t.Parallel()
	for hostTrait, want := range map[string]string{hardware.EncryptsTPM: "required", "COMPUTE_NODE": ""} {
		w, id := activeInstance(t)
		w.Write(func(tx *state.Txn) {
			h, ins := instances.GetHost(tx, firstHost).Copy(), instances.GetInstance(tx, id).Copy()
			h.Traits, ins.ImageProps = []string{hostTrait}, map[string]string{"hw_tpm_version": "2.0"}
			instances.PutHost(tx, h)
			instances.PutInstance(tx, ins)
			volumes.SetInstanceKey(tx, id, []byte("key"))
		})
		_, err := w.start(id, instances.OpLiveMigrate)
		require.NoError(t, err)
		r := w.Store.Snapshot()
		req, _ := scheduler.RequestOf(r, collect(instances.PendingEvaluations(r))[0])
		require.Equal(t, want, req.ExtraSpecs["trait:"+hardware.EncryptsTPM])
	}
}

func TestKeyGoesWithItsInstance(t *testing.T) {
	t.Parallel()
	w, _ := activeInstance(t)
	commit(w, commands.InstanceCreate, &instances.InstanceCreateRequest{Now: w.now, Keys: [][]byte{[]byte("key")},
		Instances: []instances.Instance{{ID: "i", ProjectID: "p", UserID: "u",
			Flavor: instances.Flavor{ID: "1", VCPUs: 1, MemoryMiB: 512, RootGiB: 1}}},
		Operations: []instances.Operation{{ID: "o", InstanceID: "i", ProjectID: "p", Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{{ID: "e", InstanceID: "i", OperationID: "o",
			Status: instances.EvalPending}}})
	w.settle()
	_, err := w.start("i", instances.OpDelete)
	require.NoError(t, err)
	require.Equal(t, "key", string(volumes.InstanceKey(w.Store.Snapshot(), "i")))
	w.settle()
	require.Nil(t, volumes.InstanceKey(w.Store.Snapshot(), "i"))
	require.Equal(t, w.Bytes(t), w.Replay(t))
}
