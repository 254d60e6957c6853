//go:build e2e

package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// volumeSite is a site whose guests use volumes. The type double has two copies, and secret is
// encrypted.
type volumeSite struct {
	*resident
	key string
}

func newVolumeSite(t *testing.T, configure ...func(*site)) *volumeSite {
	t.Helper()
	return volumeSiteOf(newSite(t, 1, 2, configure...))
}

func volumeSiteOf(f *site) *volumeSite {
	f.t.Helper()
	r := &volumeSite{resident: &resident{site: f, s: f.stock(f.servers[0])}}
	r.s.quick = true
	r.key = f.prepareGuests(r.s)
	r.os("volume type create --property kilonova:copies=2 double")
	r.os("volume type create --encryption-provider luks --encryption-control-location front-end secret")
	return r
}

// subtest runs a test that shares the site and its guest. A failure leaves them in an unknown state, so it also ends
// the parent test.
func (r *volumeSite) subtest(name string, test func()) {
	parent := r.t
	passed := parent.Run(name, func(t *testing.T) {
		r.reportTo(t)
		test()
	})
	r.reportTo(parent)
	if !passed {
		parent.FailNow()
	}
}

// reportTo makes all parts of the site report their failures to t.
func (r *volumeSite) reportTo(t *testing.T) {
	r.t = t
	r.wire.t = t
	r.cloud.t = t
	r.s.t = t
	r.shell.t = t
	for _, a := range r.servers {
		a.t = t
	}
	for _, a := range r.clients {
		a.t, a.virt.t = t, t
	}
}

// os runs the stock client with the words of a line.
func (r *volumeSite) os(line string) string {
	r.t.Helper()
	return strings.TrimSpace(r.s.run(strings.Fields(line)...))
}

// await waits until a field of a volume, or of a "snapshot NAME" or "backup NAME", has a value.
func (r *volumeSite) await(what, field, value string) {
	r.t.Helper()
	words := strings.Fields("volume " + what)
	last := len(words) - 1
	eventually(r.t, 3*time.Minute, what+" is "+value, func() error {
		got, err := r.s.try(append(words[:last:last], "show", words[last], "-f", "value", "-c", field)...)
		if got = strings.TrimSpace(got); err == nil && got != value {
			err = fmt.Errorf("its %s is %q; messages: %s", field, got, r.messages())
		}
		return err
	})
}

func (r *volumeSite) messages() string {
	out, _ := r.s.try("--os-volume-api-version", "3.3", "volume", "message", "list", "-f", "value")
	return out
}

func (r *volumeSite) create(name, flags string) {
	r.t.Helper()
	r.os("volume create " + flags + " " + name)
	r.await(name, "status", "available")
}

func (r *volumeSite) boot(flags string) {
	r.t.Helper()
	r.os("server create --flavor small --key-name k --network red " + flags + " " + residentName)
	waitBooted(r.s, residentName, "")
	r.shell = r.floatingIP(r.s, residentName, r.key)
}

// attach returns the device of the volume in the guest, which finds it by its serial number.
func (r *volumeSite) attach(name string) string {
	r.t.Helper()
	r.os("server add volume " + residentName + " " + name)
	r.await(name, "status", "in-use")
	serial := r.os("volume show -f value -c id " + name)[:20]
	return "/dev/" + filepath.Base(filepath.Dir(r.shell.run("grep -l "+serial+" /sys/block/vd*/serial")))
}

func (r *volumeSite) detach(name string) {
	r.t.Helper()
	r.os("server remove volume " + residentName + " " + name)
	r.await(name, "status", "available")
}

// count makes the guest append numbers to a file, and note each that it has synced in its memory.
func (r *volumeSite) count(file string) {
	r.shell.run(fmt.Sprintf(`setsid sh -c 'i=0; while [ ! -e /tmp/stop ]; do echo $((i += 1)) >>%[1]s && sync && `+
		`echo $i >/tmp/%[2]s.new && mv /tmp/%[2]s.new /tmp/%[2]s; sleep 0.05; done' >/dev/null 2>&1 </dev/null &`,
		file, filepath.Base(file)))
}

// counted waits until the guest has synced more numbers to a file, and returns the last one.
func (r *volumeSite) counted(file string) (n int) {
	r.t.Helper()
	first := 0
	eventually(r.t, 2*time.Minute, "the guest writes to "+file, func() (err error) {
		n, err = strconv.Atoi(r.shell.run("cat /tmp/" + filepath.Base(file)))
		if first = cmp.Or(first, n); err == nil && n < first+2 {
			err = fmt.Errorf("it is at %d", n)
		}
		return err
	})
	return n
}

