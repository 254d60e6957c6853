package hyperv

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestTransientFailures(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		for method, kind := range map[string]simulator.FaultKind{
			"AddResourceSettings": simulator.JobFails, "ModifyResourceSettings": simulator.ReturnCode,
			"RemoveResourceSettings": simulator.JobFails, "AddFeatureSettings": simulator.JobFails,
			"ModifySystemSettings": simulator.JobFails, "RequestStateChange": simulator.JobFails,
			"UpdateHostStorageCache": simulator.ReturnCode, "Disconnect": simulator.COMError,
		} {
			spec, v := l.spec(), l.storage.lun("a", 1)
			spec.Interfaces, spec.Volumes = []driver.Interface{newInterface(t)}, []driver.Volume{v}
			l.inject(5, kind, method)
			l.requireAsRecorded(l.create(spec))
			require.NoError(t, l.d.DetachVolume(l.ctx(), &driver.VolumeRequest{InstanceRef: *next(spec), Volume: v}))
			require.Zero(t, l.sim.ClearFaults(), method)
			l.destroy(spec)
		}
	})
}

func TestLastingFailures(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec := l.create(l.spec())
		l.sim.Inject(simulator.Fault{Kind: simulator.ReturnCode, Method: "RequestStateChange", Code: 32773})
		require.ErrorContains(t, l.d.Pause(l.ctx(), next(spec)), "invalid parameter")
		l.inject(100, simulator.JobFails, "RequestStateChange")
		require.ErrorContains(t, l.d.Pause(l.ctx(), next(spec)), "injected fault")
	})
}

func TestJobGoesWhileItIsListed(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec := l.create(l.spec())
		l.sim.Inject(simulator.Fault{Kind: simulator.COMError, Method: "Associated", Code: uint32(wmi.NotFound)})
		l.stop(spec)
	})
}

// failsAfterEffect is a host on which each call of a method has its effect, and returns a code of failure.
type failsAfterEffect struct {
	wmi.Service
	method string
	code   uint32
}

func (f failsAfterEffect) Invoke(ctx context.Context, path wmi.Path, method string,
	args wmi.Values) (wmi.Values, uint32, error) {
	out, code, err := f.Service.Invoke(ctx, path, method, args)
	if method != f.method {
		return out, code, err
	}
	time.Sleep(100 * time.Millisecond) // of virtual time, in which the job ends
	return nil, f.code, err
}

func (l *lab) failAfterEffect(method string, code uint32) {
	require.NoError(l.t, l.d.Close())
	l.d = NewWith(l.d.log, failsAfterEffect{l.sim, method, code}, l.sim)
	l.t.Cleanup(func() { require.NoError(l.t, l.d.Close()) })
	require.NoError(l.t, l.d.Configure(l.ctx(), &driver.Configuration{Settings: l.settings(), DataDir: l.dataDir}))
}

func TestBackupOvertakesASnapshot(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec := l.spec()
		spec.Volumes = []driver.Volume{l.storage.lun("a", 1)}
		l.create(spec)
		const wrongState = 32775
		l.failAfterEffect("CreateSnapshot", wrongState) // the effect stands for the backup's checkpoint
		req := &driver.SnapshotRequest{InstanceRef: *next(spec), Path: filepath.Join(t.TempDir(), "s"), Format: "vhdx"}
		require.ErrorContains(t, l.d.Snapshot(l.ctx(), req), "has the checkpoint")
		require.ErrorContains(t, l.guest(spec).withoutCheckpoints(l.ctx()), "has the checkpoint")
	})
}

func TestFailedAdditionIsNotDoubled(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		for _, method := range []string{"AddResourceSettings", "AddFeatureSettings"} {
			const failed = 32768
			l.failAfterEffect(method, failed)
			spec := l.spec()
			spec.Interfaces = []driver.Interface{newInterface(t)}
			l.requireAsRecorded(l.create(spec))
			require.Len(t, l.values(spec, adapter.class), 1)
			l.destroy(spec)
		}
	})
}

