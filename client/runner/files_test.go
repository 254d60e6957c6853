package runner

import (
	"context"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// specs is a driver that records the specifications of guests.
type specs struct {
	*scripted
	seen chan *driver.InstanceSpec
}

func (d *specs) Create(ctx context.Context, s *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	d.seen <- s
	return d.scripted.Create(ctx, s)
}

func (d *specs) Rebuild(_ context.Context, s *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	d.seen <- s
	return d.status(s.InstanceID), nil
}

func (d *specs) Rescue(_ context.Context, s *driver.InstanceSpec) error {
	d.seen <- s
	return nil
}

// TestFilesGoIntoNewDisks: a build and a rebuild inject files. An unshelved disk has them already,
// and like Nova an evacuation injects none.
func TestFilesGoIntoNewDisks(t *testing.T) {
	t.Parallel()
	for kind, one := range map[instances.OperationKind]struct {
		step  instances.StepName
		files bool
	}{
		instances.OpBuild: {instances.StepSpawn, true}, instances.OpRebuild: {instances.StepRebuild, true},
		instances.OpUnshelve: {instances.StepSpawn, false},
		instances.OpEvacuate: {instances.StepSpawn, false}, instances.OpRescue: {instances.StepRescue, false},
	} {
		d := &specs{newScripted(), make(chan *driver.InstanceSpec, 10)}
		r := New(Config{Driver: d, Images: noImages{}, Logger: hclog.NewNullLogger(),
			Report: func(instances.Outcome) {}, Sync: func(instances.InstanceSync) {}, Missing: func() {}})
		t.Cleanup(r.Close)
		w := work("a", kind, one.step)
		w.Instance.Files = []instances.InjectedFile{{Path: "/a", Contents: []byte("b")}, {Path: "/c"}}
		r.Do(w)
		var want []driver.File
		if one.files {
			want = []driver.File{{Path: "/a", Contents: []byte("b")}, {Path: "/c"}}
		}
		require.Equal(t, want, next(t, d.seen).Files, kind)
	}
}
