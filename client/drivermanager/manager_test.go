//go:build unix

package drivermanager

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// TestDataDirectory: the agent creates a private data directory for the driver.
func TestDataDirectory(t *testing.T) {
	e := newEnv(t)
	delete(e.fake, "state_dir")
	e.config.DataDir = filepath.Join(t.TempDir(), "drivers", "fake")
	p := e.plugin()
	_, err := p.Driver(DriverConfig{DriverConfig: e.json()}).Create(e.ctx(), guestSpec("g"))
	require.NoError(t, err)
	require.NoError(t, p.Shutdown(true))

	info, err := os.Stat(e.config.DataDir)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm())
	files, err := os.ReadDir(e.config.DataDir)
	require.NoError(t, err)
	require.NotEmpty(t, files)
}

func TestCallsReachThePlugin(t *testing.T) {
	e := newEnv(t)
	p := e.plugin()
	var prints collected[*driver.Fingerprint]
	var events collected[*driver.Event]
	control := filepath.Join(e.config.StateDir, "guests", "control")
	e.fake["control_file"] = control
	d := p.Driver(DriverConfig{DriverConfig: e.json(), OnFingerprint: prints.add, OnEvent: events.add})

	st, err := d.Create(e.ctx(), guestSpec("g"))
	require.NoError(t, err)
	require.Equal(t, driver.PowerRunning, st.Power)
	_, err = d.Inspect(e.ctx(), "other")
	require.ErrorIs(t, err, driver.ErrNotFound, "the kind of the driver's error was lost")
	caps, err := d.Capabilities(e.ctx())
	require.NoError(t, err)
	require.Equal(t, "fake", caps.Name)
	require.Contains(t, caps.Traits, "COMPUTE_VOLUME_EXTEND", "a trait derived from the methods is missing")

	e.eventually("a fingerprint", func() bool {
		return prints.any(func(f *driver.Fingerprint) bool { return f.Healthy })
	})
	ch, err := d.Fingerprint(e.ctx())
	require.NoError(t, err)
	require.True(t, (<-ch).Healthy)
	evs, err := d.Events(e.ctx())
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(control, []byte(`{"action":"guest_power_off","instance":"g"}`+"\n"), 0o600))
	require.Equal(t, driver.EventStopped, (<-evs).Type)
	e.eventually("the same event at the agent", func() bool {
		return events.any(func(ev *driver.Event) bool { return ev.InstanceID == "g" })
	})

	s := p.Status()
	require.Equal(t, StateRunning, s.State)
	require.True(t, s.Healthy)
	require.False(t, s.Reattached)
	require.True(t, alive(s.PID))
	require.Equal(t, []HostStatus{{Configured: true, Healthy: true}}, s.Hosts)

	require.NoError(t, p.Shutdown(true))
	e.gone(s.PID)
	require.Empty(t, e.left())
	_, open := <-evs
	require.False(t, open)
	_, err = d.Inspect(e.ctx(), "g")
	require.ErrorIs(t, err, driver.ErrUnavailable)
	require.False(t, driver.Retryable(err), "a call after Shutdown cannot succeed later")
	require.Equal(t, StateStopped, p.Status().State)
	require.ErrorIs(t, p.WaitReady(e.ctx()), driver.ErrUnavailable)
	require.ErrorIs(t, p.Driver(DriverConfig{}).Start(e.ctx(), &driver.InstanceRef{}), driver.ErrUnavailable)
	require.NoError(t, p.Shutdown(false), "a second Shutdown must do nothing")
}

// SetCommand applies to the next process, and the running one continues.
func TestSetCommand(t *testing.T) {
	e := newEnv(t)
	p := e.plugin()
	d := p.Driver(DriverConfig{DriverConfig: e.json()})
	_, err := d.Create(e.ctx(), guestSpec("g"))
	require.NoError(t, err)
	pid := p.Status().PID

	require.ErrorContains(t, p.SetCommand([]string{""}), "the command is empty")
	require.NoError(t, p.SetCommand(append(pluginCommand(), "another")))
	require.Equal(t, pid, p.Status().PID)
	_, err = d.Inspect(e.ctx(), "g")
	require.NoError(t, err)
	require.Equal(t, pid, p.Status().PID)

	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	e.eventually("another process", func() bool { s := p.Status(); return s.State == StateRunning && s.PID != pid })
	argv, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.Status().PID))
	require.NoError(t, err)
	require.Equal(t, append(pluginCommand(), "another"), strings.Split(strings.TrimSuffix(string(argv), "\x00"),
		"\x00"))
	_, err = d.Inspect(e.ctx(), "g")
	require.NoError(t, err)
}

