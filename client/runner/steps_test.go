package runner

import (
	"context"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestBuildPassesKernelAndRamdisk(t *testing.T) {
	t.Parallel()
	d, outcomes := &specs{newScripted(), make(chan *driver.InstanceSpec, 1)}, make(chan instances.Outcome, 10)
	r := New(Config{Driver: d, Images: noImages{}, Logger: hclog.NewNullLogger(),
		Report: func(o instances.Outcome) { outcomes <- o }, Sync: func(instances.InstanceSync) {}, Missing: func() {}})
	t.Cleanup(r.Close)
	build := func(id string, ramdisk *images.Image) instances.Outcome {
		w := work(id, instances.OpBuild, instances.StepSpawn)
		w.Instance.ImageProps = map[string]string{"kernel_id": "k", "ramdisk_id": "r"}
		w.Kernel, w.Ramdisk = &images.Image{ID: "k"}, ramdisk
		r.Do(w)
		return next(t, outcomes)
	}
	require.Contains(t, build("a", nil).Error, "kernel or ramdisk was deleted")
	require.Empty(t, build("b", &images.Image{ID: "r"}).Error)
	spec := next(t, d.seen)
	require.NotNil(t, spec.Kernel)
	require.NotNil(t, spec.Ramdisk)
}

func TestDriverGetsTheHostsOfAnEvacuation(t *testing.T) {
	t.Parallel()
	for kind, lost := range map[instances.OperationKind]string{instances.OpEvacuate: "old", instances.OpBuild: ""} {
		g := newRig(t, noImages{}, 0)
		d := &specs{g.d, make(chan *driver.InstanceSpec, 1)}
		g.r.cfg.Driver = d
		j := &job{r: g.r, work: work("a", kind, instances.StepSpawn)}
		j.work.Operation.SourceID, j.work.Operation.HostID = "old", "new"
		_, err := stepSpawn(t.Context(), j)
		require.NoError(t, err)
		spec := next(t, d.seen)
		require.Equal(t, "new", spec.HostID)
		require.Equal(t, lost, spec.LostHostID)
		require.Equal(t, "new", j.specOf(&instances.Flavor{}).HostID, "in a migration")
	}
}

func TestRetryAwaitsTheDriver(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.r.cfg.AwaitDriver = func(ctx context.Context) { _ = g.d.call(ctx, "await") }
	for attempt, id := range []string{"first", "second"} {
		w := work(id, instances.OpBuild, instances.StepSpawn)
		w.Operation.Attempt = attempt + 1
		g.r.Do(w)
		require.Empty(t, next(t, g.outcomes).Error)
	}
	require.Equal(t, []string{"create", "await", "create"}, g.d.calls)
}

// undefinable is a driver whose Redefine fails.
type undefinable struct {
	*scripted
	kind driver.Kind
}

func (d undefinable) Redefine(context.Context, *driver.InstanceSpec) error {
	return driver.Errorf(d.kind, "no")
}

// After an error other than a refusal, the old definition may be that of a rescue.
func TestHardRebootGoesOnOnlyAfterARefusedDefinition(t *testing.T) {
	t.Parallel()
	for kind, fails := range map[driver.Kind]bool{driver.KindInvalid: false, driver.KindNotSupported: false,
		driver.KindUnavailable: true, driver.KindInternal: true} {
		g := newRig(t, noImages{}, 0)
		g.r.cfg.Driver = undefinable{g.d, kind}
		g.r.Do(work("a", instances.OpHardReboot, instances.StepReboot))
		require.Equal(t, fails, next(t, g.outcomes).Error != "", kind)
	}
}

func TestRemodelledGuestDoesNotStartAsItWas(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.r.cfg.Driver = undefinable{g.d, driver.KindInvalid}
	w := work("a", instances.OpStart, instances.StepStart)
	w.Instance.Remodelled = true
	g.r.Do(w)
	require.NotEmpty(t, next(t, g.outcomes).Error)
	require.Zero(t, g.d.count("start"))
}
