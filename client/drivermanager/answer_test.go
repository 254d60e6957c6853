//go:build unix

package drivermanager

import (
	"context"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func (o *odd) Create(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	switch spec.InstanceID {
	case "wrong-id":
		return &driver.InstanceStatus{InstanceID: "other", Power: driver.PowerRunning}, nil
	case "wrong-power":
		return &driver.InstanceStatus{InstanceID: spec.InstanceID, Power: 42}, nil
	}
	return o.Driver.Create(ctx, spec)
}

func (o *odd) Stop(ctx context.Context, req *driver.StopRequest) error {
	if req.OperationID == "ignored" {
		return nil
	}
	return o.Driver.Stop(ctx, req)
}

func TestImpossibleAnswersAreRefused(t *testing.T) {
	e := newEnv(t)
	e.config.Command = []string{os.Args[0], roleOdd, "answers"}
	d := e.plugin().Driver(DriverConfig{DriverConfig: e.json()})
	_, err := d.Create(e.ctx(), guestSpec("wrong-id"))
	require.ErrorContains(t, err, `driver fake: Create returned instance "other" (want "wrong-id")`)
	_, err = d.Create(e.ctx(), guestSpec("wrong-power"))
	require.ErrorContains(t, err, "driver fake: Create returned the invalid power state 42")

	_, err = d.Create(e.ctx(), guestSpec("g"))
	require.NoError(t, err)
	stop := &driver.StopRequest{InstanceRef: driver.InstanceRef{InstanceID: "g", OperationID: "ignored", Generation: 1}}
	require.ErrorContains(t, d.Stop(e.ctx(), stop), "driver fake: Stop reported success, but instance g is still on")
	stop.OperationID = "obeyed"
	require.NoError(t, d.Stop(e.ctx(), stop))
}
