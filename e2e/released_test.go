//go:build e2e

package e2e

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/released"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

// Each release takes minutes to compile, so `make e2e` leaves the older ones to `make e2e-releases`.
var allReleases = flag.Bool("all-releases", false, "open the data of every release, not only of the latest")

// buildingCommit keeps two tests from building the same commit.
var buildingCommit sync.Mutex

// buildCommit returns a directory with the source of a commit, its program kilonova, and its
// kilonova-driver-example. Call it before t.Parallel: the compiler would starve the parallel tests.
// The directory stays in the user's cache for later runs, so tests must not change it.
func buildCommit(t *testing.T, commit string) string {
	released.Need(t, commit)
	buildingCommit.Lock()
	defer buildingCommit.Unlock()
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	dir := filepath.Join(cache, "kilonova-e2e", commit)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	require.NoError(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	work, err := os.MkdirTemp(filepath.Dir(dir), "new-")
	require.NoError(t, err)
	defer os.RemoveAll(work)
	// Its own packages compile faster without optimization. The libraries are those in Go's cache.
	out, err := exec.Command("sh", "-ec", `git -C .. archive "$0" | tar -xC "$1"
		CGO_ENABLED=0 go build -C "$1" -trimpath -buildvcs=false -gcflags './...=-N -l -dwarf=false' \
			-ldflags -w -o . . ./plugins/example/kilonova-driver-example`, commit, work).CombinedOutput()
	require.NoError(t, err, "%s", out)
	if err := os.Rename(work, dir); err != nil {
		require.DirExists(t, dir, "%v", err) // another run may have been faster
	}
	return dir
}

// eachRelease runs a parallel subtest for each release, with the result of buildCommit. It is for stored data,
// because only the programs of the latest release work together with this one.
func eachRelease(t *testing.T, test func(t *testing.T, dir string)) {
	eachReleaseFrom(t, released.Commits()[0], test)
}

// eachReleaseFrom is eachRelease without the releases before first.
func eachReleaseFrom(t *testing.T, first string, test func(t *testing.T, dir string)) {
	commits := released.Commits()
	commits = commits[slices.Index(commits, first):]
	if !*allReleases {
		commits = []string{released.Latest()}
	}
	for _, commit := range commits {
		buildCommit(t, commit)
	}
	t.Parallel()
	for _, commit := range commits {
		t.Run(commit[:8], func(t *testing.T) {
			t.Parallel()
			test(t, buildCommit(t, commit))
		})
	}
}

// isLatest reports whether dir, a folder from buildCommit, has the build of the latest release.
func isLatest(t *testing.T, dir string) bool { return dir == buildCommit(t, released.Latest()) }

// runsOlderRelease reports whether the agent is from before the latest release. This command line refuses those.
func (a *agent) runsOlderRelease() bool {
	commit := filepath.Base(filepath.Dir(a.bin))
	return slices.Contains(released.Commits(), commit) && commit != released.Latest()
}

// upgradeAtOnce stops all agents, and starts them with this program. That works from every release.
func (f *fleet) upgradeAtOnce() {
	f.t.Helper()
	for _, a := range slices.Concat(f.clients, f.servers) {
		a.stop()
	}
	for _, a := range slices.Concat(f.servers, f.clients) {
		a.bin = ""
		a.start()
	}
	for _, a := range f.servers {
		f.awaitHealth(a)
	}
	f.awaitCurrentFormat()
	eventually(f.t, 2*time.Minute, "the hosts have registered again", func() error {
		var list struct{ Hosts []api.Host }
		if err := f.native("/v1/hosts", &list); err != nil {
			return err
		}
		for _, h := range list.Hosts {
			if h.Status != "up" || h.Format != uint32(fsm.FormatCurrent) {
				return fmt.Errorf("%s is %s with format %d", h.Name, h.Status, h.Format)
			}
		}
		return nil
	})
}

// The command line and the example driver of the latest release work with this agent.
func TestReleasedPrograms(t *testing.T) {
	old := buildCommit(t, released.Latest())
	t.Parallel()
	disk := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(disk, []byte(strings.Repeat("disk", 1024)), 0o600))
	f := newSite(t, 1, 0, func(s *site) {
		a := s.config("host-1", s.net+".1", fmt.Sprintf(`client {
			enabled = true
			drivers = ["example"]
			encrypt = %q
			retry_join = [%q]
			retry_interval = "200ms"
		}
		plugin "example" { path = "%s/kilonova-driver-example" }`, gossipKey, s.wire.outside(), old))
		a.space, s.clients = s.wire.addHost(1), []*agent{a}
	})
	f.stock(f.servers[0]).run("flavor", "create", "--disk", "1", "m1.tiny")
	run := func(line string) string {
		t.Helper()
		cmd := f.adminCommand(f.servers[0], strings.Fields(line)...)
		cmd.Path = filepath.Join(old, "kilonova")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "kilonova %s: %s", line, out)
		return string(out)
	}
	for _, step := range [][2]string{
		{"image create -disk-format raw disk " + disk, "active"},
		{"instance run -flavor m1.tiny -image disk hello", "ACTIVE"},
		{"host status", "example"},
		{"instance console hello", "hello"},
		{"instance stop hello", ""},
		{"instance status hello", "SHUTOFF"},
		{"instance start hello", ""},
		{"instance reboot -hard hello", ""},
		{"instance list", "ACTIVE"},
		{"operation list", "reboot"},
		{"network create -cidr 10.9.0.0/24 blue", "blue"},
		{"security-group list", "default"},
		{"server members", "alive"},
		{"operator raft list-peers", "leader"},
		{"operator snapshot save " + filepath.Join(t.TempDir(), "backup"), ""},
		{"instance delete hello", ""},
	} {
		require.Contains(t, run(step[0]), step[1], step[0])
	}
}

