package redfish

import (
	"context"
	"io"
	"maps"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/redfish/testbmc"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/conformance"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func port(mac string, vlan int) driver.Interface {
	return driver.Interface{ID: "p1", MAC: mac, SwitchPort: &driver.SwitchPortInterface{Switch: uplink, VLAN: vlan}}
}

// allowed is a driver that may wipe its machine, whichever data directory it gets.
type allowed struct {
	*Driver
	lab *lab
}

func (a allowed) Configure(ctx context.Context, c *driver.Configuration) error {
	if c.DataDir != "" {
		a.lab.allowWipe(c.DataDir, "m1")
	}
	return a.Driver.Configure(ctx, c)
}

func TestConformance(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for name, profile := range testbmc.Profiles {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runConformance(t, profile)
		})
	}
}

func runConformance(t *testing.T, profile testbmc.Profile) {
	conformance.Run(t, func(t testing.TB) *conformance.Harness {
		l := newLabOf(t, profile)
		l.settings["poll_interval"] = "1s"
		l.set("url", l.bmc.URL+"/redfish/v1/Systems/1")
		l.set("disk_gib", testbmc.DiskGiB) // the suite wants a whole inventory at once, before any boot
		return &conformance.Harness{Config: l.json(), OneGuest: true, Timeout: time.Minute,
			New: func(logger hclog.Logger) driver.Driver {
				return allowed{l.newDriver(logger), l}
			},
			Spec:           func(testing.TB) *driver.InstanceSpec { return l.spec("a system") },
			StubbornSpec:   func(testing.TB) *driver.InstanceSpec { return l.spec(stubbornDisk) },
			PowerOffInside: func(testing.TB, string) { l.machine.Cut() },
			Interface:      func(testing.TB) driver.Interface { return port(testMAC, 0) }}
	})
}

func TestMachineIsWipedBeforeEachUser(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	require.NoError(t, l.machine.Start(""))
	f := l.start().await("new to the driver")
	require.Equal(t, driver.AbilityInstances, f.Checks[0].Blocks)
	require.Equal(t, "old data", l.machine.content(), "a machine that runs may be in use")
	l.machine.Cut()
	f = l.await("available")
	require.True(t, f.Healthy && f.Checks[0].Passed)
	require.Equal(t, driver.Inventory{VCPUs: testbmc.CPUs, MemoryMiB: testbmc.MemoryMiB, DiskGiB: testbmc.DiskGiB},
		f.Inventory)
	require.Equal(t, testMAC, f.Attributes[driver.AttributeMAC])
	require.Empty(t, l.machine.content())

	spec := l.spec("image")
	spec.ConfigDrivePath = l.file("+drive")
	_, err := l.d.Create(t.Context(), spec)
	require.NoError(t, err)
	require.Equal(t, "image+drive", l.machine.content())
	require.Empty(t, l.bmc.Image())
	require.NoFileExists(t, l.d.drivePath())

	l.machine.with(func() { l.machine.result = "cannot wipe\x1b a\ndisk" })
	l.destroy(spec)
	require.Equal(t, driver.AbilityInstances, l.await("cannot wipe a disk").Checks[0].Blocks)
	spec.InstanceID = "i2"
	_, err = l.d.Create(t.Context(), spec)
	require.ErrorIs(t, err, driver.ErrExhausted)
	require.False(t, l.machine.Running())

	l.machine.with(func() { l.machine.result = "" })
	require.NoError(t, l.configure())
	l.await("available")
	require.Empty(t, l.machine.content())
}

// requireKept polls once more, and requires that the machine is left alone.
func (l *lab) requireKept(disk string) {
	l.t.Helper()
	_ = l.d.poll(l.t.Context(), new(int)) // a refusal leaves it alone, too
	r, _ := l.d.current()
	require.Equal(l.t, stageUnknown, r.Stage)
	require.Equal(l.t, disk, l.machine.content())
}

