package hyperv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// dying is a layer whose driver dies with its n-th change: that takes effect, and no later one does.
type dying struct {
	*simulator.Host
	left *atomic.Int32
}

var errDead = fmt.Errorf("the driver is dead: %w", context.DeadlineExceeded) // which it does not retry

func (d dying) change(do func() error) error {
	left := d.left.Add(-1)
	if left < 0 {
		return errDead
	}
	if err := do(); left > 0 {
		return err
	}
	return errDead
}

func (d dying) Invoke(ctx context.Context, path wmi.Path, method string,
	args wmi.Values) (out wmi.Values, code uint32, err error) {
	err = d.change(func() error {
		out, code, err = d.Host.Invoke(ctx, path, method, args)
		return err
	})
	return out, code, err
}

func (d dying) Rename(from, to string) error {
	return d.change(func() error { return d.Host.Rename(from, to) })
}

func (d dying) Remove(path string) error {
	return d.change(func() error { return d.Host.Remove(path) })
}

// crashing calls a method on a driver that dies with its n-th change, and again on a new one that has
// recovered the guest, as an agent does. It reports whether the first has died.
func (l *lab) crashing(n int, spec *driver.InstanceSpec, method func(*Driver) error) bool {
	l.t.Helper()
	require.NoError(l.t, l.d.Close())
	layer := dying{l.sim, &atomic.Int32{}}
	layer.left.Store(1 << 30)
	d := NewWith(hclog.NewNullLogger(), layer, layer)
	require.NoError(l.t, d.Configure(l.ctx(), &driver.Configuration{Settings: l.settings(), DataDir: l.dataDir}))
	fingerprints, err := d.Fingerprint(l.ctx())
	require.NoError(l.t, err)
	<-fingerprints // it invokes a method
	d.remember(spec.Volumes...)
	layer.left.Store(int32(n))
	_ = method(d)
	require.NoError(l.t, d.Close())

	l.start().d.remember(spec.Volumes...)
	if err = method(l.d); errors.Is(err, errGone) { // by a job of the dead driver
		err = method(l.d)
	}
	if strings.Contains(fmt.Sprint(err), "has the checkpoint") { // it died before it had recorded the job
		l.deleteCheckpoint(spec)
		err = method(l.d)
	}
	require.NoError(l.t, err)
	return layer.left.Load() <= 0
}

// TestCrashes takes a guest through its life. In run n, the driver dies with the n-th change of each method.
func TestCrashes(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	for generation := 1; generation <= 2; generation++ {
		t.Run(fmt.Sprint("generation ", generation), func(t *testing.T) {
			t.Parallel()
			n, step := generation, 2
			if *long {
				n, step = 1, 1
			}
			for died := true; died && !t.Failed(); n += step {
				t.Run(fmt.Sprint(n), func(t *testing.T) {
					l := newLab(t, simulator.Config{Seed: uint64(n)})
					l.config["default_generation"] = generation
					died = l.start().liveWithCrashes(n)
				})
			}
		})
	}
}

