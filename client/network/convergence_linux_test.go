package network

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/nftables"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks/networkstest"
)

var convergenceSeeds = flag.Int("seeds", 2, "number of seeds for TestChangesConverge")

// TestChangesConverge does random changes to a cloud, and compares each host with a new one that
// builds the same view at once. It also simulates a reboot.
func TestChangesConverge(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for seed := range uint64(*convergenceSeeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			l := newLab(t, 3)
			spare := l.hosts[2]
			l.hosts = l.hosts[:2]
			cloud, err := networkstest.New(l.m, seed, physical, l.hosts[0].id, l.hosts[1].id)
			require.NoError(t, err)
			for round := range 8 {
				for i := range 8 {
					for range 1 + i%3 {
						cloud.Change()
					}
					l.apply()
				}
				h := l.hosts[round%2]
				want := spare.stateAs(h)
				require.Equal(t, want, h.state(), "after incremental changes")
				tables := h.tableHandles()
				if round%3 == 2 {
					h.restart(func(*Config) {})
					require.NoError(t, h.agent.Restore())
				}
				require.NoError(t, h.agent.Check())
				require.Equal(t, tables, h.tableHandles(), "neither a restart nor a check replaces tables")
				require.Equal(t, want, h.state(), "a check must change nothing")
				if round == 7 {
					h.reboot()
					l.apply()
					require.Equal(t, want, h.state(), "after a reboot")
				}
			}
		})
	}
}

// stateAs builds the view of another host from nothing, and returns the state of the kernel.
func (h *labHost) stateAs(other *labHost) string {
	t := h.lab.t
	h.restart(func(cfg *Config) { cfg.Tunnel = other.cfg.Tunnel })
	require.NoError(t, h.agent.Apply(networks.ViewOf(h.lab.read(), other.id)))
	defer func() { require.NoError(t, h.agent.Apply(&networks.HostView{})) }()
	return h.state()
}

// reboot loses everything that the kernel has of the agent, and builds the last view again.
func (h *labHost) reboot() {
	t := h.lab.t
	h.agent.Close()
	for _, name := range h.leftovers() {
		if path := filepath.Join(h.cfg.NamespaceDir, name); isNamespace(path) {
			require.NoError(t, unix.Unmount(path, unix.MNT_DETACH)) // the file stays
		}
		if l, err := h.space.LinkByName(name); err == nil {
			err := h.space.LinkDel(l)
			require.True(t, err == nil || isGone(err), "%v", err)
		}
	}
	c, err := connect(h.space.ns)
	require.NoError(t, err)
	c.FlushRuleset()
	require.NoError(t, c.Flush())
	h.start()
	require.NoError(t, h.agent.Restore())
}

// state describes what the agent made in the kernel of a host.
func (h *labHost) state() string {
	lines := h.space.state(h.lab.t, func(name string) bool {
		return strings.HasPrefix(name, "kn") || strings.HasPrefix(name, "tap")
	})
	entries, err := os.ReadDir(h.cfg.NamespaceDir)
	require.True(h.lab.t, err == nil || os.IsNotExist(err), "%v", err)
	for _, e := range entries {
		in, err := openSpace(filepath.Join(h.cfg.NamespaceDir, e.Name()))
		require.NoError(h.lab.t, err)
		lines = append(lines, e.Name())
		lines = append(lines, in.state(h.lab.t, func(name string) bool { return name != "lo" })...)
		in.close()
	}
	return strings.Join(lines, "\n")
}

func (s *space) state(t testing.TB, own func(name string) bool) []string {
	links, err := s.LinkList()
	require.NoError(t, err)
	names := map[int]string{}
	for _, l := range links {
		names[l.Attrs().Index] = l.Attrs().Name
	}
	var lines []string
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	for _, l := range links {
		a := l.Attrs()
		if !own(a.Name) {
			continue
		}
		add("link %s %s in %s mtu %d up %t", l.Type(), a.Name, names[a.MasterIndex], a.MTU, a.Flags&net.FlagUp != 0)
		addresses, err := s.AddrList(l, netlink.FAMILY_ALL)
		require.NoError(t, err)
		for _, one := range addresses {
			add("address %s %s", a.Name, one.IPNet)
		}
		for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
			neighbours, err := s.NeighList(a.Index, family)
			require.NoError(t, err)
			for _, n := range neighbours {
				if n.State&unix.NUD_PERMANENT != 0 {
					add("neighbour %s %s %s", a.Name, n.IP, n.HardwareAddr)
				}
			}
		}
	}
	forwarding, err := s.NeighList(0, unix.AF_BRIDGE)
	require.NoError(t, err)
	for _, e := range forwarding {
		if own(names[e.LinkIndex]) && (e.State&unix.NUD_NOARP != 0 || e.IP != nil) {
			add("forward %s to %s %s", e.HardwareAddr, names[e.LinkIndex], e.IP)
		}
	}
	routes, err := s.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Protocol: routeProtocol},
		netlink.RT_FILTER_PROTOCOL|netlink.RT_FILTER_TABLE)
	require.NoError(t, err)
	for _, r := range routes {
		add("route %s by %s %s table %d", r.Dst, names[r.LinkIndex], r.Gw, r.Table)
	}
	policies, err := s.RuleList(netlink.FAMILY_ALL)
	require.NoError(t, err)
	for _, p := range policies {
		add("policy %d from %v to %v in %s table %d", p.Priority, p.Src, p.Dst, p.IifName, p.Table)
	}
	lines = append(lines, s.rules(t)...)
	slices.Sort(lines)
	return lines
}

// rules describes the nftables of the agent. The host's own MAC address and the numbers of zones
// differ between hosts.
func (s *space) rules(t testing.TB) []string {
	filters, err := readTables(s.ns, tableName)
	require.NoError(t, err)
	fences, err := readTables(s.ns, fenceTable)
	require.NoError(t, err)
	varying := regexp.MustCompile(fmt.Sprintf("^(chain postrouting in family %d|set %s|set %s):",
		nftables.TableFamilyBridge, zonesMap, fencedSet))
	return slices.DeleteFunc(append(filters, fences...), varying.MatchString)
}

// tableHandles returns the kernel's numbers of the tables on the host and in its routers. A table that
// is replaced gets a new one.
func (h *labHost) tableHandles() (handles []string) {
	paths, _ := filepath.Glob(filepath.Join(h.cfg.NamespaceDir, routerNamespace+"*"))
	for _, path := range append(paths, h.cfg.Namespace) {
		handles = append(handles, regexp.MustCompile(`table .*`).FindAllString(listRules(h.lab.t, path), -1)...)
	}
	return handles
}

// listRules lists the rules of a namespace with nft, as an operator would.
func listRules(t testing.TB, namespace string) string {
	if _, err := exec.LookPath("nft"); err != nil {
		testtool.Missing(t, "nft is not installed")
	}
	out, err := exec.Command("nsenter", "--net="+namespace, "nft", "--handle", "list", "ruleset").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}
