package firewall

import (
	"encoding/xml"
	"fmt"
	"io/fs"
	"net/netip"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"al.essio.dev/pkg/shellescape"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/packaging"
)

func packaged(t *testing.T, name string) string {
	text, err := fs.ReadFile(packaging.Sources, name)
	require.NoError(t, err)
	return string(text)
}

func TestPackagedFilesHaveTheDefaultPorts(t *testing.T) {
	t.Parallel()
	want, ufw, firewalld := map[string][]string{}, map[string][]string{}, map[string][]string{}
	for _, p := range allPorts(config.Default()) {
		want[p.Service] = append(want[p.Service], p.String())
	}
	profile := regexp.MustCompile(`(?s)\[(.*?)].*?ports=(\S+)`)
	for _, m := range profile.FindAllStringSubmatch(packaged(t, "ufw/kilonova"), -1) {
		ufw[m[1]] = strings.Split(strings.ReplaceAll(m[2], ":", "-"), "|")
	}
	require.Equal(t, want, ufw)
	files, err := fs.ReadDir(packaging.Sources, "firewalld/services")
	require.NoError(t, err)
	for _, file := range files {
		var service struct {
			Ports []struct {
				Port     string `xml:"port,attr"`
				Protocol string `xml:"protocol,attr"`
			} `xml:"port"`
		}
		require.NoError(t, xml.Unmarshal([]byte(packaged(t, "firewalld/services/"+file.Name())), &service))
		for _, p := range service.Ports {
			name := strings.TrimSuffix(file.Name(), ".xml")
			firewalld[name] = append(firewalld[name], p.Port+"/"+p.Protocol)
		}
	}
	require.Equal(t, want, firewalld)
}

func TestUnitsHaveTheRulesThatAreLookedFor(t *testing.T) {
	t.Parallel()
	units := packaged(t, "systemd/kilonova-forward.service") + packaged(t, "systemd/kilonova-forward@.service")
	for _, w := range (Needs{Instances: true, Bridges: []string{network.NATBridge, "%I"}}).ways() {
		rule := " FORWARD" + w.words("-i", "-o", strings.Clone) + " -j ACCEPT\n"
		require.Contains(t, units, "ExecStart=iptables -w -I"+rule)
		require.Contains(t, units, "ExecStop=-iptables -w -D"+rule)
	}
}

func TestPortsFollowTheRoles(t *testing.T) {
	t.Parallel()
	ports := func(bind string, server, client bool) string {
		c := config.Default()
		c.Server.Enabled, c.Client.Enabled, c.Client.Volumes.MaxPort = server, client, 20009
		c.HTTP.Bind, c.RPC.Bind, c.Serf.Bind = bind, bind, bind
		n := NeedsOf(c)
		require.Equal(t, client, n.Instances)
		return fmt.Sprint(closed(n.Ports, []Port{Libvirt, Migration})) // they depend on the machine
	}
	require.Equal(t, "[4746/tcp 4747/tcp 4748/tcp 4748/udp]", ports("0.0.0.0:1", true, false))
	require.Equal(t, "[4747/tcp 4748/tcp 4748/udp 4789/udp 20000-20009/tcp]", ports("0.0.0.0:1", false, true))
	require.Equal(t, "[]", ports("127.0.0.1:1", true, true))
}

func TestNamesStayText(t *testing.T) {
	t.Parallel()
	const name = "a'$(b);c"
	out, err := exec.Command("sh", "-c", "printf %s "+shellescape.Quote(name)).Output()
	require.NoError(t, err)
	require.Equal(t, name, string(out))
	require.Equal(t, `br\x2dex`, escape("br-ex"))
	require.Equal(t, []string{"ufw route allow in on 'a;b' out on 'a;b'"},
		ufw(rules{ipv4: []string{"-P FORWARD DROP"}}, Needs{Bridges: []string{"a;b"}}))
}

func TestRuleForAllPortsCountsForTheOwnNetwork(t *testing.T) {
	t.Parallel()
	n := Needs{Ports: []Port{VXLAN}, Address: netip.MustParseAddr("192.0.2.11")}
	for source, missing := range map[string]int{"192.0.2.0/24": 0, "192.0.2.5/32": 1, "10.88.0.0/16": 1} {
		require.Len(t, ufw(rules{ipv4: []string{"-P INPUT DROP", "-A ufw-user-input -s " + source + " -j ACCEPT"}}, n),
			missing, source)
		zones := parseZones("public\n  target: default\ntrusted (active)\n  target: ACCEPT\n  sources: " + source)
		require.Len(t, closed(n.Ports, openInZones(zones, "public", n)), missing, source)
	}
}

func TestPackagedFilesAreNotCopied(t *testing.T) {
	t.Parallel()
	const file, dir = "systemd/kilonova-forward.service", "no such directory"
	require.Len(t, Needs{}.install(file, dir), 1)
	require.Empty(t, Needs{Packaged: true}.install(file, dir))
}

func TestClusterPorts(t *testing.T) {
	t.Parallel()
	c := config.Default()
	c.Ports.RPC = 5000
	require.Equal(t, "[{true 5000 5000} {true 4748 4748} {false 4748 4748} {true 20000 24999} {true 16514 16514} "+
		"{true 49152 49215} {true 4749 4749} {false 4749 4749} {true 4747 4747}]", fmt.Sprint(ClusterPorts(c)))
}
