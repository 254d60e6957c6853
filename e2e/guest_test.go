//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// guestImage returns the test guest with ticks, and builds it if it is outdated.
func guestImage(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../build/ticking-guest")
	require.NoError(t, err)
	path := filepath.Join(dir, "disk.qcow2")
	out, err := exec.Command("env", "KILONOVA_GUEST_TICKS=1", "../scripts/guest-image/build", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return path
}

// newLibvirtDev starts a development agent with real guests on a simulated host.
func newLibvirtDev(t *testing.T) *agent {
	t.Helper()
	w := newWire(t)
	space := w.addHost(1)
	virt := w.startLibvirtd(space, w.net+".1")
	dir, err := os.MkdirTemp("", "kn-")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	require.NoError(t, os.Chmod(dir, 0o711)) // QEMU runs as another user and needs access to the data directory
	conf := filepath.Join(dir, "plugin.hcl")
	require.NoError(t, os.WriteFile(conf, fmt.Appendf(nil, "plugin \"libvirt\" {\n config {\n  socket = %q\n  "+
		"virt_type = \"qemu\"\n spice = true\n }\n}\nserver {\n lease_ttl = \"1m\"\n heartbeat_interval = \"1s\"\n}\n",
		virt.socket), 0o600))
	data := filepath.Join(dir, strings.Repeat("d", 120)) // too long for sockets
	// The driver has its default directory here.
	virt.instances = filepath.Join(data, "drivers", "libvirt", "instances")
	a := &agent{t: t, name: "dev", ip: w.net + ".1", dir: data, virt: virt, space: space,
		state: filepath.Join(data, "client"), env: []string{"KILONOVA_GUEST_IMAGE=" + guestImage(t)}}
	require.NoError(t, os.Mkdir(a.dir, 0o700))
	t.Cleanup(func() { removeMounts(a.state) })
	// The address is not a loopback address, and the tests expect plain HTTP and the usual password.
	require.NoError(t, os.WriteFile(filepath.Join(a.dir, "dev-password"), []byte("kilonova"), 0o600))
	a.args = []string{"-dev", "-driver", "libvirt", "-config", conf, "-data-dir", a.dir, "-bind", a.ip, "-name", "dev",
		"-insecure"}
	a.start()
	t.Cleanup(a.cleanup)
	a.waitReady()
	return a
}

var ticks = regexp.MustCompile(`KILONOVA-GUEST: tick uptime=([0-9.]+)`)

// uptime returns the latest uptime that the guest has printed, or 0.
func uptime(console string) float64 {
	all := ticks.FindAllStringSubmatch(console, -1)
	if len(all) == 0 {
		return 0
	}
	f, _ := strconv.ParseFloat(all[len(all)-1][1], 64)
	return f
}

// waitConsole waits until f accepts the guest's console log, and returns the log.
func waitConsole(s *stock, name string, limit time.Duration, what string, f func(console string) bool) string {
	s.t.Helper()
	var last string
	eventually(s.t, limit, what, func() error {
		out, err := s.try("console", "log", "show", name)
		if err != nil {
			return err
		}
		if last = out; !f(out) {
			return fmt.Errorf("console ends with %q", tail(out, 5))
		}
		return nil
	})
	return last
}

type serverView struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Status string `json:"status"`
	Fault  any    `json:"fault"`
	Host   string `json:"OS-EXT-SRV-ATTR:host"`
	Domain string `json:"OS-EXT-SRV-ATTR:instance_name"`
}

func (s *stock) server(name string) (v serverView) {
	s.t.Helper()
	s.json(&v, "server", "show", name)
	return v
}

func (s *stock) waitStatus(name, status string, limit time.Duration) {
	s.t.Helper()
	eventually(s.t, limit, name+" "+status, func() error {
		var v serverView
		s.json(&v, "server", "show", name)
		if v.Status != status {
			return fmt.Errorf("status %s, fault %v", v.Status, v.Fault)
		}
		return nil
	})
}

