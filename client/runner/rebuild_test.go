package runner

import (
	"context"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// failsToRebuild fails before or after it has replaced the disk.
type failsToRebuild struct {
	*scripted
	late    bool
	shapeOf string
}

func (d *failsToRebuild) Rebuild(_ context.Context, s *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	if d.late {
		d.shapeOf = s.OperationID
	}
	return nil, driver.Errorf(driver.KindInvalid, "refused")
}

func (d *failsToRebuild) Inspect(_ context.Context, id string) (*driver.InstanceStatus, error) {
	return &driver.InstanceStatus{InstanceID: id, Power: driver.PowerShutdown, OperationID: d.shapeOf}, nil
}

func TestFailedRebuildTellsWhetherTheDiskIsNew(t *testing.T) {
	t.Parallel()
	for _, late := range []bool{false, true} {
		outcomes := make(chan instances.Outcome, 1)
		r := New(Config{Driver: &failsToRebuild{scripted: newScripted(), late: late}, Images: noImages{},
			Logger: hclog.NewNullLogger(), Report: func(o instances.Outcome) { outcomes <- o },
			Sync: func(instances.InstanceSync) {}, Missing: func() {}})
		t.Cleanup(r.Close)
		r.Do(work("a", instances.OpRebuild, instances.StepRebuild))
		o := next(t, outcomes)
		require.NotEmpty(t, o.Error)
		require.Equal(t, late, o.Machine != nil)
	}
}
