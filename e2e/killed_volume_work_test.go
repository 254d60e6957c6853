//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// storageVictims kill a kind of process on all hosts, and start what does not start by itself.
var storageVictims = []struct {
	name string
	kill func(*site)
}{
	{"agents", func(f *site) { f.eachClient((*agent).restart) }},
	{"daemons", func(f *site) { f.eachClient((*agent).killDaemons) }},
	{"leader", func(f *site) { f.servers[0].restart() }},
	{"drivers", func(f *site) { f.eachClient((*agent).killPlugins) }},
}

func (f *site) eachClient(do func(*agent)) {
	for _, a := range f.clients {
		do(a)
	}
}

// killPoint is a step of work on a volume. reached reports whether it has begun.
type killPoint struct {
	name    string
	reached func() bool
}

// running returns the kill point at which a client has a child with a pattern in its command line.
func (f *site) running(name, pattern string) killPoint {
	return killPoint{name, func() bool {
		return len(f.clients[0].childPIDs(pattern))+len(f.clients[1].childPIDs(pattern)) > 0
	}}
}

// killAt calls begin, kills a kind of process at a point, and calls check. With -long it does so for each
// kind, and otherwise for those with the given positions in storageVictims.
func (r *sharedSite) killAt(p killPoint, begin, check func(), usual ...int) {
	r.t.Helper()
	if *long {
		usual = []int{0, 1, 2, 3}
	}
	for _, i := range usual {
		begin()
		r.awaitPoint(p)
		r.t.Logf("killing the %s at the step %q", storageVictims[i].name, p.name)
		storageVictims[i].kill(r.site)
		check()
	}
}

// awaitPoint does not pause, because some steps are short.
func (r *sharedSite) awaitPoint(p killPoint) {
	r.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !p.reached(); {
		require.True(r.t, time.Now().Before(deadline), "the step %q was not seen", p.name)
	}
}

// loseHostsAt kills the agents and daemons at a point, and starts them after their hosts were declared down.
func (r *sharedSite) loseHostsAt(p killPoint) {
	r.awaitPoint(p)
	r.eachClient((*agent).kill)
	r.eachClient(func(a *agent) {
		a.killDaemons()
		r.os("--os-compute-api-version 2.11 compute service set --down " + a.name + " nova-compute")
	})
	r.eachClient(func(a *agent) {
		a.start()
		r.os("--os-compute-api-version 2.11 compute service set --up " + a.name + " nova-compute")
	})
}

// digest returns a hash of the beginning of a device, which the guest reads from the volume.
func (r *volumeSite) digest(device string) string {
	r.t.Helper()
	return r.shell.run("sync; echo 3 >/proc/sys/vm/drop_caches; dd if=" + device + " bs=1M count=96 2>/dev/null | md5sum")
}

// fill writes 64 MiB to a device.
func (r *volumeSite) fill(device string) {
	r.shell.run("dd if=/dev/urandom of=/tmp/block bs=1M count=1 2>/dev/null; for i in $(seq 64); do cat /tmp/block; " +
		"done | dd of=" + device + " bs=1M conv=fsync 2>/dev/null")
}