// upgradeUnderWrites gives the agents this program, while the guest writes to two copies. With rolling, it
// restarts one agent after the other.
func (r *volumeSite) upgradeUnderWrites(rolling bool) {
	r.create("busy", "--size 1 --type double")
	r.shell.run(fmt.Sprintf("mke2fs -q %[1]s && mkdir /busy && mount -t ext4 %[1]s /busy", r.attach("busy")))
	r.count("/busy/counter")
	own, other := r.hosts()
	install := func(a *agent) {
		a.stop()
		a.bin = ""
		a.start()
		r.waitHosts(len(r.clients))
	}
	if rolling {
		install(r.servers[0])
		install(own)
	} else {
		r.upgradeAtOnce()
	}
	// A snapshot replaces the volume's daemons. This shows that old and new daemons work together.
	r.os("volume snapshot create --force --volume busy mixed")
	r.await("snapshot mixed", "status", "available")
	r.counted("counter")
	if rolling {
		install(other)
	}
	r.requireNumbers("/busy/counter", r.counted("counter"))
	r.await("busy", "replication_status", "enabled")
	r.shell.run("touch /tmp/stop; until umount /busy; do sleep 0.1; done")
	r.detach("busy")
	r.os("volume delete --purge busy")
	eventually(r.t, time.Minute, "the volume is gone", func() error {
		if listed := r.os("volume list -f value -c Name"); listed != "data" {
			return errors.New(listed)
		}
		return nil
	})
}

// This program opens the data directories, the backup and the volume that each release has written.
func TestReleasedData(t *testing.T) { eachRelease(t, testReleasedData) }

func testReleasedData(t *testing.T, dir string) {
	old := filepath.Join(dir, "kilonova")
	r := newVolumeSite(t, func(s *site) {
		for _, a := range append(s.servers, s.clients...) {
			a.bin = old
		}
	})
	r.boot("--image guest")
	r.create("data", "--size 1 --type double")
	device := r.attach("data")
	r.shell.run("echo root >/kept; echo volume | dd of=" + device + " conv=fsync; sync")
	r.os("volume backup create --force --name saved data")
	r.await("backup saved", "status", "available")
	server, backup := r.servers[0], filepath.Join(t.TempDir(), "state")
	r.operate(server, "operator snapshot save "+backup)
	listed := func() (all string) {
		for _, kind := range []string{"server", "image", "flavor", "keypair", "network", "subnet", "port", "router",
			"floating ip", "security group rule", "volume", "volume backup", "volume type", "user", "project"} {
			all += r.os(kind+" list -f value -c ID -c Name") + "\n"
		}
		return all
	}
	before := listed()

	r.upgradeUnderWrites(isLatest(t, dir))
	require.Equal(t, before, listed(), "from the server's data directory")
	r.os("flavor create later")
	r.operate(server, "operator snapshot restore "+backup)
	require.Equal(t, before, listed(), "from the backup")

	// The guest and its storage daemons start anew from their files.
	r.os("server stop " + residentName)
	r.s.waitStatus(residentName, "SHUTOFF", 3*time.Minute)
	r.detach("data")
	r.os("server start " + residentName)
	r.s.waitStatus(residentName, "ACTIVE", 3*time.Minute)
	require.Equal(t, "root", r.shell.run("cat /kept"))
	r.create("restored", "--size 1")
	saved := r.os("volume backup show -f value -c id saved")
	_, err := r.cloud.send(http.MethodPost, volumeURL(r.cloud)+"backups/"+saved+"/restore",
		fmt.Sprintf(`{"restore": {"volume_id": %q}}`, r.os("volume show -f value -c id restored")))
	require.NoError(t, err)
	r.await("restored", "status", "available")
	for _, name := range []string{"data", "restored"} {
		require.Equal(t, "volume", r.shell.run("head -c 6 "+r.attach(name)), name)
	}
}

// The command line and a host refuse the servers of the release before the latest, and name the upgrade step.
func TestOlderServersAreRefused(t *testing.T) {
	commits := released.Commits()
	old := filepath.Join(buildCommit(t, commits[len(commits)-2]), "kilonova")
	t.Parallel()
	f := fleetSpec{clients: 1, lease: 2 * time.Minute, each: func(a *agent) { a.bin = old },
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return "" }}.start(t)
	const step = "install " + fsm.PreviousRelease + " there first"
	present, err := binary()
	require.NoError(t, err)
	for _, line := range []string{"status", "host status", "flavor list"} {
		command := f.adminCommand(f.servers[0], strings.Fields(line)...)
		command.Path = present
		out, err := command.CombinedOutput()
		require.Error(t, err, line)
		require.Contains(t, string(out), step, line)
	}

	host := f.clients[0]
	host.bin = ""
	host.restart()
	host.waitLog(step)
}