// requireNumbers reads a file from its disk. It must have all numbers up to least.
func (r *volumeSite) requireNumbers(file string, least int) {
	r.t.Helper()
	numbers := strings.Fields(r.shell.run("sync; echo 3 >/proc/sys/vm/drop_caches; head -n " + strconv.Itoa(least) +
		" " + file))
	require.Len(r.t, numbers, least)
	for i, n := range numbers {
		require.Equal(r.t, strconv.Itoa(i+1), n, "%s has a gap", file)
	}
}

// requireNothingLeft waits until no host has a file or a process of a volume.
func (r *volumeSite) requireNothingLeft() {
	r.t.Helper()
	eventually(r.t, 2*time.Minute, "nothing is left of the volumes", func() error {
		for _, a := range r.clients {
			files, _ := filepath.Glob(filepath.Join(a.state, "volumes", "*", "*"))
			if len(files)+len(a.daemonPIDs()) > 0 {
				return fmt.Errorf("%s has the files %v and the processes %v", a.name, files, a.daemonPIDs())
			}
		}
		return nil
	})
}

// daemonPIDs returns the storage daemons that the agent has started.
func (a *agent) daemonPIDs() []int { return a.childPIDs("qemu-storage-daemon ") }

func (a *agent) killDaemons() {
	for _, pid := range a.daemonPIDs() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}

// replaceDisk restarts a client with an empty store, and waits until it has a copy of the volume again.
func (r *volumeSite) replaceDisk(a *agent, name string) {
	r.t.Helper()
	store := filepath.Join(a.state, "volumes")
	a.kill()
	a.killDaemons()
	require.NoError(r.t, os.RemoveAll(store))
	a.start()
	eventually(r.t, 2*time.Minute, a.name+" has a new copy", func() error {
		if files, _ := filepath.Glob(filepath.Join(store, "*", "*")); len(files) == 0 {
			return fmt.Errorf("its store is empty; messages: %s", r.messages())
		}
		return nil
	})
	r.await(name, "replication_status", "enabled")
}

// TestVolumesOfARealGuest uses volumes with one copy, two copies and encryption while the guest
// writes to them.
func TestVolumesOfARealGuest(t *testing.T) {
	t.Parallel()
	r := newVolumeSite(t)
	r.boot("--image guest")
	devices := map[string]string{}
	for name, flags := range map[string]string{"one": "", "two": "--type double", "locked": "--type secret"} {
		r.create(name, "--size 1 "+flags)
		devices[name] = r.attach(name)
		r.shell.run(fmt.Sprintf("mke2fs -q %[1]s && mkdir /%[2]s && mount -t ext4 %[1]s /%[2]s", devices[name], name))
		r.count("/" + name + "/" + name)
	}
	requireAll := func() {
		t.Helper()
		for name := range devices {
			r.requireNumbers("/"+name+"/"+name, r.counted(name))
		}
	}

	for name, device := range devices {
		r.os("--os-volume-api-version 3.42 volume set --size 2 " + name)
		r.shell.run(fmt.Sprintf("test $(blockdev --getsize64 %s) = %d", device, 2<<30))
	}
	synced := r.counted("two")
	r.os("volume snapshot create --force --volume two moment")
	r.await("snapshot moment", "status", "available")
	r.create("past", "--snapshot moment")
	r.shell.run("mkdir /past && mount -t ext4 " + r.attach("past") + " /past")
	r.requireNumbers("/past/two", synced)
	r.shell.run("umount /past")
	r.detach("past")

	boot := r.bootID()
	r.do("migrate --live-migration", "ACTIVE")
	requireAll()
	r.checkVolumeMigration("one")
	requireAll()
	for _, a := range r.clients {
		a.killDaemons()
		a.restart()
	}
	requireAll()
	require.Equal(t, boot, r.bootID(), "the guest was restarted")

	r.shell.run("for v in one locked; do echo marker-of-$v >/$v/marker; done; sync")
	stored := func(text string) bool {
		return exec.Command("grep", "-rq", text, filepath.Join(r.clients[0].state, "volumes"),
			filepath.Join(r.clients[1].state, "volumes")).Run() == nil
	}
	require.True(t, stored("marker-of-one"))
	require.False(t, stored("marker-of-locked"), "the store has the plain text of an encrypted volume")
	r.checkBackup()

	r.os("server delete --wait " + residentName)
	r.os("volume delete --purge one two locked past restored")
	r.requireNothingLeft()
}

