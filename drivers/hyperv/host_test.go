package hyperv

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/consolelog"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestFingerprint(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{VCPUs: 8, MemoryMiB: 4096, DiskGiB: 100}).start()
	f := l.d.host.fingerprint(l.ctx(), &driver.Fingerprint{})
	require.NoError(t, f.Validate())
	require.Empty(t, f.HealthDescription)
	require.Equal(t, driver.Inventory{VCPUs: 8, MemoryMiB: 4096, DiskGiB: 100}, f.Inventory)
	require.Equal(t, []string{awkward}, f.Switches)
	require.EqualValues(t, 10020348, f.HypervisorVersion)

	for _, test := range []struct {
		set     func(bool)
		healthy bool
		want    string
	}{
		{l.sim.SetRoleInstalled, false, "the Hyper-V role is missing"},
		{l.sim.SetElevated, false, "run the agent as SYSTEM"},
		{l.sim.SetMigration, true, "live migration is switched off"},
	} {
		test.set(false)
		now := l.d.host.fingerprint(l.ctx(), f)
		require.Equal(t, test.healthy, now.Healthy)
		require.Contains(t, now.HealthDescription, test.want)
		require.Equal(t, f.Inventory, now.Inventory)
		test.set(true)
	}
}

// TestEmptyListsAreNoAnswer wants no guest to count as gone, and no disk removed, while Hyper-V hides them.
func TestEmptyListsAreNoAnswer(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.create(l.spec())
	l.sim.SetElevated(false)
	require.ErrorIs(t, second(l.d.List(l.ctx())), driver.ErrUnavailable)
	require.ErrorIs(t, second(l.d.Inspect(l.ctx(), spec.InstanceID)), driver.ErrUnavailable)
	require.ErrorIs(t, second(l.d.Recover(l.ctx(), spec)), driver.ErrUnavailable)
	require.ErrorIs(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(spec), DestroyDisks: true}),
		driver.ErrUnavailable)
	l.sim.SetElevated(true)
	l.requireAsRecorded(spec)
}

func TestTwinsAndForeignMachines(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.create(l.spec())
	g := l.guest(spec)
	for _, folder := range []string{g.folder(g.id), t.TempDir()} {
		values := dataRoots(folder)
		values["ElementName"] = namePrefix + g.id
		require.NoError(t, g.do(l.ctx(), systemService, "DefineSystem",
			wmi.Values{"SystemSettings": wmi.Settings{Class: settingsClass, Values: values}}))
	}
	list, err := l.d.List(l.ctx())
	require.NoError(t, err)
	require.Len(t, list, 1)
	require.Equal(t, driver.PowerRunning, list[0].Power)
	require.NoError(t, l.d.Pause(l.ctx(), next(spec)))
	require.Len(t, l.sim.VMs(), 2, "the twin is gone")
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(spec), DestroyDisks: true}))
	require.Len(t, l.sim.VMs(), 1, "the one in another folder stays")
}

func TestLateTwinsLeaveAStoppedGuestItsDevices(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.create(l.spec())
	l.stop(spec)
	g := l.guest(spec)
	values := dataRoots(g.folder(g.id))
	values["ElementName"] = namePrefix + g.id
	for range 20 { // their GUIDs are random
		require.NoError(t, g.do(l.ctx(), systemService, "DefineSystem",
			wmi.Values{"SystemSettings": wmi.Settings{Class: settingsClass, Values: values}}))
	}
	l.requireAsRecorded(spec)
}

func TestEventsOutliveTheirSubscription(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	for _, cut := range []func(){l.sim.CutWatches, l.sim.RestartVMMS} {
		spec := l.create(l.spec())
		events, err := l.d.Events(l.ctx())
		require.NoError(t, err)
		cut()
		l.sim.PowerOffInside(namePrefix + spec.InstanceID)
		for e := (&driver.Event{}); e.InstanceID != spec.InstanceID || e.Type != driver.EventStopped; {
			e = testwait.Receive(t, events)
		}
		require.Empty(t, l.inspect(spec).Reason, "the guest has shut down by itself")
	}
}

