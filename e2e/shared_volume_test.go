//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
)

// sharedSite is a volumeSite whose hosts also have the stores ceph and nfs. Each store has a type with its
// name.
type sharedSite struct {
	*volumeSite
	ceph *cephtest.Cluster // nil without that store
	dir  string            // of the store nfs
}

func newSharedSite(t *testing.T) *sharedSite { return newSiteWithStores(t, true) }

func newSiteWithStores(t *testing.T, withCeph bool) *sharedSite {
	t.Helper()
	r := &sharedSite{dir: t.TempDir()}
	stores, blocks := []string{"nfs", "local"}, fmt.Sprintf(`nfs "nfs" { dir = %q }`, r.dir)
	r.volumeSite = newVolumeSite(t, func(f *site) {
		if withCeph {
			r.ceph, stores = cephtest.StartAt(t, f.wire.outside()), append(stores, "ceph")
			blocks += fmt.Sprintf("\n ceph \"ceph\" {\n pool = %q\n config_file = %q\n keyring_file = %q\n }",
				r.ceph.Pool, r.ceph.ConfigFile, r.ceph.Keyring)
		}
		for _, a := range f.clients {
			path := filepath.Join(a.dir, "stores.hcl")
			require.NoError(t, os.WriteFile(path, []byte("client {\n volumes {\n "+blocks+"\n }\n}"), 0o600))
			a.args = append(a.args, "-config", path)
		}
	})
	for _, name := range stores {
		r.os("volume type create --property volume_backend_name=" + name + " " + name)
	}
	eventually(t, time.Minute, "all stores work", func() error {
		pools, err := r.cloud.send(http.MethodGet, volumeURL(r.cloud)+"scheduler-stats/get_pools", "")
		if err == nil && strings.Count(string(pools), "#") != len(stores)+1 {
			err = fmt.Errorf("the pools are %s", pools)
		}
		return err
	})
	return r
}

// TestAllStores starts Ceph and boots a guest once for its subtests. Each leaves the stores empty, and also runs alone.
func TestAllStores(t *testing.T) {
	t.Parallel()
	g := &groupTest{jobTest: &jobTest{sharedSite: newSharedSite(t)}}
	g.boot("--image guest")
	g.subtest("backup chains", g.checkBackupChains)
	g.subtest("managing", g.checkManaging)
	g.subtest("group snapshots", g.checkGroupSnapshots) // last, because it deletes the guest
}

// requireNothingLeft also looks into the shared stores.
func (r *sharedSite) requireNothingLeft() {
	r.t.Helper()
	r.volumeSite.requireNothingLeft()
	eventually(r.t, time.Minute, "the shared stores are empty", func() error {
		var left []string
		if r.ceph != nil {
			left = strings.Fields(r.ceph.Admin(r.t, "rbd", "ls", r.ceph.Pool))
		}
		_ = filepath.WalkDir(r.dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() && filepath.Dir(path) != r.dir { // the store's own files are at the top
				left = append(left, path)
			}
			return nil
		})
		if len(left) > 0 {
			return fmt.Errorf("they have %v", left)
		}
		return nil
	})
}

// TestVolumesInSharedStores boots a guest from Ceph and gives it a volume in a shared directory. In the end
// the guest is evacuated from a host on which it still runs.
func TestVolumesInSharedStores(t *testing.T) {
	t.Parallel()
	r := newSharedSite(t)
	r.os("image set --property hw_qemu_guest_agent=yes guest")
	r.create("root", "--size 1 --type ceph --image guest")
	r.create("data", "--size 1 --type nfs")
	r.boot("--volume root")
	device := r.attach("data")
	r.shell.run(fmt.Sprintf("mke2fs -q %[1]s && mkdir /data && mount -t ext4 %[1]s /data", device))
	r.count("/on-ceph")
	r.count("/data/on-nfs")
	for name, device := range map[string]string{"root": "/dev/vda", "data": device} {
		r.os("--os-volume-api-version 3.42 volume set --size 2 " + name)
		r.shell.run(fmt.Sprintf("test $(blockdev --getsize64 %s) = %d", device, 2<<30))
	}

	boot := r.bootID()
	r.do("migrate --live-migration", "ACTIVE")
	for _, a := range r.clients {
		a.killDaemons()
		a.restart()
	}
	r.requireNumbers("/on-ceph", r.counted("on-ceph"))
	r.requireNumbers("/data/on-nfs", r.counted("on-nfs"))
	require.Equal(t, boot, r.bootID(), "the guest was restarted")

	r.shell.run("touch /tmp/stop; while pgrep -f '[i]=0; while' >/dev/null; do sleep 0.1; done; rm /tmp/stop")
	r.checkFrozenImage()
	r.shell.run("umount /data")
	r.detach("data")
	r.checkFencing()

	r.os("server delete --wait " + residentName)
	r.os("volume delete --purge root data thawed")
	r.requireNothingLeft()
}

// checkFrozenImage leaves a file in the guest's page cache only, and finds it in the snapshot of its volume.
func (r *sharedSite) checkFrozenImage() {
	r.shell.run("/etc/init.d/guest-agent; cd /proc/sys/vm && echo 0 >dirty_writeback_centisecs && " +
		"echo cached >/data/cached")
	r.os("server image create --name frozen " + residentName)
	r.waitIdle()
	var snapshots []struct{ ID, Status string }
	require.NoError(r.t, json.Unmarshal([]byte(r.os("volume snapshot list -f json --volume data")), &snapshots))
	r.await("snapshot "+snapshots[0].ID, "status", "available")
	r.create("thawed", "--snapshot "+snapshots[0].ID)
	require.Equal(r.t, "cached", r.shell.run("mkdir /thawed && mount -t ext4 "+r.attach("thawed")+" /thawed && "+
		"cat /thawed/cached && umount /thawed"))
	r.detach("thawed")
}

// checkFencing evacuates the guest after a wrong statement that its host is off.
func (r *sharedSite) checkFencing() {
	r.count("/counter")
	synced := r.counted("counter")
	own, other := r.hosts()
	own.kill()
	own.killPlugins()
	r.os("--os-compute-api-version 2.11 compute service set --down " + own.name + " nova-compute")
	require.NoError(r.t, r.cloud.act(r.s.server(residentName).ID, `{"evacuate": {}}`))
	r.waitIdle()
	require.Equal(r.t, other.name, r.s.server(residentName).Host)
	eventually(r.t, time.Minute, "the old guest is paused by a refused write", func() error {
		if state, _ := own.virt.virsh("list"); !strings.Contains(state, "paused") {
			return fmt.Errorf("the old host has %s", state)
		}
		return nil
	})
	own.start()
	r.os("--os-compute-api-version 2.11 compute service set --up " + own.name + " nova-compute")
	r.bootID()
	r.requireNumbers("/counter", synced)
}