func TestCrashedPluginIsRestarted(t *testing.T) {
	e := newEnv(t)
	p := e.plugin()
	restarts := make(chan []*driver.InstanceStatus, 10)
	var prints, events atomic.Int64
	var d *Driver
	made := make(chan struct{})
	d = p.Driver(DriverConfig{
		DriverConfig:  e.json(),
		OnFingerprint: func(*driver.Fingerprint) { prints.Add(1) },
		OnEvent:       func(*driver.Event) { events.Add(1) },
		OnRestart: func() {
			<-made
			list, err := d.List(context.Background())
			if err != nil {
				t.Error(err)
			}
			restarts <- list
		},
	})
	close(made)
	_, err := d.Create(e.ctx(), guestSpec("g"))
	require.NoError(t, err)
	e.eventually("a fingerprint", func() bool { return prints.Load() > 0 })

	for n := 1; n <= 3; n++ {
		before, pid := prints.Load(), p.Status().PID
		require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		require.Len(t, <-restarts, 1, "OnRestart must be called when the driver is configured, and the guest must "+
			"still exist")
		st, err := d.Inspect(e.ctx(), "g")
		require.NoError(t, err)
		require.Equal(t, driver.PowerRunning, st.Power)
		s := p.Status()
		require.NotEqual(t, pid, s.PID)
		require.Equal(t, n, s.Restarts)
		require.Contains(t, s.LastError, "killed")
		require.True(t, s.Healthy)
		e.eventually("the fingerprint stream is open again", func() bool { return prints.Load() > before })
	}
}

// watchedContext reports when a call begins to wait with it.
type watchedContext struct {
	context.Context
	watched *atomic.Bool
}

func (c watchedContext) Done() <-chan struct{} {
	c.watched.Store(true)
	return c.Context.Done()
}

func TestCallsWhileThePluginIsDown(t *testing.T) {
	e := newEnv(t)
	e.config.MinBackoff, e.config.MaxBackoff = time.Hour, time.Hour
	p := e.plugin()
	e.fake["latency"] = map[string]string{"create": "1h"}
	d := p.Driver(DriverConfig{DriverConfig: e.json()})
	require.NoError(t, d.Configure(e.ctx(), &driver.Configuration{Settings: e.json()}))

	broken, call := make(chan error, 1), watchedContext{context.Background(), new(atomic.Bool)}
	go func() {
		_, err := d.Create(call, guestSpec("g"))
		broken <- err
	}()
	e.eventually("the call has begun", call.watched.Load) // a later one would wait for the next process
	require.NoError(t, syscall.Kill(p.Status().PID, syscall.SIGKILL))
	err := <-broken
	require.ErrorIs(t, err, driver.ErrUnavailable)
	require.True(t, driver.Retryable(err))

	e.eventually("restarting", func() bool { return p.Status().State == StateRestarting })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err = d.List(ctx)
	require.ErrorIs(t, err, driver.ErrUnavailable)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.True(t, driver.Retryable(err))
	require.ErrorContains(t, err, "killed", "the cause is missing")
	require.ErrorIs(t, d.Configure(ctx, nil), driver.ErrUnavailable)
	require.False(t, p.Status().Healthy)

	waiting := make(chan error, 1)
	go func() { waiting <- d.Start(context.Background(), &driver.InstanceRef{InstanceID: "g"}) }()
	require.NoError(t, p.Shutdown(true), "while it waits to start the plugin again")
	require.ErrorIs(t, <-waiting, driver.ErrUnavailable)
	require.Empty(t, e.left())
}

func TestPluginThatCannotStart(t *testing.T) {
	for name, command := range map[string][]string{
		"missing": {"/no/such/program"}, "broken": {os.Args[0], roleBroken}, "hangs": {os.Args[0], roleHang},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t)
			e.config.Command, e.config.StartTimeout = command, 200*time.Millisecond
			p := e.plugin()
			d := p.Driver(DriverConfig{DriverConfig: e.json()})
			e.eventually("an error", func() bool { return p.Status().LastError != "" })
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			err := p.WaitReady(ctx)
			require.ErrorIs(t, err, driver.ErrUnavailable)
			require.ErrorContains(t, err, "start driver plugin")
			_, err = d.List(ctx)
			require.ErrorIs(t, err, driver.ErrUnavailable)
			require.False(t, p.Status().Healthy)
			require.NoError(t, p.Shutdown(true))
			require.Empty(t, e.left())
		})
	}
}

