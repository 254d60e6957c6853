package firewall

import (
	"fmt"
	"strings"
)

// RemoveFromWindows is the command that deletes the rules of Commands from Windows Firewall. It fails
// if there are none.
const RemoveFromWindows = "netsh advfirewall firewall delete rule name=Kilonova"

// netsh returns the commands that add the missing rules to Windows Firewall. The existing rules are in
// the form of the registry, v2.30|Action=Allow|Dir=In|..., which unlike netsh's output has one language.
func netsh(rules []string, n Needs) (commands []string) {
	var open []Port
	for _, rule := range rules {
		rule = strings.ToLower(rule)
		has := func(text string) bool { return strings.Contains(rule, text) }
		if !has("|action=allow|") || !has("|active=true|") || !has("|dir=in|") ||
			has("|app=") && !has(`\kilonova.exe|`) {
			continue
		}
		protocol := map[bool]string{has("|protocol=6|"): "tcp", has("|protocol=17|"): "udp"}[true]
		for field := range strings.SplitSeq(rule, "|") {
			if name, ports, _ := strings.Cut(field, "="); name == "lport" || name == "lport2_10" {
				open = append(open, parsePort(ports, protocol))
			}
		}
	}
	for _, p := range closed(n.Ports, open) {
		ports, _, _ := strings.Cut(p.String(), "/")
		commands = append(commands, fmt.Sprintf("netsh advfirewall firewall add rule name=Kilonova dir=in "+
			"action=allow protocol=%s localport=%s", p.Protocol, ports))
	}
	return commands
}
