package firewall

import (
	"cmp"
	"context"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

// zone has the settings of a zone of firewalld, such as "ports". Its rich rules are under "".
type zone map[string][]string

// parseZones reads the output of `firewall-cmd --list-all-zones`.
func parseZones(text string) map[string]zone {
	zones, z := map[string]zone{}, zone{}
	for line := range strings.Lines(text) {
		switch words := strings.Fields(line); {
		case len(words) == 0:
		case strings.HasPrefix(line, words[0]):
			z = zone{}
			zones[words[0]] = z
		case words[0] == "rule":
			z[""] = append(z[""], line)
		default:
			z[strings.TrimSuffix(words[0], ":")] = words[1:]
		}
	}
	return zones
}

var richPort = regexp.MustCompile(`(?: port port="([\d-]+)" protocol="(\w+)"| service name="([\w-]+)").* accept`)

// open returns the ports that the zone's rules name. Of the services, it knows only the packaged ones.
func (z zone) open() (open []Port) {
	services := slices.Clone(z["services"])
	for _, p := range z["ports"] {
		ports, protocol, _ := strings.Cut(p, "/")
		open = append(open, parsePort(ports, protocol))
	}
	for _, rule := range z[""] {
		if m := richPort.FindStringSubmatch(rule); m != nil {
			open, services = append(open, parsePort(m[1], m[2])), append(services, m[3])
		}
	}
	for _, p := range allPorts(config.Default()) {
		if slices.Contains(services, p.Service) {
			open = append(open, p)
		}
	}
	return open
}

// openInZones returns the ports that other machines can reach. inbound is the zone of the device.
func openInZones(zones map[string]zone, inbound string, n Needs) (open []Port) {
	for name, z := range zones {
		forCluster := name == inbound || slices.ContainsFunc(z["sources"], n.isOwnNetwork)
		if forCluster && slices.Contains(z["target"], "ACCEPT") {
			return everyPort
		}
		if name == inbound || len(z["sources"]) > 0 {
			open = append(open, z.open()...)
		}
	}
	return open
}

const firewalldConfig = "/etc/firewalld/firewalld.conf"

// firewalldSetting returns a value from firewalldConfig, or "".
func firewalldSetting(name string) string {
	text, _ := os.ReadFile(firewalldConfig)
	for line := range strings.Lines(string(text)) {
		if key, value, _ := strings.Cut(line, "="); strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// zoneOf returns the zone that applies to a device, and whether it lists the device.
func zoneOf(zones map[string]zone, device string) (name string, listed bool) {
	for name, z := range zones {
		if slices.Contains(z["interfaces"], device) {
			return name, true
		}
	}
	return cmp.Or(firewalldSetting("DefaultZone"), "public"), false
}

func firewalld(ctx context.Context, n Needs) (commands []string) {
	if _, err := os.Stat("/run/firewalld"); err != nil { // it has never run, and its client is slow
		return nil
	}
	zones := parseZones(output(ctx, "firewall-cmd", "--list-all-zones"))
	if len(zones) == 0 {
		return nil
	}
	change := func(zone, options string) { // without a reload, which would drop other programs' rules
		options = "--zone=" + shellescape.Quote(zone) + options
		commands = append(commands, "firewall-cmd "+options, "firewall-cmd --permanent "+options)
	}
	inbound, _ := zoneOf(zones, n.device())
	if ports := closed(n.Ports, openInZones(zones, inbound, n)); len(ports) > 0 {
		options := ""
		for _, p := range ports {
			options += " --add-port=" + p.String()
		}
		change(inbound, options)
	}
	// While this is 0, frames cross the machine's own bridges without meeting firewalld. A zone forwards
	// only to the devices that it lists, so a bridge is added to the zone that applies to it anyway.
	filtered, _ := os.ReadFile("/proc/sys/net/bridge/bridge-nf-call-iptables")
	for _, bridge := range n.physical() {
		name, listed := zoneOf(zones, bridge)
		if string(filtered) != "1\n" {
			break
		}
		if !listed {
			change(name, " --add-interface="+shellescape.Quote(bridge))
		}
		if !slices.Contains(zones[name]["forward"], "yes") {
			change(name, " --add-forward")
		}
	}
	if n.Instances {
		commands = append(commands, firewalldZone(n, zones["kilonova"] != nil)...)
	}
	return commands
}

const reload = "firewall-cmd --reload"

// firewalldZone returns the commands for the zone of the agent's bridges.
func firewalldZone(n Needs, loaded bool) (commands []string) {
	for _, file := range []string{"zones/kilonova", "policies/kilonova-in", "policies/kilonova-out"} {
		commands = append(commands, n.install("firewalld/"+file+".xml", "firewalld/"+path.Dir(file))...)
	}
	// The filter drops IPv6 frames between instances, because the host has no route to their sources.
	switch strings.ToLower(firewalldSetting("IPv6_rpfilter")) {
	case "no", "false":
	case "":
		commands = append(commands, "echo IPv6_rpfilter=no >> "+firewalldConfig)
	default:
		commands = append(commands, "sed -i 's/^ *IPv6_rpfilter.*/IPv6_rpfilter=no/' "+firewalldConfig)
	}
	if len(commands) > 0 || !loaded {
		commands = append(commands, reload)
	}
	return commands
}