func TestOthersCheckpointAfterAKilledSnapshot(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		for _, hasMadeOne := range []bool{false, true} {
			spec := l.create(l.spec())
			g := l.guest(spec)
			require.NoError(t, g.update(func(r *record) { r.Checkpoint = true }))
			if hasMadeOne {
				require.NoError(t, g.createCheckpoint(l.ctx(), false))
				l.deleteCheckpoint(spec)
			}
			require.NoError(t, g.do(l.ctx(), snapshotService, "CreateSnapshot",
				wmi.Values{"AffectedSystem": g.vm.Path, "SnapshotType": uint16(2)}))
			require.NoError(t, l.reboot(spec))
			require.ErrorContains(t, l.guest(spec).withoutCheckpoints(l.ctx()), "has the checkpoint")
			l.destroy(spec)
		}
	})
}

// deleteCheckpoint does what the driver asks of the operator.
func (l *lab) deleteCheckpoint(spec *driver.InstanceSpec) {
	g := l.guest(spec)
	c, err := first(g.checkpoints(l.ctx()))
	require.NoError(l.t, err)
	require.NoError(l.t, g.do(l.ctx(), snapshotService, "DestroySnapshot", wmi.Values{"AffectedSnapshot": c.Path}))
	require.NoError(l.t, poll(l.ctx(), func() (bool, error) { return g.merged(l.ctx()) }))
}

func TestRevokedRulesGoIfNewOnesFail(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec, nic := l.spec(), newInterface(t)
		rule := driver.FilterRule{Ingress: true, Remote: netip.MustParsePrefix("198.51.100.0/24"), Protocol: tcp}
		nic.SwitchPort.Filter.Rules = []driver.FilterRule{rule}
		spec.Interfaces = []driver.Interface{nic}
		require.Contains(t, fmt.Sprint(l.values(l.create(spec), aclClass)), "198.51.100.0")
		const badParameter = 32773
		l.failAfterEffect("AddFeatureSettings", badParameter)
		nic.SwitchPort.Filter.Rules[0].Remote = netip.MustParsePrefix("203.0.113.0/24")
		req := &driver.InterfaceRequest{InstanceRef: *next(spec), Interface: nic}
		require.Error(t, l.d.UpdateInterface(l.ctx(), req))
		require.NotContains(t, fmt.Sprint(l.values(spec, aclClass)), "198.51.100.0")
	})
}

func TestCheckpointOfAnUnwatchedJob(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		for _, replaced := range []bool{false, true} {
			spec := l.create(l.spec())
			g := l.guest(spec)
			args := wmi.Values{"AffectedSystem": g.vm.Path, "SnapshotType": uint16(2)}
			out, err := g.ask(l.ctx(), snapshotService, "CreateSnapshot", args)
			require.NoError(t, err)
			job := wmi.Path(out["Job"].(string))
			require.NoError(t, g.update(func(r *record) { r.Checkpoint, r.CheckpointJob = true, job }))
			if replaced {
				l.deleteCheckpoint(spec)
				time.Sleep(time.Second) // of virtual time
				require.NoError(t, g.do(l.ctx(), snapshotService, "CreateSnapshot", args))
			}
			others, err := g.removeCheckpoint(l.ctx())
			require.NoError(t, err)
			require.Equal(t, replaced, len(others) > 0)
			l.destroy(spec)
		}
	})
}

func TestVolumeDoesNotLeaveItsCheckpoint(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec := l.spec()
		spec.Volumes = []driver.Volume{l.storage.smb(t)}
		g := l.guest(l.create(spec))
		require.NoError(t, g.do(l.ctx(), snapshotService, "CreateSnapshot",
			wmi.Values{"AffectedSystem": g.vm.Path, "SnapshotType": uint16(2)}))
		l.stop(spec)
		g.record.Drives = slices.DeleteFunc(g.record.Drives, func(d drive) bool { return d.Volume != nil })
		require.ErrorContains(t, g.defineDrives(l.ctx()), "while it has a checkpoint")
	})
}
