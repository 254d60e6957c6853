//go:build unix

package hyperv

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// slowQemuImg notes each of its runs, and begins to work when a file appears.
const slowQemuImg = `#!/bin/sh
echo run >> "$0.runs"
until [ -e "$0.go" ]; do sleep 0.02; done
exec qemu-img "$@"
`

// startSlow starts a driver with slowQemuImg, and returns the path of that program.
func (l *lab) startSlow() string {
	program := filepath.Join(l.t.TempDir(), "qemu-img")
	syscall.ForkLock.RLock() // a child of another test would keep the file busy
	err := os.WriteFile(program, []byte(slowQemuImg), 0o700)
	syscall.ForkLock.RUnlock()
	require.NoError(l.t, err)
	l.config["qemu_img"] = program
	l.start()
	return program
}

// interruptConversion is startSlow with a call of Create that ends while qemu-img runs.
func (l *lab) interruptConversion(spec *driver.InstanceSpec) string {
	program := l.startSlow()
	ctx, cancel := context.WithCancel(l.ctx())
	ended := make(chan error, 1)
	go func() { ended <- second(l.d.Create(ctx, spec)) }()
	require.Eventually(l.t, func() bool { return exists(program + ".runs") }, testwait.Timeout, time.Millisecond)
	cancel()
	require.ErrorIs(l.t, testwait.Receive(l.t, ended), context.Canceled)
	return program
}

func TestConversionOutlastsItsCall(t *testing.T) {
	t.Parallel()
	for _, unshelves := range []bool{false, true} {
		l := newLab(t, simulator.Config{})
		spec := l.spec()
		if unshelves {
			spec.Image.Properties = map[string]string{"instance_uuid": spec.InstanceID}
		}
		program := l.interruptConversion(spec)
		require.NoError(t, os.WriteFile(program+".go", nil, 0o600))
		l.requireAsRecorded(l.create(spec))
		runs, err := os.ReadFile(program + ".runs")
		require.NoError(t, err)
		require.Equal(t, "run\n", string(runs))
	}
}

func TestDestroyEndsAConversionIntoItsFolder(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{})
	spec := l.spec()
	spec.Image.Properties = map[string]string{"instance_uuid": spec.InstanceID}
	l.interruptConversion(spec)
	l.destroy(spec)
	require.Empty(t, l.d.host.conversions.byPath)
	l.requireEmpty()
}

func TestLeaseAndFiltersDoNotWaitForAConversion(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec, nic := l.spec(), newInterface(t)
	spec.Interfaces = []driver.Interface{nic}
	l.create(spec)
	program := l.startSlow()
	spec.InstanceRef, spec.Image = *next(spec), l.storage.newImage(t, "vhdx")
	ended := make(chan error, 1)
	go func() { ended <- second(l.d.Rebuild(l.ctx(), spec)) }()
	require.Eventually(t, func() bool { return exists(program + ".runs") }, testwait.Timeout, time.Millisecond)

	nic.SwitchPort = &driver.SwitchPortInterface{Filter: &driver.PortFilter{}}
	require.NoError(t, l.update(spec, nic))
	lease := driver.InstanceRef{InstanceID: spec.InstanceID, Generation: spec.Generation}
	require.NoError(t, l.d.Stop(l.ctx(), &driver.StopRequest{InstanceRef: lease}))
	require.NoError(t, os.WriteFile(program+".go", nil, 0o600))
	require.NoError(t, testwait.Receive(t, ended))
	require.Len(t, l.values(spec, aclClass), 2, "the revoked rules stay revoked")
}
