//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// guide executes the code blocks of one section of the operators' guide, in their order. It
// replaces only paths and addresses, and acts as systemctl.
type guide struct {
	*fleet
	dir    string // working directory, and /backup
	blocks []string
}

// newGuide starts a cluster with one client and one instance.
func newGuide(t *testing.T, heading string) *guide {
	page, err := os.ReadFile("../website/docs/recovery.md")
	require.NoError(t, err)
	_, section, found := strings.Cut(string(page), "\n## "+heading+"\n")
	require.True(t, found)
	section, _, _ = strings.Cut(section, "\n## ")
	g, _ := startGuide(t, fleetSpec{clients: 1, lease: time.Minute,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return "" }})
	g.blocks = inputBlocks(section)
	return g
}

// startGuide starts a cluster with one instance, and returns the id of its image.
func startGuide(t *testing.T, spec fleetSpec) (g *guide, image string) {
	spec.server += steadyLeader
	g = guideOf(spec.start(t))
	image, _ = g.prepare(g.cloud, []byte("image data"))
	g.boot(g.servers[0], "kept")
	return g, image
}

func guideOf(f *fleet) *guide {
	t, g := f.t, &guide{dir: f.t.TempDir(), fleet: f}
	bin, err := binary()
	require.NoError(t, err)
	require.NoError(t, os.Symlink(bin, filepath.Join(g.dir, "kilonova")))
	require.NoError(t, os.WriteFile(filepath.Join(g.dir, "admin.openrc"), fmt.Appendf(nil,
		"export OS_AUTH_URL=%s/identity/v3 OS_USERNAME=admin OS_PASSWORD='%s' OS_PROJECT_NAME=admin "+
			"OS_USER_DOMAIN_NAME=Default OS_PROJECT_DOMAIN_NAME=Default\n", g.servers[0].url(), g.password), 0o600))
	return g
}

