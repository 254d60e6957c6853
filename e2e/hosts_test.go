//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// wire is a physical network of simulated hosts. Each host is a network namespace with a network
// card in its bridge br-ex. The test itself has the address outside(), as a machine that belongs to
// no cloud. So does the server of the cluster, which the clients of the API reach without a
// namespace.
type wire struct {
	t    *testing.T
	name string // begins the names of all namespaces
	net  string // first three numbers of the addresses, a /24

	device string // of the test
	ca     string // directory of the CA of the libvirtds
}

// hostBridge is the bridge of a simulated host. providerNetwork is the physical network behind it.
const hostBridge, providerNetwork = "br-ex", "provider"

func newWire(t *testing.T) *wire {
	t.Helper()
	n := int(network.Add(1))
	// 198.18.0.0/15 is for tests of network devices, so no real network has these addresses.
	subnet := claim("subnet", 512)
	w := &wire{t: t, name: fmt.Sprint(spacePrefix, n), net: fmt.Sprintf("198.%d.%d", 18+subnet/256, subnet%256),
		ca: t.TempDir()}
	w.addSpace("wire")
	w.ip("-n", w.space("wire"), "link", "add", "wire", "type", "bridge")
	w.ip("-n", w.space("wire"), "link", "set", "wire", "up")
	w.device = fmt.Sprintf("kne%d-%d", os.Getpid()%100000, n)
	w.ip("link", "add", w.device, "type", "veth", "peer", "name", "test", "netns", w.space("wire"))
	w.ip("-n", w.space("wire"), "link", "set", "test", "master", "wire", "up")
	w.ip("addr", "add", w.outside()+"/24", "dev", w.device)
	w.ip("link", "set", w.device, "up")
	return w
}

func (w *wire) space(name string) string { return w.name + "-" + name }
func (w *wire) outside() string          { return w.net + ".254" }

// ip runs the command of that name.
func (w *wire) ip(args ...string) string {
	w.t.Helper()
	out, err := exec.Command("ip", args...).CombinedOutput()
	require.NoError(w.t, err, "ip %s (needs root and iproute2): %s", strings.Join(args, " "), out)
	return string(out)
}

func (w *wire) addSpace(name string) {
	w.t.Helper()
	w.ip("netns", "add", w.space(name))
	w.t.Cleanup(func() { w.ip("netns", "delete", w.space(name)) })
	w.ip("-n", w.space(name), "link", "set", "lo", "up")
}

// addHost makes a host with the address net.number, and returns its network namespace.
func (w *wire) addHost(number int) string {
	w.t.Helper()
	name := fmt.Sprint("host-", number)
	w.addSpace(name)
	space := w.space(name)
	w.ip("-n", space, "link", "add", hostBridge, "type", "bridge")
	w.ip("-n", space, "link", "add", "eth0", "type", "veth", "peer", "name", name, "netns", w.space("wire"))
	w.ip("-n", w.space("wire"), "link", "set", name, "master", "wire", "up")
	w.ip("-n", space, "link", "set", "eth0", "master", hostBridge, "up")
	w.ip("-n", space, "addr", "add", fmt.Sprintf("%s.%d/24", w.net, number), "dev", hostBridge)
	w.ip("-n", space, "link", "set", hostBridge, "up")
	return space
}

// site is a cluster with real guests on simulated hosts. Its servers run beside the test.
type site struct {
	*fleet
	wire *wire
}

