//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// resident is a real guest on a site, with a file on its root disk that must never be lost.
type resident struct {
	*site
	s     *stock
	shell *shell
}

const residentName = "resident"

// newResident starts a site with two hosts and boots a guest with a floating IP. Its image gets the
// properties, which are written KEY=VALUE.
func newResident(t *testing.T, servers int, properties ...string) *resident {
	t.Helper()
	f := newSite(t, servers, 2)
	r := &resident{site: f, s: f.stock(f.servers[0])}
	r.s.quick = true
	key := f.prepareGuests(r.s)
	for _, property := range append(properties, "hw_qemu_guest_agent=yes") {
		r.s.run("image", "set", "--property", property, "guest")
	}
	r.s.run("flavor", "create", "--ram", "160", "--disk", "2", "--vcpus", "2",
		"--property", "hw:vif_multiqueue_enabled=true", "large")
	r.s.run("server", "create", "--image", "guest", "--flavor", "small", "--key-name", "k", "--network", "red",
		"--config-drive", "true", residentName)
	waitBooted(r.s, residentName, "source=config-drive")
	r.shell = f.floatingIP(r.s, residentName, key)
	r.shell.run("echo kept >/kept && sync")
	return r
}

// do runs "openstack server" with the words of command, and waits for the status.
func (r *resident) do(command, status string) {
	r.t.Helper()
	args := append([]string{"--os-compute-api-version", "2.87", "server"}, strings.Fields(command)...)
	r.s.run(append(args, residentName)...)
	r.waitIdle()
	r.s.waitStatus(residentName, status, time.Minute)
}

// waitIdle waits until no operation is under way.
func (r *resident) waitIdle() {
	r.t.Helper()
	eventually(r.t, 5*time.Minute, "the operations have ended", func() error {
		op, err := r.operation()
		if err == nil && op != nil {
			err = fmt.Errorf("%+v", *op)
		}
		return err
	})
}

// bootID waits until the guest answers, and returns an id that changes with each boot.
func (r *resident) bootID() (id string) {
	r.t.Helper()
	eventually(r.t, 5*time.Minute, "the guest answers", func() (err error) {
		id, err = r.shell.try("cat /proc/sys/kernel/random/boot_id")
		return err
	})
	return id
}

// hosts returns the agent of the guest's host and that of the other one.
func (r *resident) hosts() (own, other *agent) {
	r.t.Helper()
	if r.s.server(residentName).Host == r.clients[0].name {
		return r.clients[0], r.clients[1]
	}
	return r.clients[1], r.clients[0]
}

// requireOneGuest waits until the guest runs on its host, with its file, and the other host has
// nothing of it.
func (r *resident) requireOneGuest() {
	r.t.Helper()
	own, other := r.hosts()
	v := r.s.server(residentName)
	eventually(r.t, 3*time.Minute, "one running guest", func() error {
		return errors.Join(own.virt.holds(v, true), other.virt.holds(v, false))
	})
	r.bootID()
	require.Equal(r.t, "kept", r.shell.run("cat /kept"))
}

// size returns the guest's processors, the queues of its interface, and the size of its root file
// system in whole GiB.
func (r *resident) size() string {
	r.t.Helper()
	r.bootID()
	return r.shell.run(`echo $(nproc) $(ls /sys/class/net/eth0/queues | grep -c rx) ` +
		`$(df -m / | awk 'NR == 2 { print int($2 / 1024 + 0.5) }')`)
}

// TestLifeOfARealGuest takes one guest through the operations that change its disks or its host.
func TestLifeOfARealGuest(t *testing.T) {
	t.Parallel()
	r := newResident(t, 1)
	require.Regexp(t, `^instance-[0-9a-f]{8}$`, r.s.server(residentName).Domain)
	for _, check := range []func(){r.checkLiveMigration, r.checkResize, r.checkResume, r.checkHostReboot,
		r.checkQuiescedSnapshot, r.checkRescue, r.checkRebuild, r.checkMultiqueue} {
		check()
	}
	v := r.s.server(residentName)
	r.s.run("server", "delete", "--wait", residentName)
	for _, a := range r.clients {
		require.NoError(t, a.virt.holds(v, false))
	}
}

