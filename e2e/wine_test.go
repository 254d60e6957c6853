//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

const mingw = "x86_64-w64-mingw32-gcc-win32"

// goForWindows runs the go command for Windows.
func goForWindows(args ...string) error {
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", args[0], err, out)
	}
	return nil
}

// windowsBinary returns the path of kilonova.exe, which it builds beside binary().
var windowsBinary = sync.OnceValues(func() (string, error) {
	bin, err := binary()
	if err != nil {
		return "", err
	}
	return bin + ".exe", goForWindows("build", "-ldflags", "-s -w", "-o", bin+".exe", "..")
})

// wine is a Windows machine: a prefix of Wine with its own server.
type wine struct {
	t   *testing.T
	dir string
	env []string
}

func newWine(t *testing.T) *wine {
	testtool.Need(t, "wine", "wineserver", mingw)
	w := &wine{t: t, dir: t.TempDir()}
	// Without the overrides, Wine would offer to download Mono and Gecko.
	w.env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + w.dir, "WINEPREFIX=" + w.dir, "WINEDEBUG=-all",
		"WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe=", "LC_ALL=C.UTF-8"}
	t.Cleanup(func() {
		if w.powerOff(); t.Failed() {
			t.Logf("---- log of the service\n%s", tail(w.log(), 60))
		}
	})
	w.boot()
	cc := exec.Command(mingw, "-shared", "-o", w.path("windows/system32/bcryptprimitives.dll"),
		"testdata/bcryptprimitives.c", "-ladvapi32", "-lws2_32", "-lntdll")
	out, err := cc.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return w
}

func (w *wine) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Dir, cmd.WaitDelay = w.env, w.dir, time.Second
	return cmd
}

// boot starts the server, which stays until powerOff, and the services.
func (w *wine) boot() {
	require.NoError(w.t, w.command(w.t.Context(), "wineserver", "-p").Run())
	require.NoError(w.t, w.command(w.t.Context(), "wine", "wineboot").Run())
}

// powerOff ends all processes of this prefix.
func (w *wine) powerOff() {
	_ = w.command(context.Background(), "wineserver", "-k").Run()
	_ = w.command(context.Background(), "wineserver", "-w").Run()
}

// path returns where a file of the drive C: is.
func (w *wine) path(name string) string { return filepath.Join(w.dir, "drive_c", name) }