// newSite starts a site. The functions in configure can change its agents before they start.
func newSite(t *testing.T, servers, hosts int, configure ...func(*site)) *site {
	t.Helper()
	w := newWire(t)
	f := &fleet{t: t, net: w.net}
	join := w.join() + "token_ttl = \"12h\"\n" // a test logs in once, and with -long can take hours
	for i := 1; i <= servers; i++ {
		address := w.outside()
		if i > 1 {
			address = fmt.Sprintf("%s.%d", w.net, 255-i)
			w.ip("addr", "add", address+"/24", "dev", w.device)
		}
		f.servers = append(f.servers, f.config(fmt.Sprint("server-", i), address, fmt.Sprintf("server {\n enabled = "+
			"true\n bootstrap_expect = %d\n lease_ttl = \"20s\"\n heartbeat_interval = \"1s\"\n %s}\n", servers, join)))
	}
	for i := 1; i <= hosts; i++ {
		f.clients = append(f.clients, (&site{f, w}).newHost(i))
	}
	for _, change := range configure {
		change(&site{f, w})
	}
	for _, a := range append(f.servers, f.clients...) {
		a.start()
	}
	f.bootstrap()
	f.cloud = login(t, f.servers[0].url(), "admin", f.password, "admin")
	f.waitHosts(len(f.clients))
	return &site{f, w}
}

// join returns the lines with which an agent finds the first server.
func (w *wire) join() string {
	return fmt.Sprintf("encrypt = %q\n retry_join = [%q]\n retry_interval = \"200ms\"\n", gossipKey, w.outside())
}

// newHost makes a host with its libvirtd, and returns its agent, which has not started.
func (f *site) newHost(i int) *agent {
	t, w := f.t, f.wire
	join := w.join()
	space, state := w.addHost(i), shortDir(t)
	t.Cleanup(func() { removeMounts(state) })
	address := fmt.Sprintf("%s.%d", w.net, i)
	virt := w.startLibvirtd(space, address)
	a := f.config(fmt.Sprint("host-", i), address, fmt.Sprintf(`client {
 enabled = true
 drivers = ["libvirt"]
 state_dir = %q
 network {
  bridge_mappings = { %s = %q }
 }
 volumes {
  run_dir = %q
 }
 %s
}
plugin "libvirt" {
 config {
  socket = %q
  instances_dir = %q
  virt_type = "qemu"
 }
}
`, state, providerNetwork, hostBridge, filepath.Join(state, "run"), join, virt.socket, virt.instances))
	a.space, a.state, a.virt = space, state, virt
	return a
}

// removeMounts unmounts the network namespaces that an agent has made. A test that failed leaves
// some.
func removeMounts(state string) {
	paths, _ := filepath.Glob(filepath.Join(state, "network", "netns", "*"))
	for _, path := range paths {
		_ = syscall.Unmount(path, syscall.MNT_DETACH)
	}
}

// emptyTable matches a table without rules in the output of nft.
var emptyTable = regexp.MustCompile(`(?m)^table \S+ \S+ \{\n\}\n?`)

// leftovers returns an error that names what the agent of a host has made and not removed.
func (s *site) leftovers(a *agent) error {
	var left []string
	for line := range strings.Lines(s.wire.ip("-n", a.space, "-o", "link")) {
		name, _, _ := strings.Cut(strings.Fields(line)[1], "@")
		switch strings.TrimSuffix(name, ":") {
		case "lo", "eth0", hostBridge:
		case "knb-agent", "knp-check0", "knp-check1", "knp-check2", "knp-check3": // the agent checks bridges with them
		default:
			left = append(left, strings.TrimSpace(line))
		}
	}
	spaces, _ := filepath.Glob(filepath.Join(a.state, "network", "netns", "*"))
	rules, err := exec.Command("nsenter", "--net=/run/netns/"+a.space, "nft", "list", "ruleset").CombinedOutput()
	if err != nil {
		return fmt.Errorf("nft: %w: %s", err, rules)
	}
	left = append(left, spaces...)
	if text := strings.TrimSpace(emptyTable.ReplaceAllString(string(rules), "")); text != "" {
		left = append(left, text)
	}
	if len(left) > 0 {
		return fmt.Errorf("left on %s:\n%s", a.name, strings.Join(left, "\n"))
	}
	return nil
}

func (s *site) requireClean(limit time.Duration) {
	s.t.Helper()
	for _, a := range s.clients {
		eventually(s.t, limit, "nothing is left on "+a.name, func() error { return s.leftovers(a) })
	}
}
