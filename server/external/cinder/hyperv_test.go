package cinder_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// The hosts of this test answer only after the request. The keeper of all jobs would stall meanwhile.
func TestAttachmentAwaitsOnlyHyperVAndOnRequest(t *testing.T) {
	t.Parallel()
	for machine, await := range map[string]bool{"hyperv-gen2": false, "pc-q35-7.2": true} {
		w := newWorld(t)
		ins := *w.instance(w.boot())
		ins.Machine = &instances.Machine{Type: machine}
		w.core.Write(func(tx *state.Txn) { instances.PutInstance(tx, &ins) })
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second) // ends before the wait for a host does
		t.Cleanup(cancel)
		spec := compute.AttachmentSpec{VolumeID: w.volume(), AwaitHost: await}
		_, err := w.AttachVolume(ctx, alice, ins.ID, spec, true)
		require.NoError(t, ctx.Err(), machine)
		w.must(err)
		w.requireCinder(w.at(ins.ID))
	}
}