// onDriveZ returns the path under which Wine sees a file of this machine.
func onDriveZ(path string) string { return "Z:" + strings.ReplaceAll(path, "/", `\`) }

// try runs a Windows program and returns all its output. The program "kilonova" is windowsBinary.
func (w *wine) try(program string, args ...string) (string, error) {
	if program == "kilonova" {
		var err error
		program, err = windowsBinary()
		require.NoError(w.t, err)
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Minute)
	defer cancel()
	out, err := w.command(ctx, "wine", append([]string{program}, args...)...).CombinedOutput()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	return string(out), err
}

func (w *wine) run(program string, args ...string) string {
	w.t.Helper()
	out, err := w.try(program, args...)
	require.NoError(w.t, err, "%s %q:\n%s", program, args, out)
	return out
}

// refuses runs kilonova.exe, which must fail with the text.
func (w *wine) refuses(text string, args ...string) {
	w.t.Helper()
	out, err := w.try("kilonova", args...)
	require.Error(w.t, err, out)
	require.Contains(w.t, out, text)
}

const (
	serviceRoot = "ProgramData/Kilonova"
	serviceLog  = serviceRoot + "/logs/agent.log"
)

func (w *wine) log() string {
	text, _ := os.ReadFile(w.path(serviceLog))
	return string(text)
}

// awaitLog waits until the service has logged a text n times.
func (w *wine) awaitLog(text string, n int) {
	w.t.Helper()
	require.Eventually(w.t, func() bool { return strings.Count(w.log(), text) >= n }, 2*time.Minute,
		30*time.Millisecond, "the service does not log %q %d times", text, n)
}

// pids returns the processes of this prefix that run kilonova.exe with these arguments.
func (w *wine) pids(args string) []int {
	return (&agent{dir: "WINEPREFIX=" + w.dir}).childPIDs(`kilonova\.exe ` + args)
}

// configure writes a file into the service's configuration, with free ports on 127.0.0.1. For another
// loopback address Wine opens the UDP port on all addresses.
func (w *wine) configure() {
	port := func() string { return strings.TrimPrefix(testport.Reserve(w.t), "127.0.0.1:") }
	dir := w.path(serviceRoot + "/config")
	require.NoError(w.t, os.MkdirAll(dir, 0o755))
	require.NoError(w.t, os.Chmod(w.path("ProgramData"), 0o700)) // Wine cannot switch inheritance off
	require.NoError(w.t, os.WriteFile(dir+"/ports.hcl", fmt.Appendf(nil, "bind_addr = \"127.0.0.1\"\n"+
		"ports {\n rpc = %s\n serf = %s\n}\n", port(), port()), 0o600))
}

// newCloudForWine starts a server on Linux, and logs the prefix's command line in.
func newCloudForWine(w *wine) *installer {
	w.configure()
	in := newInstaller(w.t)
	in.followGuide(1, 0)
	for line := range strings.Lines(in.run("env | grep ^OS_")) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		if name == "OS_CACERT" {
			value = onDriveZ(value)
		}
		w.env = append(w.env, name+"="+value)
	}
	require.NoError(w.t, os.WriteFile(filepath.Join(w.dir, "disk.raw"), make([]byte, 1<<20), 0o600))
	w.run("kilonova", "image", "create", "guest", "disk.raw")
	in.run("openstack flavor create --vcpus 1 --ram 128 --disk 1 tiny")
	return in
}

// TestWinePackages runs the tests that exist only on Windows: the binding of WMI, and secret files.
func TestWinePackages(t *testing.T) {
	t.Parallel()
	w := newWine(t)
	for _, pkg := range []string{"drivers/hyperv/local", "internal/secretfile"} {
		program := w.path(filepath.Base(pkg) + ".exe")
		require.NoError(t, goForWindows("test", "-c", "-vet=off", "-o", program, "../"+pkg))
		// Wine's WMI does not bear concurrent queries.
		require.Contains(t, w.run(program, "-test.v", "-test.parallel=1"), "--- PASS")
	}
}

func TestWineRefusals(t *testing.T) {
	t.Parallel()
	w := newWine(t)
	const noServer = "a server cannot run on Windows"
	require.NoError(t, os.WriteFile(w.path("server.hcl"), []byte("server { enabled = true }\n"), 0o600))
	w.refuses(noServer, "agent", "-dev")
	w.refuses(noServer, "agent", "-server", "-data-dir", `C:\data`)
	w.refuses(noServer, "agent", "-config", `C:\server.hcl`, "-data-dir", `C:\data`)
	w.refuses(noServer, "init", "-yes")
	w.refuses("want `kilonova join` first", "service", "install", "-yes")
	w.refuses("want `kilonova join` first", "host", "check")
	w.refuses("Hyper-V role", "driver", "check", "hyperv")

	in := newCloudForWine(w)
	w.refuses(noServer, "join", "-yes", in.run("kilonova join-token create -server"))

	// Another user has made the directory, or has put a configuration into an open one.
	join := []string{"join", "-yes", "-name", "win", "-bridge", "External Switch",
		"-bridge-mapping", "storage=Second", in.run("kilonova join-token create")}
	root := w.path(serviceRoot)
	require.NoError(t, os.Chmod(root, 0o777))
	for _, planted := range []string{root, root + "/config"} {
		require.NoError(t, os.Chown(planted, 4711, 4711))
		w.refuses(filepath.Base(planted)+" belongs to another user", join...)
		require.NoError(t, os.Chown(planted, os.Getuid(), os.Getgid()))
	}

	// With the default driver, the machine joins and learns what it lacks.
	w.refuses("Hyper-V role", join...)
	text, err := os.ReadFile(root + "/config/agent.hcl")
	require.NoError(t, err)
	require.Regexp(t, `public += "External Switch"\s+storage = "Second"`, string(text))
	requireClosed(t, root)
	eventually(t, time.Minute, "the host's health", func() error {
		_, err := in.try("kilonova host status win | grep 'Hyper-V role'")
		return err
	})
}

// requireClosed checks the mode to which Wine reduces an access list.
func requireClosed(t *testing.T, paths ...string) {
	t.Helper()
	for _, path := range paths {
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Zero(t, info.Mode().Perm()&0o007, path)
	}
}

// start runs an agent in a terminal, and waits until it runs.
func (w *wine) start(a *agent, program string, args ...string) {
	w.t.Helper()
	cmd, done := w.command(context.Background(), "wine", append([]string{program}, args...)...), make(chan struct{})
	a.cmd, a.out, a.done = cmd, &output{}, done
	cmd.Stdout, cmd.Stderr = a.out, a.out
	require.NoError(w.t, cmd.Start())
	go func() { _ = cmd.Wait(); close(done) }()
	awaitOutput(a, "is running")
}

// TestWineClient runs the agent in a terminal.
func TestWineClient(t *testing.T) {
	t.Parallel()
	w := newWine(t)
	in := newCloudForWine(w)
	a := in.machine("win", 0, "")
	program, err := windowsBinary()
	require.NoError(t, err)
	args := []string{"agent", "-config", onDriveZ(a.dir + "/machine.hcl"), "-data-dir", `C:\data`,
		"-config", `C:\ProgramData\Kilonova\config`}
	w.start(a, program, append(args, "-join", in.run("kilonova join-token create"))...)
	in.await("host status", "up", 1)
	w.refuses("in use by another agent", append(args, "-client")...)
	w.run("kilonova", "instance", "run", "-flavor", "tiny", "-image", "guest", "first")
	require.Regexp(t, `\sup\s+.+,\s+\d+ users?,\s+load average: `,
		in.run("openstack hypervisor show --debug $(openstack hypervisor list -f value -c ID) 2>&1"))

	driver := w.pids("driver fake")
	require.Len(t, driver, 1)
	a.kill()
	w.start(a, program, append(args, "-client")...)
	awaitOutput(a, "re-attached to the driver plugin")
	require.Equal(t, driver, w.pids("driver fake"))
	w.run("kilonova", "instance", "reboot", "first")
	w.run("kilonova", "instance", "console", "first")
	w.run("kilonova", "instance", "delete", "first")
	in.await("instance list", "first", 0)

	require.NoError(t, a.cmd.Process.Signal(os.Interrupt)) // Ctrl-C
	awaitOutput(a, "leaving")
	<-a.done
}

func TestWineService(t *testing.T) {
	t.Parallel()
	w := newWine(t)
	in := newCloudForWine(w)
	join := []string{"join", "-yes", "-name", "win", "-driver", "fake",
		in.run("kilonova join-token create")}
	require.Contains(t, w.run("kilonova", join...), "win has joined")
	require.Contains(t, w.run("kilonova", join...), "Nothing needs to change")
	root, installed := w.path(serviceRoot), w.path("Program Files/Kilonova/kilonova.exe")
	requireClosed(t, root, root+"/data", root+"/config/agent.hcl", root+"/logs")
	in.await("host status", "up", 1)
	w.run("kilonova", "instance", "run", "-flavor", "tiny", "-image", "guest", "first")

	require.NoError(t, os.WriteFile(root+"/config/kilonova.hcl", []byte(`log_level = "debug"`), 0o600))
	w.run("kilonova", "service", "reload")
	w.awaitLog("applied=log_level", 1)

	// The driver of a killed agent keeps the old program open during an upgrade. That agent is not the
	// service, because Wine does not notice when one dies.
	w.run("net", "stop", "kilonova")
	w.awaitLog("kilonova: leaving", 1)
	require.Eventually(t, func() bool { return len(w.pids("")) == 0 }, time.Minute, 100*time.Millisecond)
	killed := &agent{t: t, name: "killed"}
	w.start(killed, `C:\Program Files\Kilonova\kilonova.exe`, "agent", "-config", `C:\ProgramData\Kilonova\config`)
	awaitOutput(killed, "host registered")
	killed.kill()
	old, err := os.ReadFile(installed)
	require.NoError(t, err)
	upgrade := w.path("new/kilonova.exe")
	require.NoError(t, os.Mkdir(filepath.Dir(upgrade), 0o700))
	install := func(version string) {
		require.NoError(t, os.WriteFile(upgrade, append(old, version...), 0o700))
		w.run(upgrade, "service", "install", "-yes")
		info, err := os.Stat(installed)
		require.NoError(t, err)
		require.EqualValues(t, len(old)+len(version), info.Size())
	}
	install("2")
	w.awaitLog("its program has changed", 1)
	install("2.1") // of a running agent
	w.awaitLog("kilonova: leaving", 2)
	left, _ := filepath.Glob(installed + "*")
	require.Equal(t, []string{installed}, left)
	w.run("kilonova", "instance", "reboot", "first")

	w.run("net", "stop", "kilonova")
	w.awaitLog("kilonova: leaving", 3)
	w.powerOff()
	w.boot()
	w.awaitLog("the machine has rebooted", 1)
	require.Equal(t, 1, strings.Count(w.log(), "the machine has rebooted"))
	in.await("host status", "up", 1)

	require.NoError(t, os.Truncate(w.path(serviceLog), 11<<20))
	require.Eventually(t, func() bool { return len(w.log()) < 1<<20 }, time.Minute, 100*time.Millisecond)
	require.FileExists(t, w.path(serviceLog+".1"))

	w.run("kilonova", "instance", "delete", "first")
	w.run(installed, "service", "remove", "-yes")
	require.NoFileExists(t, installed)
	require.Eventually(t, func() bool { return len(w.pids("")) == 0 }, time.Minute, 100*time.Millisecond)
	require.Contains(t, w.run("kilonova", "service", "remove", "-yes"), "Nothing needs to change")
	w.run("kilonova", "service", "install", "-yes")
	w.run("kilonova", "host", "check")
}