// A driver behind a shell script that does not replace itself is refused, and does not stay.
func TestWrappedDriverIsEnded(t *testing.T) {
	e := newEnv(t)
	command, ended := wrapper(t, `"$0" "$1"`, "wait")
	e.config.Command, e.config.MinBackoff = command, time.Hour
	e.config.MaxBackoff = time.Hour
	p := e.plugin()
	e.eventually("an error", func() bool {
		return strings.Contains(p.Status().LastError, "answers at the plugin's address")
	})
	e.eventually("the end of the driver", ended)
	require.NoError(t, p.Shutdown(true))
}

// TestDefectiveDriverIsUnhealthy: for each defect of a driver, its host is unhealthy with the
// reason.
func TestDefectiveDriverIsUnhealthy(t *testing.T) {
	for defect, want := range map[string]string{
		"silent":             "has sent no fingerprint for 100ms",
		"closes":             "the driver closed its stream of fingerprints",
		"refuses":            "no hypervisor here",
		"negative":           `invalid Inventory.VCPUs "-8"`,
		"no capabilities":    "returned no capabilities",
		"other capabilities": `invalid Name "good" (want "fake"`,
		"another name":       `the program is the driver "good" (want "fake"`,
	} {
		t.Run(defect, func(t *testing.T) {
			e := newEnv(t)
			e.config.Command, e.config.FingerprintTimeout = []string{os.Args[0], roleOdd, defect}, 100*time.Millisecond
			var prints collected[*driver.Fingerprint]
			e.plugin().Driver(DriverConfig{DriverConfig: e.json(), OnFingerprint: prints.add})
			e.eventually("the host is unhealthy with the reason", func() bool {
				return prints.any(func(f *driver.Fingerprint) bool {
					return !f.Healthy && strings.Contains(f.HealthDescription, want)
				})
			})
			require.False(t, prints.any(func(f *driver.Fingerprint) bool { return f.Healthy }))
		})
	}
}

// TestCrashDuringCall: if the plugin dies during a call, the error names the driver.
func TestCrashDuringCall(t *testing.T) {
	e := newEnv(t)
	e.fake["crashes"] = []map[string]any{{"method": "start", "nth": 1}}
	d := e.plugin().Driver(DriverConfig{DriverConfig: e.json()})
	_, err := d.Create(e.ctx(), guestSpec("g"))
	require.NoError(t, err)
	err = d.Start(e.ctx(), &driver.InstanceRef{InstanceID: "g", OperationID: "o", Generation: 1})
	require.ErrorIs(t, err, driver.ErrUnavailable)
	require.True(t, driver.Retryable(err))
	require.Regexp(t, `^driver fake: the connection .* during the call`, err.Error())
}

func TestShutdownWhileStarting(t *testing.T) {
	e := newEnv(t)
	e.config.Command = []string{os.Args[0], roleHang}
	p := e.plugin()
	e.eventually("the process is forked", func() bool { r, _ := loadRecord(&e.config); return r != nil })
	r, err := loadRecord(&e.config)
	require.NoError(t, err)
	begin := time.Now()
	require.NoError(t, p.Shutdown(false))
	require.Less(t, time.Since(begin), 10*time.Second, "Shutdown waited for the start timeout")
	e.gone(r.PID)
	require.Empty(t, e.left())
}

