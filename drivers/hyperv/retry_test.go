package hyperv

import (
	"testing"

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
