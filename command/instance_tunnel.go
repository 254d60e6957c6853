package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/attach"
)

func init() {
	register(func() *definition {
		c := &instanceTunnel{}
		return instanceResource.command(definition{name: "tunnel", usage: "[options] ID|NAME", min: 1, max: 1,
			synopsis: "Connect stdin and stdout to the ssh of a guest", flags: c.flags,
			prose: "Connects to port 22 of a guest through the API, as a ProxyCommand of ssh. So rsync and Ansible " +
				"need no floating IP either.\n\n    ssh -o ProxyCommand='kilonova instance tunnel %h' debian@web",
		}, c.run)
	})
}

type instanceTunnel struct{ attempts int }

func (c *instanceTunnel) flags(set *flag.FlagSet) {
	set.IntVar(&c.attempts, "attempts", 120, "`NUMBER` of attempts to connect, a second apart")
}

func (c *instanceTunnel) run(ctx context.Context, q *request) error {
	instance, err := q.locate(ctx, instanceResource, q.in, q.args[0])
	if err != nil {
		return err
	}
	address, err := tunnelURL(q.connection, instance.text("id"))
	if err != nil {
		return err
	}
	remote := attach.Session{HTTP: &q.provider.HTTPClient, In: q.In, Out: q.Out, Err: q.Err}
	return remote.Tunnel(ctx, address, q.provider.Token(), c.attempts)
}

func tunnelURL(q *connection, id string) (string, error) {
	if q.native.Region() == "" || !q.hasRegions() {
		return q.native.SSHURL(id), nil
	}
	root, err := q.root() // servers pass no WebSocket on to another region
	if err != nil {
		return "", err
	}
	there, err := api.New(api.Config{Address: root})
	if err != nil {
		return "", err
	}
	return there.SSHURL(id), nil
}

// tunnelWorks tries the way to the guest's host. A load balancer may pass no WebSockets.
func tunnelWorks(ctx context.Context, q *connection, id string) bool {
	address, err := tunnelURL(q, id)
	if err == nil {
		remote := attach.Session{HTTP: &q.provider.HTTPClient, In: strings.NewReader(""), Out: io.Discard}
		err = remote.Tunnel(ctx, address, q.provider.Token(), 1)
	}
	return err == nil || errors.Is(err, attach.ErrNoAnswer)
}

func isProxyOption(option string) bool {
	return strings.HasPrefix(option, "ProxyCommand=") && strings.Contains(option, " instance tunnel ")
}

// proxyCommand returns the ProxyCommand that logs in as this command has.
func (c *instanceSSH) proxyCommand(s *session, id string) (string, error) {
	if c.network != "" {
		return "", usagef("-tunnel and -network exclude each other")
	}
	self, err := os.Executable()
	g := &s.general
	words := []string{self, "instance", "tunnel", fmt.Sprint("-attempts=", c.attempts), "-address=" + g.address,
		"-cloud=" + g.cloud, "-region=" + g.region, "-ca-cert=" + g.caCert, "-insecure=" + pick(g.insecure, "true", ""),
		id}
	words = slices.DeleteFunc(words, func(word string) bool { return strings.HasSuffix(word, "=") })
	line := shellWords(words)
	if runtime.GOOS == "windows" { // its ssh uses no shell
		line = `"` + self + `" instance tunnel "` + strings.Join(words[3:], `" "`) + `"`
	}
	return strings.ReplaceAll(line, "%", "%%"), err
}

// shellWords returns the line that a POSIX shell splits into the words.
func shellWords(words []string) string {
	quoted := slices.Clone(words)
	for i, word := range words {
		if !plainWord.MatchString(word) {
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

// sshConfig has the options of ssh by their names in lower case.
type sshConfig map[string]string

// readSSHConfig returns what ssh makes of the user's arguments and files. It is empty if ssh refuses them.
func readSSHConfig(ctx context.Context, address netip.Addr, args []string) sshConfig {
	out, _ := exec.CommandContext(ctx, "ssh", append([]string{"-G", address.String()}, args...)...).Output()
	config := sshConfig{}
	for line := range strings.Lines(string(out)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		config[name] = value
	}
	return config
}

// isPlain reports whether ssh would dial port 22 of the address by itself.
func (c sshConfig) isPlain(address netip.Addr) bool {
	return c["hostname"] == address.String() && c["port"] == "22" && c["proxycommand"]+c["proxyjump"] == ""
}

// knows reports whether the user checks host keys strictly, or has one for the address.
func (c sshConfig) knows(ctx context.Context, address netip.Addr) bool {
	files := strings.Fields(c["userknownhostsfile"] + " " + c["globalknownhostsfile"])
	return c["stricthostkeychecking"] == "true" || slices.ContainsFunc(files, func(file string) bool {
		return exec.CommandContext(ctx, "ssh-keygen", "-F", address.String(), "-f", file).Run() == nil
	})
}

// reachable reports whether port 22 of an address soon accepts or refuses a connection.
func reachable(ctx context.Context, s *session, address netip.Addr) bool {
	dialer := net.Dialer{Timeout: 2 * time.Second}
	conn, err := dialer.DialContext(ctx, "tcp", netip.AddrPortFrom(address, 22).String())
	if errors.Is(err, syscall.ECONNREFUSED) {
		s.notef("Waiting for %s to answer at port 22.", address)
		return true
	}
	return err == nil && conn.Close() == nil
}