// TestKilledVolumeWorkOfMoves kills processes at each step of a move. The volume must end in one store with
// all its data. The loss of a host fails the move.
func TestKilledVolumeWorkOfMoves(t *testing.T) {
	t.Parallel()
	r := newSiteWithStores(t, false)
	r.create("root", "--size 1 --type local --image guest")
	r.create("data", "--size 1 --type local")
	r.boot("--volume root")
	device := r.attach("data")
	r.fill(device)
	want := r.digest(device)
	r.detach("data")
	r.count("/counter")
	own, _ := r.hosts()
	instance := r.s.server(residentName).ID

	name, from := "root", map[string]string{"root": "local", "data": "local"}
	other := map[string]string{"local": "nfs", "nfs": "local"}
	begin := func() { r.beginRetype(name, other[from[name]]) }
	check := func() {
		v := r.moved(name)
		if v.Migration == "error" {
			t.Logf("the move has failed: %s", r.messages())
			require.Contains(t, r.messages(), v.ID)
		}
		require.Equal(t, v.Migration == "error", v.store() == from[name], "%+v", v)
		require.Equal(t, v.store(), v.Type)
		from[name] = v.store()
	}
	checkWrites := func() {
		check()
		r.requireNumbers("/counter", r.counted("counter"))
	}
	mirroring := killPoint{"swap", func() bool {
		xml, _ := own.virt.virsh("dumpxml", instance)
		return strings.Contains(xml, "<mirror")
	}}
	ended := killPoint{"removal", func() bool {
		v, _ := r.look(name)
		return v.Migration != "migrating"
	}}
	boot := r.bootID()
	r.killAt(killPoint{"creation", func() bool { return true }}, begin, checkWrites, 0)
	r.killAt(mirroring, begin, checkWrites, 0, 1, 3)
	r.killAt(ended, begin, checkWrites, 0)
	require.Equal(t, boot, r.bootID(), "the guest was restarted")

	name = "data"
	r.killAt(r.running("copy", "qemu-img convert"), begin, check, 0, 1, 2)
	r.attach("data")
	synced := r.counted("counter")
	r.do("stop", "SHUTOFF")
	r.killAt(r.running("copy for a stopped guest", "qemu-img convert"), begin, check, 0)
	r.detach("data")
	for tries, failed := 0, false; !failed; tries++ { // a quick copy may end before its host is lost
		require.Less(t, tries, 5, "the loss of the hosts has failed no move")
		begin()
		r.loseHostsAt(r.running("copy", "qemu-img convert"))
		failed = r.moved(name).Migration == "error"
		check()
	}
	r.do("start", "ACTIVE")
	r.bootID()
	device = r.attach("data")
	r.requireNumbers("/counter", synced)
	require.Equal(t, want, r.digest(device), "the data of %s", device)

	r.os("server delete --wait " + residentName)
	r.os("volume delete root data")
	r.requireNothingLeft()
}

// scratchFile returns the beginning of the file in which a client prepares an image.
func (f *site) scratchFile(image string) (head []byte, exists bool) {
	for _, a := range f.clients {
		paths, _ := filepath.Glob(filepath.Join(a.state, "*", "snapshot-"+image))
		for _, path := range paths {
			if file, err := os.Open(path); err == nil {
				defer file.Close()
				head, _ = io.ReadAll(io.LimitReader(file, 8))
				return head, true
			}
		}
	}
	return nil, false
}

// TestKilledVolumeWorkOfBackups kills processes at each step of an incremental backup, and of the restore of
// the resulting chain. All work must succeed.
func TestKilledVolumeWorkOfBackups(t *testing.T) {
	t.Parallel()
	r := newSiteWithStores(t, false)
	r.boot("--image guest")
	r.create("data", "--size 1 --type local")
	r.create("restored", "--size 1 --type local")
	r.os("quota set --backups 20 " + r.os("token issue -f value -c project_id"))
	device := r.attach("data")
	r.fill(device)
	id, links := r.beginBackup("data", `"incremental": false`), 0
	r.awaitBackup(id)

	begin := func() { // each link has a block that no later one has
		r.fill(device)
		links++
		r.shell.run(fmt.Sprintf("dd if=/tmp/block of=%s bs=1M seek=%d conv=fsync 2>/dev/null", device, 64+links))
		id = r.beginBackup("data", `"incremental": true`)
	}
	check := func() { r.awaitBackup(id) }
	r.killAt(killPoint{"export", func() bool {
		_, exists := r.scratchFile(id)
		return exists
	}}, begin, check, 0)
	r.killAt(killPoint{"comparison", func() bool {
		head, _ := r.scratchFile(id)
		return len(head) > 0
	}}, begin, check, 1)
	r.killAt(killPoint{"upload", func() bool { // the hash of the data is the last part of the index
		head, _ := r.scratchFile(id + ".index")
		return len(bytes.Trim(head, "\x00")) > 0
	}}, begin, check, 0, 2)
	begin()
	check()
	want := r.digest(device)

	full, seen := r.running("full backup", "qemu-img convert"), false
	increments := killPoint{"increments", func() bool {
		now := full.reached()
		if v, _ := r.look("restored"); !seen && !now && v.Status == "available" { // it was too quick to be seen
			r.beginRestore(id, "restored")
		}
		seen = seen || now
		return seen && !now
	}}
	restore := func() {
		seen = false
		r.beginRestore(id, "restored")
	}
	r.killAt(increments, restore, func() { r.requireDigest("restored", want) }, 0, 1)

	r.os("server delete --wait " + residentName)
	r.os("volume delete data restored")
	r.requireNothingLeft()
	_, left := r.scratchFile("*")
	require.False(t, left, "a file of a backup is left")
}
