//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// countOnBoth appends each number to a file on the root disk, and then to one on the volume.
const countOnBoth = `setsid sh -c 'i=0; while echo $((i += 1)) >>/first && sync && echo $i >>/data/second && sync; do ` +
	`echo $i >/tmp/n && mv /tmp/n /tmp/both; sleep 0.05; done' >/dev/null 2>&1 </dev/null &`

// requireOneMoment wants that both disks have all numbers up to least, and end at the same one.
func (r *volumeSite) requireOneMoment(least, most int) {
	r.t.Helper()
	r.shell.run("grep -q /data /proc/mounts || mount -t ext4 /dev/vdb /data")
	first, err := strconv.Atoi(r.shell.run("tail -n 1 /first"))
	require.NoError(r.t, err)
	require.True(r.t, least <= first && first <= most, "%d is not from %d to %d", first, least, most)
	require.Contains(r.t, []string{fmt.Sprint(first - 1), fmt.Sprint(first)}, r.shell.run("tail -n 1 /data/second"))
	r.requireNumbers("/first", first)
	r.requireNumbers("/data/second", first-1)
}

// TestBackupOfARealGuest backs up a guest that writes to its root disk and to an encrypted volume.
func TestBackupOfARealGuest(t *testing.T) {
	t.Parallel()
	store, conf := t.TempDir(), t.TempDir()
	passphrase := filepath.Join(conf, "passphrase")
	require.NoError(t, os.WriteFile(passphrase, []byte("a passphrase\n"), 0o600))
	r := newVolumeSite(t, func(f *site) {
		f.servers[0].configure(fmt.Sprintf("server {\n backup {\n bandwidth_mib = 8\n target \"filer\" {\n dir = %q\n"+
			"passphrase_file = %q\n}\n}\n}", store, passphrase))
	})
	r.os("image set --property hw_qemu_guest_agent=yes guest")
	r.boot("--image guest")
	r.create("data", "--size 1 --type secret")
	r.shell.run(fmt.Sprintf("mke2fs -q %[1]s && mkdir /data && mount -t ext4 %[1]s /data", r.attach("data")))
	r.shell.run("pidof qemu-ga || /etc/init.d/guest-agent")
	r.shell.run(countOnBoth)
	boot, address := r.bootID(), addressIn(r.s, residentName, "red")
	own, _ := r.hosts()

	// begin returns when a new backup has stored a chunk, so that a fault hits it in the middle.
	chunks := func() int {
		files, _ := filepath.Glob(filepath.Join(store, "instances", "*", "chunks", "*", "*"))
		return len(files)
	}
	begin := func() string {
		stored := chunks()
		id := r.line("backup create -detach -t {{.id}} " + residentName)
		eventually(t, 2*time.Minute, "the backup has begun", func() error {
			if chunks() <= stored {
				return fmt.Errorf("the target has %d chunks", stored)
			}
			return nil
		})
		return id
	}
	var id string
	var before, after int
	ids := func() []string { return strings.Fields(r.cli("backup", "list", "-t", "{{range .}}{{.id}} {{end}}")) }
	// The running backup relies on chunks of the root disk that only these have named.
	deleteOthers := func() {
		others := slices.DeleteFunc(ids(), func(other string) bool { return other == id })
		r.line("backup delete " + strings.Join(others, " "))
	}
	for _, fault := range []func(){own.restart, deleteOthers, func() { killPlugin(t, own) }, r.servers[0].restart} {
		r.shell.run("dd if=/dev/urandom of=/data/ballast bs=1M count=40 && sync")
		before = r.counted("both")
		id = begin()
		fault()
		// The first backup takes minutes: unwritten parts of an encrypted volume read as random data, and are sent.
		eventually(t, 10*time.Minute, "the backup has ended", func() error {
			status, err := r.tryCLI("backup", "status", "-t", "{{.status}}", id)
			if status == "creating" {
				return errors.New("it runs")
			}
			return err
		})
		r.awaitCLI("available frozen 2", "{{.status}} {{.consistency}} {{.disks}}", "backup", "status", id)
		after = r.counted("both")
	}
	digest := r.shell.run("md5sum </data/ballast")

	r.shell.run("dd if=/dev/urandom of=/data/ballast bs=1M count=40 && sync")
	lost := begin()
	require.NoError(t, os.Rename(store, store+"-away"))
	r.awaitCLI("failed", "{{.status}}", "backup", "status", lost)
	r.counted("both")
	require.NoError(t, os.Rename(store+"-away", store))
	require.Equal(t, boot, r.bootID(), "the guest was restarted")

	r.shell.run("dd if=/dev/urandom of=/data/ballast bs=1M count=200 && sync")
	stopped := begin()
	r.line("instance stop " + residentName)
	r.awaitCLI("cancelled", "{{.status}}", "backup", "status", stopped)
	r.line("backup restore -in-place " + id)
	r.line("instance start " + residentName)
	r.requireOneMoment(before, after)
	require.Equal(t, digest, r.shell.run("md5sum </data/ballast"))

	r.line("instance delete " + residentName)
	r.os("volume delete data")
	r.os("image delete guest")
	r.line("backup restore -detach -name " + residentName + " " + id)
	deleteOthers()
	waitBooted(r.s, residentName, "")
	require.Equal(t, address, addressIn(r.s, residentName, "red"))
	r.shell = r.floatingIP(r.s, residentName, r.key)
	r.requireOneMoment(before, after)
	require.Equal(t, digest, r.shell.run("md5sum </data/ballast"))
	require.Equal(t, "secret", r.os("volume show -f value -c type "+residentName+"-disk1"))

	r.line("backup delete " + id)
	require.Zero(t, chunks())
	r.line("instance delete " + residentName)
	r.os("volume delete " + residentName + "-disk1")
	r.requireNothingLeft()
}
