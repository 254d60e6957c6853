package runner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// volumeRig is the driver and the volume agent of a runner. It records the calls of both.
type volumeRig struct {
	*scripted
	encrypted bool
	stillLent bool
	slow      bool                    // snapshots take longer than a freeze
	lost      error                   // of the store
	devices   []driver.AttachedDevice // of the guest's definition
}

func (g *volumeRig) Disk(_ context.Context, d *volumes.GuestDisk) (*driver.Volume, error) {
	v := &driver.Volume{ID: string(d.VolumeID), NBD: &driver.NBDVolume{Socket: "/socket"}}
	if d.SwapTarget {
		v.NBD.Socket = "/target"
	}
	if g.encrypted {
		v.Encryption = &driver.VolumeEncryption{Format: "luks", Passphrase: []byte("key")}
	}
	return v, g.lost
}

func (g *volumeRig) Reimage(ctx context.Context, d *volumes.GuestDisk, img *images.Image) error {
	return g.call(ctx, fmt.Sprintf("reimage %s with %s", d.VolumeID, img.ID))
}

func (g *volumeRig) CopyDisk(ctx context.Context, d *volumes.GuestDisk) error {
	return g.call(ctx, fmt.Sprintf("copy %s to the target: %t", d.VolumeID, d.SwapTarget))
}

func (g *volumeRig) KeepPlain(context.Context, *volumes.GuestDisk, bool) (func(), bool) {
	return func() {}, g.stillLent
}

func (g *volumeRig) AwaitJobs(ctx context.Context, d *volumes.GuestDisk) bool {
	return g.call(ctx, fmt.Sprint("await ", d.VolumeID)) == nil && !g.slow
}

func (g *volumeRig) Quiesce(ctx context.Context, _ *driver.InstanceRef) error {
	return cmp.Or(g.call(ctx, "freeze"), g.lost)
}

func (g *volumeRig) Unquiesce(ctx context.Context, _ *driver.InstanceRef) error {
	return g.call(ctx, "thaw")
}

func (g *volumeRig) AttachVolume(ctx context.Context, r *driver.VolumeRequest) (*driver.AttachedDevice, error) {
	return &driver.AttachedDevice{}, g.call(ctx, fmt.Sprintf("attach %s (%s)", r.Volume.ID, r.Volume.Kind()))
}

func (g *volumeRig) DetachVolume(ctx context.Context, r *driver.VolumeRequest) error {
	return g.call(ctx, fmt.Sprintf("detach %s (%s)", r.Volume.ID, r.Volume.Kind()))
}

func (g *volumeRig) ExtendVolume(ctx context.Context, r *driver.ExtendVolumeRequest) error {
	return g.call(ctx, fmt.Sprintf("extend %s to %d", r.VolumeID, r.SizeBytes))
}

func (g *volumeRig) SwapVolume(ctx context.Context, r *driver.SwapVolumeRequest) error {
	return g.call(ctx, fmt.Sprintf("swap %s to %s", r.Old.ID, r.New.NBD.Socket))
}

func (g *volumeRig) Rebuild(ctx context.Context, s *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	return g.status(s.InstanceID), g.call(ctx, fmt.Sprint("rebuild, image ", s.Image != nil))
}

func (g *volumeRig) Redefine(ctx context.Context, s *driver.InstanceSpec) error {
	return g.call(ctx, fmt.Sprintf("redefine with %d volumes", len(s.Volumes)))
}

func (g *volumeRig) Resume(ctx context.Context, _ *driver.InstanceRef) error {
	return g.call(ctx, "resume")
}

func (g *volumeRig) Unrescue(ctx context.Context, _ *driver.InstanceRef) error {
	return g.call(ctx, "unrescue")
}

func (g *volumeRig) Inspect(_ context.Context, id string) (*driver.InstanceStatus, error) {
	st := g.status(id)
	st.Devices = g.devices
	return st, nil
}

// run executes one step for an instance with the volumes "root" and "data".
func (g *volumeRig) run(t *testing.T, kind instances.OperationKind, step instances.StepName) error {
	r := newRig(t, noImages{}, 0).r
	r.cfg.Driver, r.cfg.Volumes, r.cfg.Scratch = g, g, t.TempDir()
	j := &job{r: r, work: work("a", kind, step)}
	defer j.done()
	j.work.Volumes = []volumes.GuestDisk{{VolumeID: "data", BootIndex: -1, SizeGiB: 2}, {VolumeID: "root"}}
	j.work.Operation.Args = instances.OperationArgs{VolumeID: "data", ImageID: "img", RootOnVolume: true}
	j.work.Migration = &instances.Migration{ID: "m", InstanceID: "a", OldFlavor: instances.Flavor{VCPUs: 1},
		NewFlavor: instances.Flavor{VCPUs: 2}}
	_, err := j.do(t.Context(), step)
	return err
}

