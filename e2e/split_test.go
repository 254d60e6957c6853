//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const asServer = "setpriv --reuid kilonova --regid kilonova --init-groups "

// apiUser returns the user of the process that listens on the API's port.
func (b *box) apiUser() string {
	return b.run(`stat -c %U /proc/$(ss -Hltnp 'sport = 4746' | grep -oP 'pid=\K\d+')`)
}

func (b *box) eventually(script string) {
	b.t.Helper()
	b.awaitMatch(script, "")
}

// awaitMatch repeats a script until it succeeds with output that matches a pattern, and returns that output.
func (b *box) awaitMatch(script, pattern string) (out string) {
	b.t.Helper()
	wanted := regexp.MustCompile(pattern)
	eventually(b.t, 4*time.Minute, tail(script, 3), func() (err error) {
		out, err = b.try(script)
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		if !wanted.MatchString(out) {
			return fmt.Errorf("no match for %q in: %s", pattern, out)
		}
		return nil
	})
	return out
}

// A repeated init splits an agent that runs as root, and all that root has made keeps working.
func TestInitSplits(t *testing.T) {
	t.Parallel()
	b := newWire(t).newBox(1)
	b.run(`umask 077; cd /etc/kilonova; mkdir secrets /var/lib/target; echo a long passphrase of a test >secrets/passphrase
		cat >target.hcl <<-E
		server {
			backup {
				target "disk" {
					dir             = "/var/lib/target"
					passphrase_file = "/etc/kilonova/secrets/passphrase"
				}
			}
		}
		E
		$K init -yes -split=false
		head -c 4096 /dev/urandom | kilonova image create -disk-format raw guest -
		kilonova instance run -flavor m1.tiny -image guest hello
		kilonova backup create hello; kilonova backup create -target local-box-1 hello`)
	require.Equal(t, "root", b.apiUser())

	require.Contains(t, b.run("touch /var/lib/target/foreign; kilonova init -yes"), "cannot use /var/lib/target")
	require.Equal(t, "root", b.run("cd /var/lib/target; stat -c %U foreign; rm foreign"))
	b.refuse("chmod 700 /var/lib; trap 'chmod 755 /var/lib' EXIT; mv /etc/kilonova/target.hcl /run; kilonova init -yes",
		"runs as root again")
	require.Equal(t, "root", b.apiUser())

	b.run("mv /run/target.hcl /etc/kilonova; kilonova init -yes")
	require.Equal(t, "kilonova", b.apiUser())
	require.Contains(t, b.run("kilonova init"), "Nothing needs to change")
	require.Equal(t, "agent.lock client client.lock client.sock drivers initialized",
		b.run("find /var/lib/kilonova -mindepth 1 -maxdepth 1 -user root -printf '%f\\n' | sort | xargs"),
		"agent.ServerEntries must have all others")
	b.run(`kilonova instance console hello; kilonova operator gossip keyring rotate
		kilonova backup create hello; kilonova backup create -target local-box-1 hello
		for id in $(kilonova backup list -t '{{range .}}{{.id}} {{end}}'); do kilonova backup verify $id; done`)
	for _, script := range []string{"cat client/host-id", "ls drivers/fake", "cat /etc/kilonova/clouds.yaml",
		"touch /etc/kilonova/target.hcl", "touch /etc/kilonova/more.hcl"} {
		b.refuse("cd /var/lib/kilonova; "+asServer+script, "Permission denied")
	}
	b.refuse("cd /var/lib/kilonova; "+asServer+"mv client other", "not permitted")
	require.Equal(t, "kilonova 660", b.run("stat -c '%G %a' /var/lib/kilonova/client.sock"))
	b.refuse("systemctl stop kilonova-server; kilonova agent -config /etc/kilonova", "in use by another agent")
	b.eventually("grep 'cannot follow the server process' /run/agent.log")

	// Root's commands write into the server's data. The links are those of a server that was taken over.
	b.run(`systemctl stop kilonova; kilonova operator raft recover -config /etc/kilonova; cd /var/lib/kilonova
		` + asServer + `ln -s ../client server/link; ` + asServer + `ln -s client serf.snapshot.compact
		systemctl restart kilonova; rm server/link serf.snapshot.compact`)
	require.Empty(t, b.run("find /var/lib/kilonova/client -user kilonova"))
	b.eventually("kilonova instance console hello")

	b.refuse(asServer+"ln -sf /etc/kilonova/openrc /var/lib/kilonova/reset-secret; "+
		"trap 'rm /var/lib/kilonova/reset-secret' EXIT; kilonova identity reset-password", "is a link")
	b.run(`cd /var/lib/kilonova; chown kilonova drivers; systemctl restart kilonova
		grep 'drivers does not belong to root' /run/agent.log; chown root drivers; systemctl start kilonova`)

	b.run(`umask 077; echo 'log_level = "debug"' >/etc/kilonova/log.hcl; systemctl reload kilonova`)
	b.eventually("[ $(grep -c 'reloaded: applied=log_level' /run/agent.log) = 2 ]")

	b.run("kilonova init -yes -split=false; kilonova instance delete hello")
	require.Equal(t, "root", b.apiUser())
	require.Equal(t, "711", b.run("stat -c %a /var/lib/kilonova"))
}