// checkLiveMigration moves the guest there and back while it counts into a file and pings.
func (r *resident) checkLiveMigration() {
	boot := r.bootID()
	r.shell.run(`setsid sh -c 'i=0; while :; do echo $((i += 1)) >>/counter; sync; sleep 0.1; done' ` +
		`>/dev/null 2>&1 </dev/null &`)
	pings := r.shell.startPings(r.wire.outside())
	for range 2 {
		_, other := r.hosts()
		r.do("migrate --live-migration", "ACTIVE")
		require.Equal(r.t, other.name, r.s.server(residentName).Host)
		r.requireOneGuest()
	}
	require.Equal(r.t, boot, r.bootID(), "the guest was restarted")
	numbers := strings.Fields(r.shell.run("sync; echo 3 >/proc/sys/vm/drop_caches; cat /counter"))
	require.NotEmpty(r.t, numbers)
	for i, n := range numbers {
		require.Equal(r.t, strconv.Itoa(i+1), n, "the counter has a gap")
	}
	r.t.Logf("live migration lost at most %d pings in a row, at ten per second", pings.longestGap())
}

func (r *resident) checkResize() {
	own, _ := r.hosts()
	require.Equal(r.t, "1 1 1", r.size())
	r.do("resize --flavor large", "VERIFY_RESIZE")
	require.Equal(r.t, "2 2 2", r.size())
	r.shell.run("touch /after-resize && sync")
	r.do("resize revert", "ACTIVE")
	require.Equal(r.t, "1 1 1", r.size())
	require.Equal(r.t, own.name, r.s.server(residentName).Host)
	r.shell.refuse("test -e /after-resize")
	r.requireOneGuest()

	r.do("migrate", "VERIFY_RESIZE")
	r.do("migration confirm", "ACTIVE")
	require.NotEqual(r.t, own.name, r.s.server(residentName).Host)
	r.requireOneGuest()
}

// checkResume resumes the guest behind the agent's back. libvirt reports its start while it is paused.
func (r *resident) checkResume() {
	r.do("suspend", "SUSPENDED")
	own, _ := r.hosts()
	_, err := own.virt.virsh("start", r.s.server(residentName).Domain)
	require.NoError(r.t, err)
	r.bootID()
	r.s.waitStatus(residentName, "ACTIVE", time.Minute)
}

// checkHostReboot cuts the power of the guest's host. All simulated hosts share one kernel, so the
// test changes the boot that the agent remembers.
func (r *resident) checkHostReboot() {
	own, _ := r.hosts()
	boot := r.bootID()
	own.kill()
	own.killPlugins()
	own.virt.powerCycle()
	require.NoError(r.t, os.WriteFile(filepath.Join(own.state, "host-id.boot"), []byte("earlier"), 0o600))
	own.start()
	r.requireOneGuest()
	require.NotEqual(r.t, boot, r.bootID())
	r.s.waitStatus(residentName, "ACTIVE", time.Minute)
}

// checkQuiescedSnapshot leaves a file in the guest's page cache only. checkRebuild finds it in the
// snapshot.
func (r *resident) checkQuiescedSnapshot() {
	r.shell.run("pidof qemu-ga || /etc/init.d/guest-agent")
	r.s.run("server", "set", "--password", "moved-s3cret", residentName)
	r.shell.run(hasPassword("moved-s3cret"))
	r.shell.run("cd /proc/sys/vm && echo 0 >dirty_writeback_centisecs && echo cached >/cached")
	r.s.run("server", "image", "create", "--name", "snap", "--wait", residentName)
	r.waitIdle()
	r.shell.run("touch /after-snapshot && sync")
}

func (r *resident) checkRescue() {
	r.do("rescue --password rescue-s3cret", "RESCUE")
	r.bootID()
	r.shell.run(hasPassword("rescue-s3cret"))
	r.shell.refuse("test -e /kept")
	require.Equal(r.t, "kept",
		r.shell.run("mkdir /own; mount /dev/vdb2 /own; touch /own/repaired && sync && cat /own/kept"))
	r.do("unrescue", "ACTIVE")
	r.requireOneGuest()
	r.shell.run("test -e /repaired")
}

// checkRebuild reaches the rebuilt guest at its old address, with its old key.
func (r *resident) checkRebuild() {
	r.do("rebuild --image snap", "ACTIVE")
	r.requireOneGuest()
	require.Equal(r.t, "cached", r.shell.run("cat /cached"))
	r.shell.refuse("test -e /after-snapshot")
}

// checkMultiqueue moves a guest with two queues to a host where its tap device is made with one.
func (r *resident) checkMultiqueue() {
	r.do("resize --flavor large", "VERIFY_RESIZE")
	r.do("resize confirm", "ACTIVE")
	boot := r.bootID()
	r.do("migrate --live-migration", "ACTIVE")
	r.requireOneGuest()
	require.Equal(r.t, boot, r.bootID(), "the guest was restarted")
	require.Equal(r.t, "2 2 2", r.size())
}
