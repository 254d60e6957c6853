// Package firewall returns the shell commands that let an agent and its instances through the
// firewall of this machine. It knows ufw, firewalld, the FORWARD chain of iptables and Windows
// Firewall, and changes nothing itself.
package firewall

import (
	"context"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path"
	"runtime"
	"slices"
	"strings"
	"time"

	"al.essio.dev/pkg/shellescape"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/packaging"
)

// networkBridges matches the bridges that the network agent makes.
const networkBridges = "knb+"

// Needs is what must pass the firewall.
type Needs struct {
	Ports []Port
	// Address is the one to which other machines send the packets for Ports; invalid if it is not known.
	Address netip.Addr
	// Instances is set on a host that connects instances to networks.
	Instances bool
	// Bridges are those of the physical networks, and may include network.NATBridge.
	Bridges []string
	// Packaged says that the files of the package are installed when the commands run.
	Packaged bool
}

// Commands returns the commands for root that the active firewalls still need, in order. Their effect
// lasts over a reboot. A rule that names a port opens it even if it limits the sources; for rules
// without ports, see isOwnNetwork. The caller must be root, or finds no firewall.
func Commands(ctx context.Context, n Needs) []string {
	if runtime.GOOS == "windows" {
		return netsh(windowsRules(), n)
	}
	if os.Geteuid() != 0 {
		return nil
	}
	commands := firewalld(ctx, n)
	rules := readRules(ctx)
	if rules.has("-N ufw-user-input") {
		return append(commands, ufw(rules, n)...)
	}
	// Some versions of firewalld empty the chains of iptables when they reload.
	return append(commands, forwardUnits(rules, n, slices.Contains(commands, reload))...)
}

// physical returns the bridges that lead to physical networks.
func (n Needs) physical() []string {
	return slices.DeleteFunc(slices.Clone(n.Bridges), func(b string) bool { return b == network.NATBridge })
}

// output returns what a program prints, or "" if it is missing or fails.
func output(ctx context.Context, program string, args ...string) string {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	return string(out)
}

// install returns a command that writes a file of packaging.Sources into dir below /etc, unless it is
// there or a package has installed it.
func (n Needs) install(file, dir string) []string {
	if n.Packaged { // a copy in /etc would hide the package's updates
		return nil
	}
	for _, root := range []string{"/etc", "/usr/lib", "/lib"} {
		if _, err := os.Stat(path.Join(root, dir, path.Base(file))); err == nil {
			return nil
		}
	}
	text, _ := fs.ReadFile(packaging.Sources, file) // it is embedded
	command := `printf '%s\n'`
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			command += " " + shellescape.Quote(line)
		}
	}
	return []string{command + " > " + path.Join("/etc", dir, path.Base(file))}
}