func TestLostFolderErasesNothing(t *testing.T) {
	t.Parallel()
	l := newLab(t).start()
	l.await("available")
	spec := l.spec("a stopped instance")
	spec.PowerOn = false
	_, err := l.d.Create(t.Context(), spec)
	require.NoError(t, err)
	l.stop()
	require.NoError(t, os.Remove(l.d.recordPath()))
	l.start().requireKept("a stopped instance")
	l.destroy(spec)
	l.requireKept("a stopped instance")
	l.await("erase-" + l.bmc.UUID())
	l.allowWipe(l.dir, "m1")
	l.await("available")
}

func TestWrongBMCErasesNothing(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.bmc.SetUUID("another")
	l.start().requireKept("old data")

	l.bmc.SetUUID("")
	l.allowWipe(l.dir, "m1")
	l.requireKept("old data")
	l.await("no UUID")
}

func TestMachineHasOneHost(t *testing.T) {
	t.Parallel()
	l := newLab(t).start()
	l.await("available")
	twin := &lab{t: t, machine: l.machine, bmc: l.bmc, dir: l.dir, settings: maps.Clone(l.settings)}
	twin.settings["machines"] = map[string]any{"m2": map[string]any{"url": l.bmc.URL + "/redfish/v1/Systems/1"}}
	twin.d = l.d.server.NewDriver(hclog.NewNullLogger()).(*Driver)
	t.Cleanup(twin.stop)
	twin.allowWipe(l.dir, "m2")
	require.NoError(t, twin.configure())
	require.NoError(t, twin.d.ConfirmInstances(t.Context(), nil))
	twin.requireKept("")
	twin.await("machine of the host m1")
}

func TestDeploymentOutlivesTheDriver(t *testing.T) {
	t.Parallel()
	for stalled, boots := range map[string]int{"begin": 2, "image": 1, "result": 1} {
		t.Run(stalled, func(t *testing.T) {
			t.Parallel()
			l := newLab(t).start()
			l.await("available")
			l.machine.with(func() { l.machine.stalled, l.machine.boots = stalled, 0 })
			spec, ended := l.spec("image"), make(chan error)
			ctx, cancel := context.WithCancel(t.Context())
			go func() { _, err := l.d.Create(ctx, spec); ended <- err }()
			require.Eventually(t, func() bool {
				r, _ := l.d.current()
				return !r.Job.Deadline.IsZero() && r.Job.Begun == (stalled != "begin")
			}, time.Minute, time.Millisecond)
			cancel()
			require.ErrorIs(t, testwait.Receive(t, ended), context.Canceled)
			url := l.bmc.Image()
			status, _ := send(t.Context(), http.MethodPost, strings.Replace(url, "/"+mediumFile, "x/result", 1), "ok")
			require.Equal(t, http.StatusNotFound, status, "another token")

			l.start().machine.with(func() { l.machine.stalled = "" })
			l.await("active")
			require.False(t, l.machine.Running(), "only a call starts the guest")
			st, err := l.d.Create(t.Context(), spec)
			require.NoError(t, err)
			require.Equal(t, driver.PowerRunning, st.Power)
			require.Equal(t, "image", l.machine.content())
			l.machine.with(func() { require.Equal(t, boots, l.machine.boots) })
			status, _ = send(t.Context(), http.MethodGet, url, "")
			require.Equal(t, http.StatusNotFound, status, "the URL ends with the job")
		})
	}
}

func TestFailedDeployment(t *testing.T) {
	t.Parallel()
	stall := func(request, setting string) func(*lab) {
		return func(l *lab) {
			l.machine.with(func() { l.machine.stalled = request })
			l.settings[setting] = "1ms"
			require.NoError(l.t, l.configure())
		}
	}
	for why, breakIt := range map[string]func(*lab){
		"too small":         func(l *lab) { l.machine.with(func() { l.machine.result = "too small" }) },
		"insert the medium": func(l *lab) { l.bmc.Refuse("VirtualMedia.InsertMedia") },
		"boot_timeout":      stall("begin", "boot_timeout"),
		"write_timeout":     stall("image", "write_timeout"),
	} {
		t.Run(why, func(t *testing.T) {
			t.Parallel()
			l := newLab(t).start()
			l.await("available")
			breakIt(l)
			spec := l.spec("image")
			_, err := l.d.Create(t.Context(), spec)
			require.ErrorContains(t, err, why)
			require.False(t, driver.Retryable(err))
			require.ErrorIs(t, l.d.Start(t.Context(), &spec.InstanceRef), driver.ErrConflict)
			require.False(t, l.machine.Running())
			l.stop()
			require.Contains(t, l.log.String(), why)
			require.NotContains(t, l.log.String()+err.Error(), testbmc.Password)
			require.NotRegexp(t, `[A-Z2-7]{26}`, l.log.String()+err.Error(), "a token")
		})
	}
}