// TestStockClientRealGuest manages a real guest with the stock client: lifecycle, snapshots,
// shelving, and crashes of the driver and the agent.
func TestStockClientRealGuest(t *testing.T) {
	t.Parallel()
	a := newLibvirtDev(t)
	s := newStock(t, a, "kilonova-admin")
	var token struct{ ID string }
	s.json(&token, "token", "issue")
	require.NotEmpty(t, token.ID)
	var catalog []struct{ Type string }
	s.json(&catalog, "catalog", "list")
	var types []string
	for _, c := range catalog {
		types = append(types, c.Type)
	}
	require.ElementsMatch(t, []string{"block-storage", "compute", "identity", "image", "load-balancer", "network",
		"placement", "volumev3"}, types)

	var image struct{ ID, Status string }
	s.json(&image, "image", "create", "--disk-format", "qcow2", "--container-format", "bare", "--file", guestImage(t),
		"mine")
	s.json(&image, "image", "show", "mine") // create prints the image as it was before the upload
	require.Equal(t, "active", image.Status)
	s.run("flavor", "create", "--ram", "128", "--disk", "1", "--vcpus", "1", "small")
	key := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(key, []byte(s.run("keypair", "create", "k1")), 0o600))
	require.Contains(t, s.run("keypair", "list"), "k1")

	s.run("server", "create", "--image", "mine", "--flavor", "small", "--key-name", "k1", "guest-one")
	s.waitStatus("guest-one", "ACTIVE", time.Minute)
	require.Contains(t, s.run("server", "list"), "guest-one")
	console := waitConsole(s, "guest-one", 2*time.Minute, "the guest has booted", func(c string) bool {
		return strings.Contains(c, "KILONOVA-GUEST-READY hostname=guest-one")
	})
	require.Contains(t, console, "hostname=guest-one")

	t.Run("stop, start, reboot", func(t *testing.T) {
		s.run("server", "stop", "guest-one")
		s.waitStatus("guest-one", "SHUTOFF", 90*time.Second)
		s.run("server", "start", "guest-one")
		s.waitStatus("guest-one", "ACTIVE", time.Minute)
		waitConsole(s, "guest-one", 2*time.Minute, "second boot", func(c string) bool {
			return strings.Count(c, "KILONOVA-GUEST-READY") == 2
		})
		s.run("server", "reboot", "guest-one")
		s.waitStatus("guest-one", "ACTIVE", 2*time.Minute)
		waitConsole(s, "guest-one", 2*time.Minute, "third boot", func(c string) bool {
			return strings.Count(c, "KILONOVA-GUEST-READY") == 3
		})
	})
	t.Run("pause and suspend keep the guest's memory", func(t *testing.T) {
		survives(t, a, s, func() {
			for _, one := range [][3]string{{"pause", "PAUSED", "unpause"}, {"suspend", "SUSPENDED", "resume"}} {
				s.run("server", one[0], "guest-one")
				s.waitStatus("guest-one", one[1], time.Minute)
				s.run("server", one[2], "guest-one")
				s.waitStatus("guest-one", "ACTIVE", time.Minute)
			}
		})
	})
	t.Run("snapshot of a running guest, shelve, unshelve", func(t *testing.T) {
		survives(t, a, s, func() { s.run("server", "image", "create", "--name", "snap", "--wait", "guest-one") })
		s.run("server", "create", "--image", "snap", "--flavor", "small", "copy")
		s.waitStatus("copy", "ACTIVE", time.Minute)
		waitConsole(s, "copy", 2*time.Minute, "the copy has booted", func(c string) bool {
			return strings.Contains(c, "KILONOVA-GUEST-READY hostname=")
		})
		s.run("server", "shelve", "copy")
		s.waitStatus("copy", "SHELVED_OFFLOADED", 3*time.Minute)
		s.run("server", "unshelve", "copy")
		s.waitStatus("copy", "ACTIVE", 2*time.Minute)
		waitConsole(s, "copy", 2*time.Minute, "the copy has booted from its shelved disk", func(c string) bool {
			return strings.Contains(c, "KILONOVA-GUEST-READY hostname=")
		})
		s.run("server", "delete", "--wait", "copy")
		s.run("image", "delete", "snap")
	})
	t.Run("the driver's process is killed", func(t *testing.T) { survives(t, a, s, func() { killPlugin(t, a) }) })
	t.Run("the agent is killed", func(t *testing.T) {
		survives(t, a, s, func() {
			before := a.pluginPIDs()
			a.kill()
			a.start()
			a.waitReady()
			require.Equal(t, before, a.pluginPIDs(), "the new agent must reattach to the driver process")
		})
	})
	t.Run("stop and start work afterwards", func(t *testing.T) {
		s.run("server", "stop", "guest-one")
		s.waitStatus("guest-one", "SHUTOFF", 90*time.Second)
		s.run("server", "start", "guest-one")
		s.waitStatus("guest-one", "ACTIVE", time.Minute)
		waitConsole(s, "guest-one", 2*time.Minute, "the guest has booted", func(c string) bool {
			return strings.Count(c, "KILONOVA-GUEST-READY") == 4
		})
	})
	t.Run("a guest that powers off becomes SHUTOFF", func(t *testing.T) {
		_, err := a.virt.virsh("destroy", s.server("guest-one").Domain)
		require.NoError(t, err)
		s.waitStatus("guest-one", "SHUTOFF", 20*time.Second)
	})
	s.run("server", "delete", "--wait", "guest-one")
	require.NotContains(t, s.run("server", "list"), "guest-one")
	left, err := exec.Command("pgrep", "-f", "guest=instance-.*"+filepath.Base(filepath.Dir(a.dir))).Output()
	require.Error(t, err, "the guest's process still runs: %s", left)
	s.run("image", "delete", "mine")
	s.run("flavor", "delete", "small")
	s.run("keypair", "delete", "k1")
}

func killPlugin(t *testing.T, a *agent) {
	t.Helper()
	pids := a.pluginPIDs()
	require.Len(t, pids, 1)
	p, err := os.FindProcess(pids[0])
	require.NoError(t, err)
	require.NoError(t, p.Kill())
	eventually(t, 20*time.Second, "new driver process", func() error {
		if now := a.pluginPIDs(); len(now) != 1 || now[0] == pids[0] {
			return fmt.Errorf("driver processes: %v", now)
		}
		return nil
	})
}

// survives checks by the guest's uptime that the guest keeps running while f acts on Kilonova.
func survives(t *testing.T, a *agent, s *stock, f func()) {
	t.Helper()
	before := uptime(waitConsole(s, "guest-one", time.Minute, "uptime on the console", func(c string) bool {
		return uptime(c) > 0
	}))
	boots := strings.Count(s.run("console", "log", "show", "guest-one"), "KILONOVA-GUEST-READY")
	f()
	after := waitConsole(s, "guest-one", time.Minute, "higher uptime on the console", func(c string) bool {
		return uptime(c) > before
	})
	require.Equal(t, boots, strings.Count(after, "KILONOVA-GUEST-READY"), "the guest was restarted")
	s.waitStatus("guest-one", "ACTIVE", 10*time.Second)
}