func TestStepsOnVolumes(t *testing.T) {
	t.Parallel()
	lost := structs.Errorf(structs.KindUnavailable, "the store is lost")
	for name, c := range map[string]struct {
		kind instances.OperationKind
		step instances.StepName
		rig  volumeRig
		want []string
		err  error
	}{
		"attach": {kind: instances.OpAttachVolume, step: instances.StepAttach, want: []string{"attach data (nbd)"}},
		"attach without a store": {kind: instances.OpAttachVolume, step: instances.StepAttach,
			rig: volumeRig{lost: lost}, err: lost},
		"detach": {kind: instances.OpDetachVolume, step: instances.StepDetach, want: []string{"detach data (nbd)"}},
		"detach without a store": {kind: instances.OpDetachVolume, step: instances.StepDetach,
			rig: volumeRig{lost: lost}, want: []string{"detach data ()"}},
		"detach of files that cannot be flushed": {kind: instances.OpDetachVolume, step: instances.StepDetach,
			rig: volumeRig{stillLent: true}, err: errStillLent},
		"suspend with such files": {kind: instances.OpSuspend, step: instances.StepSuspend,
			rig: volumeRig{stillLent: true}, err: errStillLent},
		"extend": {kind: instances.OpExtendVolume, step: instances.StepExtend,
			want: []string{"extend data to 2147483648"}},
		"freeze without an agent": {kind: instances.OpSnapshot, step: instances.StepFreeze,
			rig: volumeRig{lost: driver.ErrConflict}, want: []string{"freeze", "thaw"}},
		"freeze that is cut off": {kind: instances.OpSnapshot, step: instances.StepFreeze,
			want: []string{"freeze", "thaw"}},
		"swap":   {kind: instances.OpSwapVolume, step: instances.StepSwap, want: []string{"swap data to /target"}},
		"unswap": {kind: instances.OpSwapVolume, step: instances.StepUnswap, want: []string{"swap data to /socket"}},
		"rebuild": {kind: instances.OpRebuild, step: instances.StepRebuild,
			want: []string{"stop", "reimage root with img", "rebuild, image false"}},
		"hard reboot of a guest that keeps files": {kind: instances.OpHardReboot, step: instances.StepReboot,
			rig: volumeRig{stillLent: true, lost: lost}, want: []string{"stop"}, err: lost},
		"revert": {kind: instances.OpRevertResize, step: instances.StepReturn,
			rig: volumeRig{devices: []driver.AttachedDevice{{ID: "root"}, {ID: "data"}}}, want: []string{"start"}},
		"revert with other volumes": {kind: instances.OpRevertResize, step: instances.StepReturn,
			rig:  volumeRig{devices: []driver.AttachedDevice{{ID: "root"}, {ID: "detached"}}},
			want: []string{"redefine with 2 volumes", "start"}},
	} {
		c.rig.scripted = newScripted()
		require.ErrorIs(t, c.rig.run(t, c.kind, c.step), c.err, name)
		require.Equal(t, c.want, c.rig.calls, name)
	}
}

// A driver that was restarted has no passphrases until it gets a specification.
func TestDriverGetsPassphrasesBeforeAGuestStarts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind  instances.OperationKind
		step  instances.StepName
		call  string
		vcpus int
	}{
		{instances.OpResume, instances.StepResume, "resume", 0},
		{instances.OpUnrescue, instances.StepUnrescue, "unrescue", 0},
		{instances.OpSoftReboot, instances.StepReboot, "reboot", 0},
		{instances.OpHardReboot, instances.StepReboot, "reboot", 0},
		{instances.OpStart, instances.StepStart, "start", 0},
		{instances.OpResize, instances.StepBoot, "start", 2},
		{instances.OpResize, instances.StepReturn, "start", 1},
	} {
		for _, encrypted := range []bool{false, true} {
			g := &volumeRig{scripted: newScripted(), encrypted: encrypted}
			g.fail["redefine with 2 volumes"] = driver.Errorf(driver.KindInvalid, "refused")
			require.NoError(t, g.run(t, c.kind, c.step), c)
			require.Equal(t, c.call, g.calls[len(g.calls)-1], c)
			require.Equal(t, encrypted, slices.Contains(g.calls, "recover"), c)
			if encrypted {
				require.Equal(t, "key", string(g.recovered.Volumes[1].Encryption.Passphrase), c)
				require.EqualValues(t, c.vcpus, g.recovered.VCPUs, c)
			}
		}
	}
}

func TestKeyIsSuppliedWithoutTheImage(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{err: structs.Errorf(structs.KindUnavailable, "the image was fetched")}, 0)
	j := &job{r: g.r, work: work("a", instances.OpStart, instances.StepStart)}
	j.work.Key = []byte("key")
	require.NoError(t, j.supplySecrets(t.Context(), j.spec()))
	require.Equal(t, j.work.Key, g.d.recovered.Key)
}

func TestGuestIsThawedAfterItsSnapshotsOrACrash(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		slow, crash bool
		want        []string
	}{
		"in time": {want: []string{"freeze", "await root", "thaw"}},
		"slow":    {slow: true, want: []string{"freeze", "await root", "thaw"}},
		"crash":   {crash: true, want: []string{"freeze", "thaw"}},
	} {
		rig := newRig(t, noImages{}, 0)
		g := &volumeRig{scripted: rig.d, slow: c.slow}
		rig.r.cfg.Driver, rig.r.cfg.Volumes, rig.r.cfg.Scratch = g, g, t.TempDir()
		j := &job{r: rig.r, work: work("a", instances.OpSnapshot, instances.StepFreeze)}
		j.work.Instance.ImageProps = map[string]string{"os_require_quiesce": "yes"}
		j.work.Volumes = []volumes.GuestDisk{{VolumeID: "root"}}
		_, err := j.do(t.Context(), instances.StepFreeze)
		require.NoError(t, err)
		if c.crash {
			require.NoError(t, rig.r.Thaw(t.Context(), *j.ref()))
		}
		_, err = j.do(t.Context(), instances.StepThaw)
		j.done()
		require.Equal(t, c.slow || c.crash, err != nil, name)
		require.Equal(t, c.want, g.calls, name)
	}
}
