//go:build e2e

package e2e

import (
	"bufio"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// boxScript gives a process its own view of the system's directories, and keeps it until stdin ends.
// Its arguments are an empty directory, the program, the stand-in for systemctl and a host name.
const boxScript = `set -e
mount -t tmpfs -o size=64g tmpfs "$0" # the check of free space must not depend on the memory
cp "$1" "$2" "$0"
for dir in /etc /usr /var/lib; do
	mkdir -p "$0/upper$dir" "$0/work$dir"
	mount -t overlay overlay -o "lowerdir=$dir,upperdir=$0/upper$dir,workdir=$0/work$dir" $dir
done
mount -t tmpfs tmpfs /run
mount -t sysfs sysfs /sys
rm -rf /etc/kilonova /var/lib/kilonova /usr/bin/kilonova /usr/local/bin/kilonova /etc/selinux
mkdir -p /run/systemd/system /etc/kilonova
cp "$0/systemctl" /usr/bin/systemctl
ln -sf /bin/true /usr/lib/systemd/systemd-modules-load
echo 'client { drivers = ["fake"] }' >/etc/kilonova/fake.hcl
hostname "$3"
echo ready
exec cat`

// box is a machine for init and join, with the fake driver and without systemd. e2e/host has real ones.
type box struct {
	t       *testing.T
	name    string
	pid     int
	program string // where the user has put it
}

func (w *wire) newBox(number int) *box { return w.newNamedBox(number, fmt.Sprint("box-", number)) }

func (w *wire) newNamedBox(number int, name string) *box {
	t, dir := w.t, w.t.TempDir()
	bin, err := binary()
	require.NoError(t, err)
	systemctl, err := filepath.Abs("testdata/systemctl")
	require.NoError(t, err)
	cmd := exec.Command("nsenter", "--net=/run/netns/"+w.addHost(number), "unshare", "--mount", "--uts", "--pid",
		"--fork", "--mount-proc", "--kill-child", "sh", "-c", boxScript, dir, bin, systemctl, name)
	stdin, _ := cmd.StdinPipe()
	stdout, _ := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	require.NoError(t, cmd.Start())
	b := &box{t, name, cmd.Process.Pid, filepath.Join(dir, filepath.Base(bin))}
	t.Cleanup(func() {
		if t.Failed() {
			log, _ := b.try("tail -n 40 /run/agent.log")
			t.Logf("---- log of %s\n%s", name, log)
		}
		_ = stdin.Close()
		_ = cmd.Wait()
	})
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	require.Equal(t, "ready\n", line)
	return b
}

// try runs a script as root, and returns all its output. $K is the program before its installation.
func (b *box) try(script string) (string, error) {
	ns := fmt.Sprintf("/proc/%d/ns/", b.pid)
	cmd := exec.Command("nsenter", "--net="+ns+"net", "--mount="+ns+"mnt", "--uts="+ns+"uts",
		"--pid="+ns+"pid_for_children", "bash", "-ec", script)
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/run", "K=" + b.program}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (b *box) run(script string) string {
	b.t.Helper()
	out, err := b.try(script)
	require.NoError(b.t, err, "%s\n%s", script, out)
	return out
}

func (b *box) refuse(script, reason string) {
	b.t.Helper()
	out, err := b.try(script)
	require.Error(b.t, err, "%s\n%s", script, out)
	require.Contains(b.t, out, reason, script)
}

const untouched = `test "$(ls -A /etc/kilonova)" = fake.hcl; test ! -e /usr/local/bin/kilonova`

func TestInitAndJoin(t *testing.T) {
	t.Parallel()
	w := newWire(t)
	first, second, third := w.newBox(1), w.newBox(2), w.newBox(3)
	bridge := fmt.Sprintf("$K init -yes -bridge %s -gateway %s ", hostBridge, w.outside())
	for script, reason := range map[string]string{
		"$K init </dev/null":                              "nothing was changed",
		"$K init -yes -bridge lo":                         "invalid -bridge",
		"$K init -yes -name 'a\"b'":                       "invalid name",
		"$K init -yes -bind 203.0.113.1":                  "invalid -bind",
		"$K init -yes -nat " + w.net + ".77/24":           "overlaps this machine's route",
		"$K init -yes -private 172.24.0.0/16":             "overlap",
		"$K init -yes -private " + w.net + ".0/24":        "overlaps this machine's network",
		"$K init -yes -pool 10.0.0.1-10.0.0.9":            "need -bridge",
		bridge:                                            "missing -pool",
		bridge + "-pool 10.0.0.1-10.0.0.9":                "invalid -pool",
		bridge + "-pool " + w.pool(1, 9):                  "-pool contains " + w.net + ".1",
		"setpriv --reuid 65534 /proc/self/fd/3 init 3<$K": "want root",
	} {
		first.refuse(script, reason)
	}
	require.Contains(t, first.run("$K init -dry-run"), `nat_address = "172.24.4.1/24"`)
	first.refuse(`ip route add 10.24.5.0/24 dev `+hostBridge+`; trap 'ip route del 10.24.5.0/24' EXIT
		$K init -yes`, "overlaps this machine's network")
	first.refuse(`cp /bin/true /usr/bin/kilonova; trap 'rm /usr/bin/kilonova' EXIT; $K init -yes`,
		"differs from this program")
	first.run(untouched)

	// The variables of another cloud must not count. The invoker gets the credentials.
	first.run("echo mine >/etc/kilonova/ca.pem")
	first.run("umask 077; OS_CLOUD=other SUDO_UID=12345 SUDO_GID=12345 " + bridge + "-pool " + w.pool(100, 109))
	require.Equal(t, "12345 600\n0 644", first.run("cd /etc/kilonova; stat -c '%u %a' clouds.yaml agent.hcl"))
	first.run("grep -x mine /etc/kilonova/ca.pem")
	first.refuse("ls /etc/kilonova/bootstrap.hcl", "No such file")
	require.Contains(t, first.run("kilonova init"), "Nothing needs to change")
	first.refuse("kilonova init -yes -name other", "conflicts with the configuration")
	first.run(`head -c 4096 /dev/urandom | kilonova image create -disk-format raw guest -`)
	first.run("kilonova instance run -flavor m1.tiny -image guest hello")
	first.refuse("setpriv --reuid 65534 kilonova config validate /etc/kilonova/", "repeat this with sudo")
	first.refuse("setpriv --reuid 65534 kilonova instance list", "only the user who ran")
	require.Contains(t, first.run("kilonova floating-ip create -instance hello"), w.net+".10")

	token := first.run("kilonova join-token create 2>/dev/null")
	revoked := first.run(`kilonova join-token create -t '{{.token}} {{.id}}' | while read -r token id; do
		kilonova join-token revoke "$id" >/dev/null 2>&1; echo "$token"; done`)
	first.refuse("kilonova join -yes "+token, "already in the token's cloud")
	second.refuse("$K join -yes "+token[:40], "invalid join token")
	second.refuse("$K join -yes "+revoked, "refuses this agent")
	second.run(untouched)
	second.run(`echo 'data_dir = "/var/lib/else/where"' >/etc/kilonova/10-data.hcl`)
	second.run("printf '%s\\r\\n' " + token + " | $K join -yes -")
	require.Equal(t, "711", second.run("cd /var/lib/else; test -e where/serf.snapshot; stat -c %a ."))
	require.Contains(t, second.run("kilonova join "+token), "Nothing needs to change")
	second.refuse("grep -rl "+token+" /etc/kilonova /var/lib/else /run/agent.log || echo none; false", "none")
	second.refuse("kilonova init -yes", "compute host of another cloud")
	second.refuse("kilonova join -yes -client "+first.run("kilonova join-token create -server 2>/dev/null"),
		"as a compute host")
	first.run("timeout 60 sh -c 'until kilonova host status box-2 | grep -q \"instances *= yes\"; do sleep 0.1; done'")
	rejoin := "kilonova join -yes " + first.run("kilonova join-token create -host box-2 2>/dev/null")
	second.refuse(rejoin, "remove /var/lib/else/where/pki")
	second.run("systemctl stop kilonova; rm -r /var/lib/else/where/pki; " + rejoin)

	// A server with a program that was copied by hand leaves its cloud, and joins as server and host.
	const dropIn = "/etc/systemd/system/kilonova.service.d/server.conf"
	third.run("cp $K /usr/bin/kilonova; kilonova init -yes -client=false; test -L " + dropIn)
	third.refuse("kilonova join -yes "+token, "belongs to another cloud")
	third.run("test ! -e /usr/local/bin/kilonova; systemctl stop kilonova; rm -r /var/lib/kilonova /etc/kilonova/agent.hcl")
	third.run("kilonova join -yes -client " + first.run("kilonova join-token create -server 2>/dev/null"))
	third.run("test ! -L " + dropIn)
	require.Equal(t, "kilonova kilonova", first.apiUser()+" "+third.apiUser())
	first.run(`timeout 60 sh -c 'until kilonova operator raft list-peers | grep box-3 && kilonova host status box-3
		do sleep 0.1; done'`)
	// The first server calls the third machine's client through that machine's server.
	first.eventually("kilonova host status box-3 | grep 'instances *= yes'")
	first.run("kilonova instance migrate -host box-3 hello; kilonova instance console hello")
}

// Before init, the operator's files count as they will after it.
func TestBeforeInit(t *testing.T) {
	t.Parallel()
	w := newWire(t)
	b := w.newBox(1)
	b.refuse("echo 'data_dri = 1' >/etc/kilonova/client.hcl; $K host check", "data_dri")
	require.Contains(t, b.run(`mkdir /var/lib/mine; echo 'data_dir = "/var/lib/mine"' >/etc/kilonova/client.hcl
		$K host check`), "/var/lib/mine is writable")
	b.refuse("$K config validate /etc/kilonova", "init -dry-run")
	b.run("touch /usr/lib/systemd/system/libvirtd.service")
	require.NotContains(t, b.run("$K init -dry-run"), "start libvirt")
	require.Contains(t, b.run("rm /etc/kilonova/fake.hcl; $K init -dry-run"), "start libvirt")

	b.run("touch /usr/lib/systemd/system/libvirt-guests.service; rm -f /etc/systemd/system/*.wants/libvirt-guests.*")
	require.Contains(t, b.run("$K init -dry-run"), "libvirt-guests")
	require.NotContains(t, b.run("ln -s /dev/null /etc/systemd/system/libvirt-guests.service; $K init -dry-run"),
		"libvirt-guests", "it is masked")

	b.run(`printf 'client {\nnetwork { bridge_mappings = { public = "` + hostBridge + `", office = "br1" } }\n}' \
		>/etc/kilonova/10-bridges.hcl`)
	plan := b.run("$K init -dry-run -bridge " + hostBridge + " -gateway " + w.outside() + " -pool " + w.pool(100, 109))
	require.NotContains(t, plan, "bridge_mappings", "agent.hcl would replace the operator's mappings")
}

func (w *wire) pool(first, last int) string {
	return fmt.Sprintf("%s.%d-%[1]s.%[3]d", w.net, first, last)
}

// init is killed as each of its steps begins, and a little later. The last run completes the cloud.
func TestInitContinues(t *testing.T) {
	t.Parallel()
	b := newWire(t).newBox(1)
	for _, step := range []string{"install this", "prepare a new", "run the server", "start the agent",
		"create the user", "create the network public", "create the network private", "create the flavors"} {
		b.run(`rm -f /run/progress; mkfifo /run/progress; $K init -yes 2>/run/progress >/dev/null &
			grep -q '] ` + step + `' /run/progress || true; sleep 0.0$((RANDOM % 5)); kill -9 $! 2>/dev/null || true`)
	}
	b.refuse(`systemctl stop kilonova; mkfifo /run/answer; set -m; $K init <>/run/answer 2>/run/notes >/dev/null &
		until grep -qs y/N /run/notes; do kill -0 $!; sleep 0.1; done; kill -INT $!; wait $! || ! cat /run/notes`,
		"interrupted")
	b.run("$K init -yes")
	require.Contains(t, b.run("kilonova init"), "Nothing needs to change")
	require.Equal(t, "private\npublic", b.run(`kilonova network list -t '{{range .}}{{println .name}}{{end}}' | sort | grep .`))
	require.Equal(t, "4", b.run("kilonova flavor list -t '{{len .}}'"))
	b.run(`head -c 4096 /dev/urandom | kilonova image create -disk-format raw guest -
		kilonova instance run -flavor m1.tiny -image guest hello; kilonova floating-ip create -instance hello`)

	// As if init had been killed between its two files.
	b.run(`cd /etc/kilonova; sed -n "s/.*password: //p" clouds.yaml | tr -d '\n' >.admin-password; mv openrc .openrc-1
		kilonova init -yes; test -e openrc; test -z "$(ls -A | grep '^[.]')"`)
	require.Contains(t, b.run("cd /etc/kilonova; mv clouds.yaml /run; kilonova init -yes"), ".admin-password")
	b.run(`sed -n "s/.*password: //p" /run/clouds.yaml >/etc/kilonova/.admin-password; kilonova init -yes
		kilonova instance list; rm /etc/kilonova/openrc.*`)
	b.refuse("echo 'log_levle = 1' >/etc/kilonova/x.hcl; kilonova host check", "log_levle")
	b.run("rm /etc/kilonova/x.hcl; mount -o bind,ro /var/lib/kilonova /var/lib/kilonova")
	b.refuse("kilonova host check", "read-only file system (blocks instances)")
	b.run(`kilonova host check -t '{{range .}}{{if .blocks}}{{.cure}}{{end}}{{end}}' | sh -e
		kilonova host check; umount /var/lib/kilonova`)

	// What the operator has deleted stays deleted. A copy of the CA that is out of date is replaced.
	b.run(`kilonova instance delete hello; kilonova floating-ip list -t '{{range .}}{{.id}}{{end}}' |
		xargs kilonova floating-ip delete; kilonova network delete private`)
	b.run("sed -i 's|cacert:.*|cacert: /dev/null|' /etc/kilonova/clouds.yaml; kilonova init -yes")
	require.Equal(t, "1", b.run("kilonova network list -t '{{len .}}'"))

	// Files with a password that init cannot use stay as they are, or are kept under another name.
	sums := b.run("cd /etc/kilonova; sed -i s/kilonova-admin/mine/ clouds.yaml; sha256sum clouds.yaml openrc")
	require.Contains(t, b.run("kilonova init -yes"), "The cloud has an administrator")
	require.Equal(t, sums, b.run("cd /etc/kilonova; sha256sum clouds.yaml openrc"))
	b.run("systemctl stop kilonova; rm -rf /var/lib/kilonova/server")
	b.refuse("kilonova init -yes", "has the data of an agent")
	b.run("rm -rf /var/lib/kilonova; kilonova init -yes; grep mine /etc/kilonova/clouds.yaml.*")
	require.Equal(t, "2", b.run("kilonova network list -t '{{len .}}'"))
}