func TestConfiguration(t *testing.T) {
	e := newEnv(t)
	p := e.plugin()
	var prints collected[*driver.Fingerprint]
	d := p.Driver(DriverConfig{DriverConfig: json.RawMessage(`{"vcpu": 4}`), OnFingerprint: prints.add})
	_, err := d.List(e.ctx())
	require.ErrorIs(t, err, driver.ErrInvalid, "a permanent refusal must be returned at once")
	require.ErrorContains(t, err, "vcpu")
	e.eventually("the host is unhealthy and says why", func() bool {
		return prints.any(func(f *driver.Fingerprint) bool {
			return !f.Healthy && strings.Contains(f.HealthDescription, "vcpu")
		})
	})
	require.False(t, p.Status().Healthy)

	require.ErrorIs(t, d.Configure(e.ctx(), &driver.Configuration{Settings: []byte(`{"second": 4}`)}),
		driver.ErrInvalid)
	e.eventually("the host names the fault of the newest settings", func() bool {
		return prints.any(func(f *driver.Fingerprint) bool { return strings.Contains(f.HealthDescription, "second") })
	})

	e.fake["vcpus"] = 4
	require.NoError(t, d.Configure(e.ctx(), &driver.Configuration{Settings: e.json()}))
	_, err = d.List(e.ctx())
	require.NoError(t, err)
	e.eventually("the new inventory", func() bool {
		return prints.any(func(f *driver.Fingerprint) bool { return f.Healthy && f.Inventory.VCPUs == 4 })
	})

	e.fake["vcpus"] = 5
	require.NoError(t, d.Configure(e.ctx(), &driver.Configuration{Settings: e.json()}))
	require.ErrorIs(t, d.Configure(e.ctx(), &driver.Configuration{Settings: []byte(`{"vcpus": -1}`)}),
		driver.ErrInvalid)
	_, err = d.List(e.ctx())
	require.NoError(t, err, "the driver must keep its configuration after it refused a new one")

	require.NoError(t, syscall.Kill(p.Status().PID, syscall.SIGKILL))
	e.eventually("the next process has the newest configuration that was taken", func() bool {
		ch, err := d.Fingerprint(e.ctx())
		require.NoError(t, err)
		return p.Status().Restarts == 1 && p.Status().Healthy && (<-ch).Inventory.VCPUs == 5
	})
}

func TestHostsOfOnePlugin(t *testing.T) {
	e := newEnv(t)
	p := e.plugin()
	const hosts = 20
	restarted := make(chan string, hosts)
	var ds []*Driver
	for i := range hosts {
		host := fmt.Sprintf("h%02d", i)
		e.fake["host"] = host
		d := p.Driver(DriverConfig{Host: host, DriverConfig: e.json(), OnRestart: func() { restarted <- host }})
		_, err := d.Create(e.ctx(), guestSpec("on-"+host))
		require.NoError(t, err)
		ds = append(ds, d)
	}
	require.NoError(t, syscall.Kill(p.Status().PID, syscall.SIGKILL))
	for range hosts {
		<-restarted
	}
	for i, d := range ds {
		list, err := d.List(e.ctx())
		require.NoError(t, err)
		require.Len(t, list, 1)
		require.Equal(t, fmt.Sprintf("on-h%02d", i), list[0].InstanceID)
	}
	require.Len(t, p.Status().Hosts, hosts)
	ds[0].Close()
	require.Len(t, p.Status().Hosts, hosts-1)
	require.ErrorIs(t, ds[0].Configure(e.ctx(), nil), driver.ErrUnavailable)
	_, err := ds[1].List(e.ctx())
	require.NoError(t, err)
}

// TestAgentKilled: after SIGKILL of the agent, its plugin and guests continue to run, and the next
// agent re-attaches to them. The plugin then writes more output than fits into a pipe: with a pipe
// to the dead agent, it would block or be killed.
func TestAgentKilled(t *testing.T) {
	e := newEnv(t)
	agent := exec.Command(os.Args[0], roleAgent, e.config.StateDir, string(e.json()))
	agent.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := agent.StdoutPipe()
	require.NoError(t, err)
	agent.Stderr = os.Stderr
	require.NoError(t, agent.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	var pid int
	_, err = fmt.Sscanf(line, "ready %d", &pid)
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(-agent.Process.Pid, syscall.SIGKILL), "the whole process group, as a shell would")
	require.Error(t, agent.Wait())
	require.True(t, alive(pid), "the plugin must survive its agent")

	p := e.plugin()
	d := p.Driver(DriverConfig{DriverConfig: e.json()})
	list, err := d.List(e.ctx())
	require.NoError(t, err)
	require.Len(t, list, 2)
	e.eventually("the host's lease ends without an agent that renews it", func() bool {
		stopped, err := d.Inspect(e.ctx(), "to-be-stopped")
		require.NoError(t, err)
		return stopped.Power == driver.PowerShutdown
	})
	other, err := d.Inspect(e.ctx(), "from-the-first-agent")
	require.NoError(t, err)
	require.Equal(t, driver.PowerRunning, other.Power, "the policy of this guest is to run after the end of the lease")
	s := p.Status()
	require.Equal(t, pid, s.PID)
	require.True(t, s.Reattached)
	require.Zero(t, s.Restarts)

	for range 2 {
		_, err = d.HostStats(e.ctx())
		require.NoError(t, err)
	}
	require.Equal(t, pid, p.Status().PID)
	log := e.log()
	for _, channel := range []string{"by logger", "by stdout", "by stderr", "by descriptor"} {
		require.GreaterOrEqual(t, strings.Count(log, channel), 2*chatLines, channel)
	}
	require.NoError(t, p.Shutdown(true))
	e.gone(pid)
	require.Empty(t, e.left())
}

