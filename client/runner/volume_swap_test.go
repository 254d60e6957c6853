package runner

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// stoppedGuest is a guest that is off, and whose definition has a volume on a socket.
type stoppedGuest struct {
	*volumeRig
	socket string
}

func (g *stoppedGuest) Inspect(context.Context, string) (*driver.InstanceStatus, error) {
	return &driver.InstanceStatus{Power: driver.PowerShutdown}, nil
}

func (g *stoppedGuest) SwapVolume(_ context.Context, r *driver.SwapVolumeRequest) error {
	if r.New.NBD.Socket != g.socket {
		return driver.ErrConflict
	}
	return nil
}

func (g *stoppedGuest) Redefine(_ context.Context, s *driver.InstanceSpec) error {
	g.socket = s.Volumes[0].NBD.Socket
	return nil
}

func TestStoppedGuestsVolumeIsCopiedOnlyFromWhereItIsDefined(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		step          instances.StepName
		before, after string
		calls         []string
		err           error
	}{
		{instances.StepSwap, "/socket", "/target", []string{"copy data to the target: true"}, nil},
		{instances.StepSwap, "/target", "/target", nil, nil}, // it has moved, written, and then shut down
		{instances.StepSwap, "/elsewhere", "/elsewhere", nil, driver.ErrConflict},
		{instances.StepUnswap, "/socket", "/socket", nil, nil},
		{instances.StepUnswap, "/target", "/socket", []string{"copy data to the target: false"}, nil},
	} {
		g := &stoppedGuest{&volumeRig{scripted: newScripted()}, c.before}
		r := newRig(t, noImages{}, 0).r
		r.cfg.Driver, r.cfg.Volumes = g, g
		j := &job{r: r, work: work("a", instances.OpSwapVolume, c.step)}
		j.work.Volumes = []volumes.GuestDisk{{VolumeID: "data", TargetStore: "ceph"}}
		j.work.Operation.Args.VolumeID = "data"
		_, err := j.do(t.Context(), c.step)
		j.done()
		require.ErrorIs(t, err, c.err)
		require.Equal(t, []any{c.after, c.calls}, []any{g.socket, g.calls})
	}
}