func (l *lab) liveWithCrashes(n int) (died bool) {
	t, ctx, spec, dir := l.t, l.t.Context(), l.spec(), l.t.TempDir()
	spec.SwapMiB, spec.EphemeralGiB, spec.Interfaces = 8, 1, []driver.Interface{newInterface(t)}
	spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1}}
	spec.Volumes = []driver.Volume{l.storage.lun("first", 1)}
	step := func(name string, power driver.PowerState, method func(*Driver) error) {
		t.Helper()
		t.Log(name)
		died = l.crashing(n, spec, method) || died
		if power != driver.PowerNoState {
			require.Equal(t, power, l.inspect(spec).Power)
			l.requireAsRecorded(spec)
		}
		spec.InstanceRef = *next(spec)
	}
	ref, volume, nic := &spec.InstanceRef, l.storage.smb(t), newInterface(t)
	const on, off, gone = driver.PowerRunning, driver.PowerShutdown, driver.PowerNoState
	step("create", on, func(d *Driver) error { return second(d.Create(ctx, spec)) })
	step("attach volume", on, func(d *Driver) error {
		return second(d.AttachVolume(ctx, &driver.VolumeRequest{InstanceRef: *ref, Volume: volume}))
	})
	spec.Volumes = append(spec.Volumes, volume)
	step("snapshot", on, func(d *Driver) error {
		return d.Snapshot(ctx, &driver.SnapshotRequest{InstanceRef: *ref, Path: filepath.Join(dir, "s"),
			Format: "vhdx"})
	})
	step("rescue", on, func(d *Driver) error { return d.Rescue(ctx, spec) })
	step("unrescue", on, func(d *Driver) error { return d.Unrescue(ctx, ref) })
	step("reboot", on, func(d *Driver) error {
		return d.Reboot(ctx, &driver.RebootRequest{InstanceRef: *ref, Type: driver.RebootHard})
	})
	step("suspend", driver.PowerSuspended, func(d *Driver) error { return d.Suspend(ctx, ref) })
	step("resume", on, func(d *Driver) error { return d.Resume(ctx, ref) })
	spec.ImageProperties = map[string]string{"hw_machine_type": fmt.Sprint("hyperv-gen", 1+n%4/2)}
	step("rebuild", on, func(d *Driver) error { return second(d.Rebuild(ctx, spec)) })
	step("detach volume", on, func(d *Driver) error {
		return d.DetachVolume(ctx, &driver.VolumeRequest{InstanceRef: *ref, Volume: spec.Volumes[0]})
	})
	require.Empty(t, l.sim.Sessions())
	spec.Volumes = spec.Volumes[1:]
	step("stop", off, func(d *Driver) error { return d.Stop(ctx, &driver.StopRequest{InstanceRef: *ref}) })
	plug := func() *driver.InterfaceRequest { return &driver.InterfaceRequest{InstanceRef: *ref, Interface: nic} }
	step("attach interface", off, func(d *Driver) error { return second(d.AttachInterface(ctx, plug())) })
	step("detach interface", off, func(d *Driver) error { return d.DetachInterface(ctx, plug()) })
	spec.RootGiB, spec.VCPUs, spec.SwapMiB = 2, 2, 16
	step("resize", off, func(d *Driver) error { return d.Resize(ctx, spec) })
	move := func() *driver.MigrateRequest {
		return &driver.MigrateRequest{InstanceRef: *ref, Spec: spec, DiskDir: dir}
	}
	step("export", off, func(d *Driver) error { return second(d.ExportDisks(ctx, move())) })
	destroy := func(d *Driver) error {
		return d.Destroy(ctx, &driver.DestroyRequest{InstanceRef: *ref, DestroyDisks: true})
	}
	step("destroy", gone, destroy)
	l.requireEmpty()
	step("import", off, func(d *Driver) error { return d.ImportDisks(ctx, move()) })
	step("start", on, func(d *Driver) error { return d.Start(ctx, ref) })
	step("destroy", gone, destroy)
	l.requireEmpty()
	return died
}

func second[T any](_ T, err error) error { return err }

// requireAsRecorded wants one virtual machine with the devices of its record, and no other disks in its folder.
func (l *lab) requireAsRecorded(spec *driver.InstanceSpec) {
	t, g := l.t, l.guest(spec)
	t.Helper()
	require.Eventually(t, func() bool { // any call removes a twin that a job of a dead driver has made
		return len(l.sim.VMs()) == 1 || second(l.d.Recover(l.ctx(), spec)) == nil && len(l.sim.VMs()) == 1
	}, testwait.Timeout, time.Millisecond)
	require.False(t, g.record.Unfinished || g.record.Checkpoint)
	s, err := g.readStorage(l.ctx())
	require.NoError(t, err)
	layout, files := g.record.layout(), map[string]bool{}
	require.Len(t, s.bays, len(layout))
	for _, d := range layout {
		require.NotEmpty(t, s.bays[d.place].source())
		if files[d.File] = true; d.File != "" {
			require.Equal(t, g.file(d.File), s.bays[d.place].source())
		}
	}
	for _, d := range g.record.Drives {
		files[d.File] = true
	}
	entries, err := os.ReadDir(g.folder(g.id))
	require.NoError(t, err)
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); ext == ".vhdx" || ext == ".avhdx" || ext == ".iso" {
			require.True(t, files[e.Name()], "%s is left", e.Name())
		}
	}
	for class, each := range map[string]int{adapter.class: 1, connection.class: 1, vlanClass: 1, securityClass: 1,
		aclClass: 8} {
		require.Len(t, l.values(spec, class), each*len(g.record.Interfaces), class)
	}
}
