package firewall

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"github.com/kilonova-cloud/kilonova/client/network"
)

// rules are the lines of `iptables -S` and `ip6tables -S`.
type rules struct{ ipv4, ipv6 []string }

func readRules(ctx context.Context) rules {
	return rules{strings.Split(output(ctx, "iptables", "-w", "-S"), "\n"),
		strings.Split(output(ctx, "ip6tables", "-w", "-S"), "\n")}
}

func (r rules) has(line string) bool { return slices.Contains(r.ipv4, line) }

// drops reports whether a chain discards the packets that no rule accepts.
func drops(lines []string, chain string) bool {
	return slices.ContainsFunc(lines, func(line string) bool {
		return line == "-P "+chain+" DROP" || line == "-A "+chain+" -j DROP" ||
			strings.HasPrefix(line, "-A "+chain+" -j REJECT")
	})
}

// dropsForwarded reports whether the FORWARD chain discards packets, or will when Docker starts.
func (r rules) dropsForwarded() bool {
	_, err := exec.LookPath("dockerd")
	return drops(r.ipv4, "FORWARD") || drops(r.ipv6, "FORWARD") || err == nil && r.has("-P FORWARD ACCEPT")
}

// way is a path of packets through the host; an empty device is any.
type way struct{ in, out string }

// ways returns what the FORWARD chain must accept. It sees a frame that crosses a bridge as a packet
// from that bridge to itself.
func (n Needs) ways() (all []way) {
	if n.Instances {
		all = append(all, way{networkBridges, networkBridges})
	}
	for _, b := range n.Bridges {
		if b == network.NATBridge {
			all = append(all, way{in: b}, way{out: b})
		} else {
			all = append(all, way{b, b})
		}
	}
	return all
}

// words returns the devices of the way, each after its keyword.
func (w way) words(in, out string, quote func(string) string) (text string) {
	if w.in != "" {
		text += " " + in + " " + quote(w.in)
	}
	if w.out != "" {
		text += " " + out + " " + quote(w.out)
	}
	return text
}

// accepts reports whether a chain has the rule for a way. The NAT bridge has no IPv6.
func (r rules) accepts(chain4, chain6 string, w way) bool {
	rule := w.words("-i", "-o", strings.Clone) + " -j ACCEPT"
	return r.has("-A "+chain4+rule) && (w.in != w.out || slices.Contains(r.ipv6, "-A "+chain6+rule) ||
		!slices.Contains(r.ipv6, "-N "+chain6) && !drops(r.ipv6, chain6))
}

var ufwPorts = regexp.MustCompile(
	`^-A ufw-user-input .*-p (tcp|udp) .*--dports? ([\d,:]+) .*-j (ACCEPT|ufw-user-limit-accept)$`)

var ufwSource = regexp.MustCompile(`^-A ufw-user-input -s (\S+) -j ACCEPT$`)

func ufw(r rules, n Needs) (commands []string) {
	var open []Port
	for _, line := range r.ipv4 {
		if m := ufwPorts.FindStringSubmatch(line); m != nil {
			for ports := range strings.SplitSeq(m[2], ",") {
				open = append(open, parsePort(ports, m[1]))
			}
		} else if m := ufwSource.FindStringSubmatch(line); m != nil && n.isOwnNetwork(m[1]) {
			open = append(open, everyPort...)
		}
	}
	if drops(r.ipv4, "INPUT") {
		for _, p := range closed(n.Ports, open) {
			commands = append(commands, "ufw allow "+strings.Replace(p.String(), "-", ":", 1))
		}
	}
	for _, w := range n.ways() {
		if r.dropsForwarded() && !r.accepts("ufw-user-forward", "ufw6-user-forward", w) {
			commands = append(commands, "ufw route allow"+w.words("in on", "out on", shellescape.Quote))
		}
	}
	return commands
}

// forwardUnits returns the commands for a FORWARD chain that no firewall manages. again says that the
// rules may be gone when the commands run.
func forwardUnits(r rules, n Needs, again bool) (commands []string) {
	if !r.dropsForwarded() {
		return nil
	}
	missing := slices.DeleteFunc(n.ways(), func(w way) bool { return !again && r.accepts("FORWARD", "FORWARD", w) })
	if _, err := os.Stat("/run/systemd/system"); err != nil { // then nothing can restore rules at boot
		for _, w := range missing {
			rule := " -I FORWARD" + w.words("-i", "-o", shellescape.Quote) + " -j ACCEPT"
			if commands = append(commands, "iptables"+rule); w.in == w.out && len(r.ipv6) > 1 {
				commands = append(commands, "ip6tables"+rule)
			}
		}
		return commands
	}
	var files, units []string
	for _, w := range missing {
		file, unit := "kilonova-forward.service", "kilonova-forward.service"
		if slices.Contains(n.physical(), w.in) {
			file, unit = "kilonova-forward@.service", shellescape.Quote("kilonova-forward@"+escape(w.in)+".service")
		}
		files, units = append(files, file), append(units, unit)
	}
	if len(units) == 0 {
		return nil
	}
	for _, file := range slices.Compact(slices.Sorted(slices.Values(files))) {
		commands = append(commands, n.install("systemd/"+file, "systemd/system")...)
	}
	list := strings.Join(slices.Compact(slices.Sorted(slices.Values(units))), " ")
	return append(commands, "systemctl enable "+list, "systemctl restart "+list)
}

// escape returns a name as the instance of a unit of systemd.
func escape(name string) (escaped string) {
	for _, c := range []byte(name) {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' {
			escaped += string(c)
		} else {
			escaped += fmt.Sprintf(`\x%02x`, c)
		}
	}
	return escaped
}