func TestDetachAndReattach(t *testing.T) {
	e := newEnv(t)
	p := e.plugin()
	d := p.Driver(DriverConfig{DriverConfig: e.json()})
	_, err := d.Create(e.ctx(), guestSpec("g"))
	require.NoError(t, err)
	pid := p.Status().PID
	require.NoError(t, p.Shutdown(false))
	require.True(t, alive(pid))

	var restarts atomic.Int64
	p = e.plugin()
	d = p.Driver(DriverConfig{DriverConfig: e.json(), OnRestart: func() { restarts.Add(1) }})
	_, err = d.Inspect(e.ctx(), "g")
	require.NoError(t, err)
	require.Equal(t, pid, p.Status().PID)
	require.True(t, p.Status().Reattached)
	require.Zero(t, restarts.Load(), "OnRestart must not be called for a re-attached plugin")

	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	e.eventually("a crash is seen in a re-attached plugin too", func() bool { return restarts.Load() == 1 })
	_, err = d.Inspect(e.ctx(), "g")
	require.NoError(t, err)
	require.False(t, p.Status().Reattached)
}

func TestReattachRefused(t *testing.T) {
	// Each case changes the record of the first agent before the second one starts. killed tells
	// whether the second agent must kill the process.
	for name, c := range map[string]struct {
		change func(*env, *record)
		killed bool
	}{
		"pid reused":      {func(e *env, r *record) { r.StartTime += "1" }, false},
		"another boot":    {func(e *env, r *record) { r.BootID = "before" }, false},
		"a stranger":      {func(e *env, r *record) { r.PID = os.Getpid() }, false},
		"process is gone": {func(e *env, r *record) { r.PID = 1 << 22 }, false},
		"wrong token":     {func(e *env, r *record) { r.Token = "x" }, true},
		"no address":      {func(e *env, r *record) { r.Address = "" }, true},
		"old program":     {func(e *env, r *record) { r.Program = "1@2" }, true},
		"old protocol":    {func(e *env, r *record) { r.ProtocolVersion = 99 }, true},
		"other command":   {func(e *env, r *record) { r.Command = []string{"x"} }, true},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t)
			delete(e.fake, "state_dir") // the first plugin may go on and hold it
			p := e.plugin()
			require.NoError(t, p.WaitReady(e.ctx()))
			pid := p.Status().PID
			require.NoError(t, p.Shutdown(false))
			r, err := loadRecord(&e.config)
			require.NoError(t, err)
			c.change(e, r)
			require.NoError(t, r.save(&e.config))

			p = e.plugin()
			d := p.Driver(DriverConfig{DriverConfig: e.json()})
			_, err = d.Create(e.ctx(), guestSpec("g"))
			require.NoError(t, err)
			require.NotEqual(t, pid, p.Status().PID)
			require.False(t, p.Status().Reattached)
			if c.killed {
				e.gone(pid)
				return
			}
			require.True(t, alive(pid), "a process that may not be the plugin must not be killed")
			require.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
			e.eventually("the first plugin ends", func() bool { reap(pid); return !alive(pid) })
		})
	}
}

func TestDamagedRecord(t *testing.T) {
	e := newEnv(t)
	require.NoError(t, os.WriteFile(recordPath(&e.config), []byte("{"), 0o600))
	p := e.plugin()
	require.NoError(t, p.WaitReady(e.ctx()))
}

func TestHungPluginIsReplaced(t *testing.T) {
	testtool.Slow(t)
	e := newEnv(t)
	e.config.PingInterval = 100 * time.Millisecond
	p := e.plugin()
	d := p.Driver(DriverConfig{DriverConfig: e.json()})
	_, err := d.Create(e.ctx(), guestSpec("g"))
	require.NoError(t, err)
	pid := p.Status().PID
	err = d.HostPower(e.ctx(), driver.HostPowerReboot) // it stops itself
	require.ErrorIs(t, err, driver.ErrUnavailable, "the call must return when the process is killed")
	e.eventually("another process", func() bool { s := p.Status(); return s.PID != pid && s.Healthy })
	_, err = d.Inspect(e.ctx(), "g")
	require.NoError(t, err)
	require.Contains(t, p.Status().LastError, "hangs")
	e.gone(pid)
}