func TestRefusedSpecs(t *testing.T) {
	t.Parallel()
	l := newLab(t).start()
	type spec = driver.InstanceSpec
	for why, change := range map[string]func(*spec){
		"whole disk":              func(s *spec) { s.Image = nil },
		"swap":                    func(s *spec) { s.SwapMiB = 1 },
		"encrypted":               func(s *spec) { s.Key = []byte("k") },
		"larger than the machine": func(s *spec) { s.VCPUs = 3 },
		"more than one port":      func(s *spec) { s.Interfaces = make([]driver.Interface, 2) },
		"the flat one":            func(s *spec) { s.Interfaces = []driver.Interface{port(testMAC, 7)} },
		"has the MAC address":     func(s *spec) { s.Interfaces = []driver.Interface{port("fa:16:3e:00:00:01", 0)} },
	} {
		l.await("available")
		s := l.spec("image")
		change(s)
		_, err := l.d.Create(t.Context(), s)
		require.ErrorContains(t, err, why)
	}
}

func TestUnhealthyMachines(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.https = true
	l.start().await("available")
	l.settings["password"] = "another-s3cret"
	require.NoError(t, l.configure())
	require.False(t, l.await("wrong credentials operator:[hidden]").Healthy)

	l.settings["password"] = testbmc.Password
	l.bmc.SetUUID("another")
	require.NoError(t, l.configure())
	require.False(t, l.await("if the machine was replaced").Healthy)
	_, err := l.d.Create(t.Context(), l.spec("image"))
	require.ErrorIs(t, err, driver.ErrUnavailable)

	delete(l.settings, "ca_file")
	require.NoError(t, l.configure())
	require.False(t, l.await("certificate").Healthy)
	l.stop()
	require.NotContains(t, l.log.String(), "s3cret")
}

func TestInvalidSettings(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	type values = map[string]any
	same := values{"url": "https://bmc.example"}
	machine := func(key string, value any) values {
		m := values{"url": "https://bmc.example"}
		m[key] = value
		return values{"machines": values{"m1": m}}
	}
	for why, change := range map[string]values{
		"invalid listen":       {"listen": "0.0.0.0:4750"},
		"no place for a job":   {"medium": l.bmc.CAFile},
		"has no certificate":   {"ca_file": l.settings["medium"]},
		"conflicts":            {"insecure_skip_verify": true},
		"username or password": {"password": ""},
		"no machine":           {"machines": values{"m2": values{}}},
		"than that of m2":      {"machines": values{"m1": same, "m2": same}},
		"invalid url":          machine("url", "https://root:s3cret@bmc.example"),
		"positive numbers":     machine("disks", -1),
		"invalid mac":          machine("mac", "52:54"),
		"invalid disk_serial":  machine("disk_serial", "a b"),
		"invalid address":      machine("address", "192.0.2.1"),
		"invalid gateway":      machine("gateway", "192.0.2.1"),
	} {
		changed := &lab{t: t, settings: maps.Clone(l.settings)}
		maps.Copy(changed.settings, change)
		_, err := parseConfig(changed.json(), "m1")
		require.ErrorIs(t, err, driver.ErrInvalid, why)
		require.ErrorContains(t, err, why)
		require.NotContains(t, err.Error(), "s3cret")
	}
}

func TestOverlayInEveryRange(t *testing.T) {
	t.Parallel()
	const want = "abcXYZghi"
	o := overlay{strings.NewReader("abcdefghi"), 3, []byte("XYZ")}
	for from := range len(want) {
		for to := from; to <= len(want); to++ {
			got, err := io.ReadAll(io.NewSectionReader(o, int64(from), int64(to-from)))
			require.NoError(t, err)
			require.Equal(t, want[from:to], string(got))
		}
	}
}