func TestConsoles(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.create(l.spec())
	endpoint := func(kind driver.ConsoleKind) *driver.ConsoleEndpoint {
		e, err := l.d.ConsoleEndpoint(l.ctx(), &driver.ConsoleEndpointRequest{InstanceID: spec.InstanceID, Kind: kind})
		require.NoError(t, err)
		return e
	}
	require.Equal(t, &driver.ConsoleEndpoint{Host: l.name, Port: 2179, Preconnection: l.guest(spec).vm.guid()},
		endpoint(driver.ConsoleRDP))
	for round := range 2 { // the second with a new driver
		viewer, err := net.Dial("unix", endpoint(driver.ConsoleSerial).Socket)
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			c := l.d.host.console(spec.InstanceID)
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.pipe != nil
		}, testwait.Timeout, time.Millisecond)
		require.NoError(t, viewer.SetDeadline(time.Now().Add(testwait.Timeout)))
		typed := fmt.Sprint("typed", round, "!")
		_, err = viewer.Write([]byte(typed))
		require.NoError(t, err)
		echo, err := bufio.NewReader(viewer).ReadString('!')
		require.NoError(t, err)
		require.Contains(t, echo, typed)
		log, err := l.d.ConsoleOutput(l.ctx(), &driver.ConsoleOutputRequest{InstanceID: spec.InstanceID})
		require.NoError(t, err)
		require.Contains(t, string(log), typed)
		l.start()
		require.NoError(t, viewer.Close())
	}
}

func TestConsoleLogIsBounded(t *testing.T) {
	t.Parallel()
	log := &rotatingLog{path: filepath.Join(t.TempDir(), "console.log"), limit: 100}
	defer log.close()
	for i := range 1000 {
		log.write(fmt.Appendf(nil, "line %d\n", i))
	}
	kept, err := consolelog.Tail(log.path, 0)
	require.NoError(t, err)
	require.InDelta(t, 160, len(kept), 60)
	require.True(t, bytes.HasSuffix(kept, []byte("line 998\nline 999\n")))
}

func TestDiagnostics(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.spec()
	spec.Interfaces = []driver.Interface{newInterface(t)}
	l.create(l.spec())
	l.create(spec)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		d, err := l.d.Diagnostics(l.ctx(), next(spec))
		require.NoError(t, err)
		require.Positive(t, d.CPUs[0].Nanoseconds)
		require.Equal(t, roleRoot, d.Disks[0].Device)
		require.Positive(t, d.Disks[0].ReadBytes)
		require.Positive(t, d.NICs[0].RxBytes)
	}, testwait.Timeout, 10*time.Millisecond)
	require.NoError(t, l.d.TriggerCrashDump(l.ctx(), next(spec)))
}

func TestHostIsOutOfMemory(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{MemoryMiB: 4096}).start()
	spec := l.spec()
	spec.MemoryMiB = 8192
	require.ErrorContains(t, second(l.d.Create(l.ctx(), spec)), "memory")
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(spec), DestroyDisks: true}))
	l.requireEmpty()
}

// TestRecordOfFirstRelease wants that later drivers read what the first has stored.
func TestRecordOfFirstRelease(t *testing.T) {
	t.Parallel()
	stored, err := os.ReadFile("testdata/guest.json")
	require.NoError(t, err)
	var r record
	require.NoError(t, json.Unmarshal(stored, &r))
	again, err := json.Marshal(r)
	require.NoError(t, err)
	var want, got map[string]any
	require.NoError(t, errors.Join(json.Unmarshal(stored, &want), json.Unmarshal(again, &got)))
	requireWithin(t, want, got)
}

func requireWithin(t *testing.T, want, got any) {
	switch want := want.(type) {
	case map[string]any:
		for key := range want {
			requireWithin(t, want[key], got.(map[string]any)[key])
		}
	case []any:
		for i := range want {
			requireWithin(t, want[i], got.([]any)[i])
		}
	default:
		require.Equal(t, want, got)
	}
}

func TestLeaseStopsAGuestWithDamagedFiles(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	g := l.guest(l.create(l.spec()))
	require.NoError(t, os.WriteFile(filepath.Join(g.cfg.StateDir, "fence", g.id), nil, 0o600))
	require.NoError(t, os.WriteFile(g.file(recordFile), nil, 0o600))
	ref := driver.InstanceRef{InstanceID: g.id}
	require.NoError(t, l.start().d.Stop(l.ctx(), &driver.StopRequest{InstanceRef: ref}))
}

func TestConsoleWithALongStateDir(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{})
	l.config["state_dir"] = filepath.Join(l.dataDir, strings.Repeat("long", 30))
	spec := l.start().create(l.spec())
	e, err := l.d.ConsoleEndpoint(l.ctx(),
		&driver.ConsoleEndpointRequest{InstanceID: spec.InstanceID, Kind: driver.ConsoleSerial})
	require.NoError(t, err)
	viewer, err := net.Dial("unix", e.Socket)
	require.NoError(t, err)
	require.NoError(t, viewer.Close())
	l.destroy(spec)
	require.NoDirExists(t, filepath.Dir(e.Socket))
}