// try runs a script as the administrator on the machine of a.
func (g *guide) try(a *agent, script string) (string, error) {
	script = strings.NewReplacer("/var/lib/kilonova", a.dir, "/etc/kilonova", filepath.Join(a.dir, "agent.hcl"),
		"/backup", g.dir, "https://10.0.1.1:4746", a.url(), "10.0.0.11", g.clients[0].ip).Replace(script)
	cmd := exec.CommandContext(g.t.Context(), "bash", "-ec",
		". ./admin.openrc\nOS_AUTH_URL="+a.url()+"/identity/v3\n"+script)
	cmd.Dir, cmd.Env = g.dir, []string{"PATH=" + g.dir + ":" + os.Getenv("PATH"), "HOME=" + g.dir,
		"KILONOVA_DATA_DIR=" + a.dir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return string(out), err
}

func (g *guide) run(a *agent, script string) string {
	g.t.Helper()
	out, err := g.try(a, script)
	require.NoError(g.t, err)
	return out
}

// await repeats a script until it succeeds.
func (g *guide) await(a *agent, script string) {
	g.t.Helper()
	eventually(g.t, time.Minute, "success on "+a.name, func() error {
		_, err := g.try(a, script)
		return err
	})
}

// next runs the next code block on each of the machines.
func (g *guide) next(machines ...*agent) {
	g.t.Helper()
	require.NotEmpty(g.t, g.blocks)
	script, stop := strings.CutPrefix(g.blocks[0], "systemctl stop kilonova\n")
	script, start := strings.CutSuffix(script, "systemctl start kilonova\n")
	require.NotContains(g.t, script, "systemctl")
	g.blocks = g.blocks[1:]
	for _, a := range machines {
		if stop {
			a.stop()
		}
		g.run(a, script)
		if start {
			a.start()
			g.await(a, "kilonova instance status kept")
		}
	}
}

// boot builds an instance and waits for it.
func (g *guide) boot(a *agent, name string) {
	g.t.Helper()
	g.await(a, "kilonova host status | grep -w up")
	g.run(a, "kilonova instance run -flavor flavor-test -image test "+name)
}

// awaitRegistrations waits until the client's present process has begun n sessions.
func (g *guide) awaitRegistrations(n int) {
	g.t.Helper()
	require.Eventually(g.t, func() bool { return strings.Count(g.clients[0].out.String(), "host registered") >= n },
		time.Minute, 30*time.Millisecond)
}

func TestGuideBackupAndRestore(t *testing.T) {
	t.Parallel()
	g := newGuide(t, "Backup and restore")
	follower := g.follower()
	g.await(follower, "kilonova instance status kept")
	g.run(follower, "install -m 644 /dev/null /backup/kilonova.snap")
	g.await(follower, "test $(kilonova operator root-key status | grep -c ' 1-') = 3")
	g.next(follower) // passphrase
	g.next(follower) // save
	require.Equal(t, "600\n", g.run(follower, "stat -c %a /backup/kilonova.snap"))

	g.clients[0].restart() // its session is now newer than the backup
	g.awaitRegistrations(1)
	g.boot(follower, "forgotten")
	for _, command := range []string{"inspect", "restore"} {
		_, err := g.try(follower, "head -c -1 kilonova.snap >cut; kilonova operator snapshot "+command+
			" -passphrase-file passphrase cut")
		require.ErrorContains(t, err, "checksum does not match")
	}
	require.Contains(t, g.run(follower, "kilonova instance list"), "forgotten")
	_, err := g.try(follower, "echo notes >notes; kilonova operator snapshot save -passphrase-file passphrase notes")
	require.ErrorContains(t, err, "is not a snapshot")
	g.next(follower) // restore
	require.NotContains(t, g.run(follower, "kilonova instance list"), "forgotten")
	g.awaitRegistrations(2)
	g.boot(follower, "after-restore")

	for _, a := range g.servers {
		a.kill()
	}
	fresh := g.config("server-4", g.net+".4",
		fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = 1\n encrypt = %q\n}\n", gossipKey))
	g.next(fresh) // keys
	g.run(fresh, "cmp /var/lib/kilonova/server/root-key "+follower.dir+"/server/root-key")
	fresh.start()
	require.Eventually(t, func() bool {
		_, err := g.cloud.send(http.MethodGet, fresh.url()+"/v1/agent/health", "")
		return err == nil
	}, time.Minute, 30*time.Millisecond)
	g.next(fresh) // restore
	g.next(fresh) // join
	require.Empty(t, g.blocks)
	g.awaitRegistrations(3)
	g.run(fresh, "kilonova instance stop kept")
	g.boot(fresh, "on-new-servers")
}

func TestRestoreCanBeUndone(t *testing.T) {
	t.Parallel()
	g := newGuide(t, "Backup and restore")
	first, second := g.servers[0], g.servers[1]
	const snapshot = "KILONOVA_PASSPHRASE='a long passphrase' kilonova operator snapshot "
	g.await(first, "test $(kilonova operator root-key status | grep -c ' 1-') = 3")
	g.run(first, snapshot+"save old; cp old first; "+snapshot+"save old; cmp first old.previous")
	g.run(first, `kilonova volume create -size 1 later; echo value | kilonova secret put later
		head -c 1048576 /dev/urandom >later.raw; kilonova image create later later.raw`)
	undo := regexp.MustCompile("`(kilonova operator snapshot restore -kept .*)`").FindStringSubmatch(
		g.run(first, snapshot+"restore old"))[1]
	g.await(first, "kilonova operator unknown-data list >list; grep -w volume list; test $(grep -c images@ list) -ge 2")
	g.await(first, "kilonova status | grep 'does not name'")

	g.await(second, undo)
	g.await(second, "kilonova secret list | grep later; kilonova volume status later | grep -w available")
	g.await(second, "test $(kilonova operator unknown-data list -json) = []")

	g.await(first, snapshot+"restore old")
	const volume = "kilonova operator unknown-data list | awk '$2 == \"volume\" { print $1 }'"
	g.await(first, "kilonova operator unknown-data delete $("+volume+")")
	g.run(first, "test -z \"$("+volume+")\"")
}

func TestGuideLostQuorum(t *testing.T) {
	t.Parallel()
	g := newGuide(t, "Lost quorum")
	survivor, lost := g.servers[0], g.servers[1:]
	for _, a := range lost {
		a.kill()
	}
	_, err := g.try(lost[0], "kilonova host status")
	require.ErrorContains(t, err, "name another one with -address")
	g.await(survivor, "kilonova host status 2>&1 | grep 'with -stale'")
	require.Contains(t, g.run(survivor, "kilonova instance list -stale"), "kept")
	require.Contains(t, g.run(survivor, "tar -tf $(kilonova operator debug)"), "hosts.json")
	_, err = g.try(survivor, "kilonova operator raft recover -config /etc/kilonova")
	require.ErrorContains(t, err, "stop the agent first")
	g.next(survivor)
	g.boot(survivor, "alone")
	g.next(lost...)
	require.Empty(t, g.blocks)
	g.await(survivor, "test $(kilonova operator raft list-peers | grep -cw yes) = 3")
	g.await(lost[0], "kilonova instance status alone")
}

// The only server of a cluster with its own CA is lost. Its client trusts the successor.
func TestRestoreKeepsCertificatesValid(t *testing.T) {
	t.Parallel()
	const passphrase = "export KILONOVA_PASSPHRASE='a long passphrase'\n"
	in := newInstaller(t)
	servers, clients, _ := in.followGuide(1, 1)
	in.run(passphrase + "kilonova operator snapshot save saved; mv admin.openrc saved.openrc")
	servers[0].kill()

	in.first = in.machine("server-2", 2, "")
	in.run(passphrase + "kilonova operator snapshot keys -server -bootstrap-expect 1 -bind " + in.first.ip +
		" -data-dir " + in.first.dir + " saved")
	in.start(in.first, codeBlocks(t, operatingPage, "The first server")[0], "")
	awaitOutput(in.first, "entering leader state")
	in.run(codeBlocks(t, operatingPage, "The first administrator")[0])
	in.run(passphrase + "kilonova operator snapshot restore saved; grep OS_PASSWORD saved.openrc >>admin.openrc")
	in.run("kilonova server join " + clients[0].ip)
	require.Eventually(t, func() bool { return strings.Count(clients[0].out.String(), "host registered") > 1 },
		2*time.Minute, 30*time.Millisecond)
}
