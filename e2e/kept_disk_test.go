//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// requireProblem waits until `kilonova status` has a kind of problem, or until it does not.
func (f *fleet) requireProblem(kind string, want bool) {
	f.t.Helper()
	eventually(f.t, time.Minute, fmt.Sprintf("%s in status is %t", kind, want), func() error {
		out, err := f.tryCLI("status")
		if strings.Contains(out, kind) != want {
			return fmt.Errorf("status prints %q and %v", out, err)
		}
		return nil
	})
}

func TestOwnerDecidesAboutKeptDisks(t *testing.T) {
	t.Parallel()
	f, flavor := newFenceFleet(t, 15*time.Second, "")
	a, b := f.clients[0], f.clients[1]
	id := f.runOn(a, flavor, "stop")
	a.kill()
	f.awaitActive(id, b)
	f.requireProblem("disks-lost", true)
	require.Regexp(t, `stop +local +root .* evacuation .* unreachable`, f.cli("kept-disk", "list"))
	_, err := f.tryCLI("kept-disk", "restore", "stop")
	require.ErrorContains(t, err, "is down")

	a.start()
	f.awaitCLI("available", "{{range .}}{{.status}}{{end}}", "kept-disk", "list")
	require.Regexp(t, id+` +client-1 .* yes$`, f.cli("host", "orphans"))
	eventually(t, time.Minute, "a volume", func() error {
		_, err := f.tryCLI("kept-disk", "restore", "stop")
		return err
	})
	require.Regexp(t, `stop-root .*available`, f.cli("volume", "list"))
	_, err = f.tryCLI("instance", "migrate", id)
	require.Error(t, err, "the only other host keeps disks of the instance")
	require.False(t, a.runsGuest(id))

	_, err = f.tryCLI("disk-loss", "acknowledge", "another")
	require.ErrorContains(t, err, "there is no loss")
	f.cli("disk-loss", "acknowledge", "stop")
	f.requireProblem("disks-lost", false)
	f.cli("kept-disk", "delete", "stop")
	f.awaitCLI("0", "{{len .}}", "kept-disk", "list")
	guests, err := guestsOf(a)
	require.NoError(t, err)
	require.Empty(t, guests[id].Power)
	f.cli("instance", "migrate", id)
}

// newSiteWithTarget returns a site that has a target for backups.
func newSiteWithTarget(t *testing.T) *volumeSite {
	store, passphrase := t.TempDir(), filepath.Join(t.TempDir(), "passphrase")
	require.NoError(t, os.WriteFile(passphrase, []byte("a passphrase\n"), 0o600))
	return newVolumeSite(t, func(f *site) {
		f.servers[0].configure(fmt.Sprintf("server {\n backup {\n target \"filer\" {\n dir = %q\n"+
			"passphrase_file = %q\n}\n}\n}", store, passphrase))
	})
}

// cutOff takes the power from a host, and fences it.
func (r *volumeSite) cutOff(host *agent) {
	host.kill()
	host.killPlugins()
	host.virt.powerCycle()
	r.awaitCLI("down", "{{.status}}", "host", "status", host.name)
	r.line("host fence -confirm-off " + host.name)
}

// The cluster evacuates the instance by itself, and the policy then saves its blank disk twice.
func TestLostDiskOfARealGuestComesBack(t *testing.T) {
	t.Parallel()
	r := newSiteWithTarget(t)
	r.boot("--image guest")
	r.line("instance update -on-partition stop " + residentName)
	r.shell.run("echo precious >/precious && sync")
	r.cli("backup", "policy", "set", "-cron", "0 2 1 1 *", "-keep", "last=1", "nightly")
	r.line("backup policy run nightly")
	good := r.cli("backup", "list", "-t", "{{range .}}{{.id}}{{end}}")
	id := r.s.server(residentName).ID

	own, other := r.hosts()
	r.cutOff(own)
	r.awaitActive(id, other)
	r.bootID()
	r.shell.refuse("test -e /precious")
	r.requireProblem("disks-lost", true)
	r.line("backup policy run nightly")
	r.line("backup policy run nightly")
	// The first backup of the blank disk has expired, so retention has had its turn.
	r.awaitCLI("available available", "{{range .}}{{.status}} {{end}}", "backup", "list")
	own.start()

	eventually(t, 3*time.Minute, "a volume from the kept disk", func() error {
		_, err := r.tryCLI("kept-disk", "restore", "-name", "from-host", residentName)
		return err
	})
	r.line("backup restore -disk 0 -volume from-backup " + good)
	for _, name := range []string{"from-host", "from-backup"} {
		r.shell.run(fmt.Sprintf("mkdir /%s && mount -t ext4 -o ro %s2 /%[1]s", name, r.attach(name)))
		require.Equal(t, "precious", r.shell.run("cat /"+name+"/precious"), name)
	}

	r.line("kept-disk delete " + residentName)
	r.awaitCLI("0", "{{len .}}", "kept-disk", "list")
	require.NoDirExists(t, filepath.Join(own.virt.instances, id))
	r.line("disk-loss acknowledge " + residentName)
	r.requireProblem("disks-lost", false)
}

// The volume is encrypted, so its copy is of use only with the key of the restored volume.
func TestLostVolumeOfARealGuestComesBack(t *testing.T) {
	t.Parallel()
	r := newSiteWithTarget(t)
	r.boot("--image guest")
	r.create("data", "--size 1 --type secret")
	write := func(text string) {
		r.shell.run(fmt.Sprintf("echo %s | dd of=%s conv=fsync", text, r.attach("data")))
		r.detach("data")
	}
	write("saved")
	r.cli("backup", "policy", "set", "-cron", "0 2 1 1 *", "-keep", "last=1", "-all-projects", "nightly")
	r.line("backup policy run nightly")
	write("newer")
	_, other := r.hosts()
	if pool := other.name + "@local#local"; r.os("volume show -f value -c os-vol-host-attr:host data") != pool {
		r.os("volume migrate --host " + pool + " data")
		r.await("data", "migration_status", "success")
	}

	r.cutOff(other)
	r.line("backup restore -lost")
	other.start()
	r.requireProblem("volume-kept", true)
	require.Regexp(t, `data-before-restore +volume +volume +1 +restore .* available`, r.cli("kept-disk", "list"))
	require.NotContains(t, r.cli("operator", "unknown-data", "list"), other.name)
	r.line("kept-disk restore data-before-restore")
	r.requireProblem("volume-kept", false)
	require.Equal(t, "saved", r.shell.run("head -c 5 "+r.attach("data")))
	require.Equal(t, "newer", r.shell.run("head -c 5 "+r.attach("data-before-restore")))
}