func TestShutdownOfHungPlugin(t *testing.T) {
	testtool.Slow(t)
	e := newEnv(t)
	p := e.plugin()
	require.NoError(t, p.WaitReady(e.ctx()))
	pid := p.Status().PID
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	begin := time.Now()
	require.NoError(t, p.Shutdown(true))
	require.Less(t, time.Since(begin), 4*killGrace)
	e.gone(pid)
	require.Empty(t, e.left())
}

func TestOrphanedPluginExits(t *testing.T) {
	e := newEnv(t)
	e.config.OrphanTimeout = 2 * time.Second // also limits the wait for the first connection
	p := e.plugin()
	require.NoError(t, p.WaitReady(e.ctx()))
	pid := p.Status().PID
	require.NoError(t, p.Shutdown(false))
	e.eventually("the plugin ends by itself", func() bool { reap(pid); return !alive(pid) })
	require.Contains(t, e.log(), "no agent is connected")
}

// TestCallsDuringCrashes makes many concurrent calls while the plugin is killed repeatedly. Like
// the agent, it repeats each call until it succeeds. In the end, every guest must exist exactly
// once.
func TestCallsDuringCrashes(t *testing.T) {
	e := newEnv(t)
	p := e.plugin()
	d := p.Driver(DriverConfig{DriverConfig: e.json()})
	const workers, each = 16, 60
	var done, repeated atomic.Int64
	var wg sync.WaitGroup
	ctx := e.ctx()
	for w := range workers {
		wg.Go(func() {
			for i := range each {
				spec := guestSpec(fmt.Sprintf("g-%d-%d", w, i))
				for {
					_, err := d.Create(ctx, spec)
					if err == nil {
						break
					}
					if !errors.Is(err, driver.ErrUnavailable) || !driver.Retryable(err) || ctx.Err() != nil {
						t.Errorf("create: %v", err)
						return
					}
					repeated.Add(1)
				}
				done.Add(1)
			}
		})
	}
	for kills := int64(1); kills <= 3; kills++ {
		e.eventually("progress", func() bool { return done.Load() > kills*workers*each/5 })
		if s := p.Status(); s.PID != 0 {
			require.NoError(t, syscall.Kill(s.PID, syscall.SIGKILL))
		}
	}
	wg.Wait()
	list, err := d.List(ctx)
	require.NoError(t, err)
	require.Len(t, list, workers*each)
	require.NotZero(t, p.Status().Restarts)
	t.Logf("%d calls repeated, %d restarts", repeated.Load(), p.Status().Restarts)
}

// TestScriptedCrash: the driver crashes after it has created a guest, but before it returns. The
// repeated Create must return the existing guest.
func TestScriptedCrash(t *testing.T) {
	e := newEnv(t)
	p := e.plugin()
	e.fake["crashes"] = []map[string]any{{"method": "create", "nth": 1, "point": "after"}}
	d := p.Driver(DriverConfig{DriverConfig: e.json()})
	_, err := d.Create(e.ctx(), guestSpec("g"))
	require.ErrorIs(t, err, driver.ErrUnavailable)
	require.True(t, driver.Retryable(err))
	e.eventually("the repetition succeeds", func() bool {
		_, err := d.Create(e.ctx(), guestSpec("g"))
		return err == nil
	})
	list, err := d.List(e.ctx())
	require.NoError(t, err)
	require.Len(t, list, 1)
	require.Equal(t, 1, p.Status().Restarts)
	require.Contains(t, e.log(), "crashing as scripted")
}

func TestConfigIsChecked(t *testing.T) {
	t.Parallel()
	for _, c := range []Config{
		{StateDir: t.TempDir()}, {Name: "fake"}, {Name: "../x", StateDir: t.TempDir()},
		{Name: ".x", StateDir: t.TempDir()},
		{Name: "x", StateDir: t.TempDir(), Command: []string{""}}, {Name: "x", StateDir: "/dev/null/x"},
	} {
		_, err := New(c)
		require.Error(t, err, "%+v", c)
	}
}