// checkVolumeMigration moves a volume in use to the other host. That needs no swap, which is refused as in
// Nova.
func (r *volumeSite) checkVolumeMigration(name string) {
	id := r.os("volume show -f value -c id " + name)
	attachment := r.cloud.compute.Endpoint + "servers/" + r.s.server(residentName).ID + "/os-volume_attachments/" + id
	_, err := r.cloud.send(http.MethodPut, attachment,
		fmt.Sprintf(`{"volumeAttachment": {"volumeId": %q}}`, r.os("volume show -f value -c id past")))
	require.ErrorContains(r.t, err, "is not migrating")

	to := r.clients[0].name + "@local#local"
	if r.os("volume show -f value -c os-vol-host-attr:host "+name) == to {
		to = r.clients[1].name + "@local#local"
	}
	r.os("volume migrate --host " + to + " " + name)
	r.await(name, "migration_status", "success")
	r.await(name, "os-vol-host-attr:host", to)
}

// checkBackup backs up the encrypted volume in use, and reads the restored one.
func (r *volumeSite) checkBackup() {
	synced := r.counted("locked")
	r.os("volume backup create --force --name saved locked")
	r.await("backup saved", "status", "available")
	r.create("restored", "--size 2 --type secret")
	// The stock client of Debian 12 sends this request, but cannot read any answer to it.
	_, err := r.cloud.send(http.MethodPost, volumeURL(r.cloud)+"backups/"+r.os("volume backup show -f value -c id saved")+
		"/restore", fmt.Sprintf(`{"restore": {"volume_id": %q}}`, r.os("volume show -f value -c id restored")))
	require.NoError(r.t, err)
	r.await("backup saved", "status", "available")
	r.await("restored", "status", "available")
	r.shell.run("mount -t ext4 " + r.attach("restored") + " /past")
	r.requireNumbers("/past/locked", synced)
}

// TestRootVolumeOutlivesItsHost boots from a volume with two copies, and replaces a disk before and
// while the guest uses it. Then it cuts the power of the guest's host, and finds every synced write after the
// evacuation.
func TestRootVolumeOutlivesItsHost(t *testing.T) {
	t.Parallel()
	r := newVolumeSite(t)
	r.create("root", "--size 1 --type double --image guest")
	r.replaceDisk(r.clients[0], "root")
	r.boot("--volume root")
	r.shell.run("echo kept >/kept && sync")
	r.count("/counter")
	own, other := r.hosts()
	r.replaceDisk(other, "root")
	synced := r.counted("counter")

	own.kill()
	own.killPlugins()
	own.killDaemons()
	own.virt.powerCycle()
	r.os("--os-compute-api-version 2.11 compute service set --down " + own.name + " nova-compute")
	began := time.Now()
	require.NoError(t, r.cloud.act(r.s.server(residentName).ID, `{"evacuate": {}}`))
	r.waitIdle()
	t.Logf("the guest ran on its new host %v after the request", time.Since(began).Round(time.Millisecond))
	require.Equal(t, other.name, r.s.server(residentName).Host)
	r.bootID()
	r.requireNumbers("/counter", synced)
	r.await("root", "replication_status", "error")

	own.start()
	r.os("--os-compute-api-version 2.11 compute service set --up " + own.name + " nova-compute")
	r.await("root", "replication_status", "enabled")
	r.do("shelve", "SHELVED_OFFLOADED")
	r.do("unshelve", "ACTIVE")
	r.requireOneGuest()
	r.do("migrate", "VERIFY_RESIZE")
	r.do("migration confirm", "ACTIVE")
	r.requireOneGuest()

	// The stock client does not know microversion 2.93, which overwrites a root volume.
	rebuild := `{"rebuild": {"imageRef": "` + strings.TrimSpace(r.os("image show -f value -c id guest")) + `"}}`
	action := r.cloud.compute.Endpoint + "servers/" + r.s.server(residentName).ID + "/action"
	_, err := r.cloud.sendAt("compute 2.93", http.MethodPost, action, rebuild)
	require.NoError(t, err)
	r.waitIdle()
	r.bootID()
	r.shell.refuse("test -e /kept")
	r.os("server delete --wait " + residentName)
	r.os("volume delete root")
	r.requireNothingLeft()
}
