//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// movingVolume is a volume as the tests of moves see it.
type movingVolume struct {
	ID, Status string
	Type       string `json:"volume_type"`
	Pool       string `json:"os-vol-host-attr:host"`
	Migration  string `json:"migration_status"`
}

func (v movingVolume) store() string { return v.Pool[strings.Index(v.Pool, "#")+1:] }

// look returns the volume with a name. It is quicker than the stock client.
func (r *volumeSite) look(name string) (v movingVolume, err error) {
	var l struct{ Volumes []movingVolume }
	if err = r.cloud.get(volumeURL(r.cloud)+"volumes/detail?name="+name, &l); err == nil && len(l.Volumes) != 1 {
		return v, fmt.Errorf("%d volumes have the name %s", len(l.Volumes), name)
	} else if err == nil {
		v = l.Volumes[0]
	}
	return v, err
}

func (r *volumeSite) idOf(name string) string {
	r.t.Helper()
	v, err := r.look(name)
	require.NoError(r.t, err)
	return v.ID
}

// beginRetype asks for a move to the store of a type. It waits until the last move has been cleaned up.
func (r *volumeSite) beginRetype(name, to string) {
	r.t.Helper()
	body, _ := json.Marshal(map[string]any{"os-retype": map[string]string{"new_type": to,
		"migration_policy": "on-demand"}})
	eventually(r.t, time.Minute, name+" begins to move", func() error {
		_, err := r.cloud.send(http.MethodPost, volumeURL(r.cloud)+"volumes/"+r.idOf(name)+"/action", string(body))
		return err
	})
}

// moved waits for the end of a move, and until only one store has data of the volume.
func (r *sharedSite) moved(name string) (v movingVolume) {
	r.t.Helper()
	eventually(r.t, 5*time.Minute, "the move of "+name+" ends", func() (err error) {
		if v, err = r.look(name); err == nil && v.Migration == "migrating" {
			err = fmt.Errorf("it is %+v", v)
		}
		return err
	})
	eventually(r.t, 2*time.Minute, "only one store has "+name, func() error {
		if have := r.storesWith(v.ID); !slices.Equal(have, []string{v.store()}) {
			return fmt.Errorf("%+v has data in %v", v, have)
		}
		return nil
	})
	return v
}

// storesWith returns the names of the stores that have data of a volume.
func (r *sharedSite) storesWith(id string) (stores []string) {
	if r.ceph != nil && strings.Contains(r.ceph.Admin(r.t, "rbd", "ls", r.ceph.Pool), id) {
		stores = append(stores, "ceph")
	}
	r.eachFile(id, func(store, _ string) { stores = append(stores, store) })
	return slices.Compact(stores)
}

// eachFile calls f with the files of a volume in the stores local and nfs.
func (r *sharedSite) eachFile(id string, f func(store, path string)) {
	look := func(store, dir string) {
		_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() && strings.Contains(path, id) {
				f(store, path)
			}
			return nil
		})
	}
	for _, a := range r.clients {
		look("local", filepath.Join(a.state, "volumes"))
	}
	look("nfs", r.dir)
}

// requireThin checks that no copy of a volume of 1 GiB takes a quarter of that.
func (r *sharedSite) requireThin(name string) {
	r.t.Helper()
	v, err := r.look(name)
	require.NoError(r.t, err)
	if v.store() == "ceph" {
		require.Regexp(r.t, ` 1 GiB +[12]?\d?\d MiB`, r.ceph.Admin(r.t, "rbd", "du", r.ceph.Pool+"/"+v.ID))
	}
	r.eachFile(v.ID, func(_, path string) {
		require.Less(r.t, diskspace.Allocated(path), int64(256<<20), path)
	})
}

// retype moves a volume to a store, by a type.
func (r *sharedSite) retype(name, to, store string) {
	r.t.Helper()
	began := time.Now()
	r.beginRetype(name, to)
	if v := r.moved(name); v.Migration != "success" || v.Type != to || v.store() != store {
		r.t.Fatalf("%s did not move to %s: %+v; messages: %s", name, store, v, r.messages())
	}
	r.t.Logf("%s moved to %s in %v", name, to, time.Since(began).Round(time.Millisecond))
}

// TestVolumeMovesBetweenStores moves a root volume and an encrypted one through all kinds of store, while
// their guest writes, is stopped and is offloaded.
func TestVolumeMovesBetweenStores(t *testing.T) {
	t.Parallel()
	r := newSharedSite(t)
	for _, store := range []string{"local", "ceph", "nfs"} {
		r.os("volume type create --encryption-provider luks --encryption-control-location front-end " +
			"--property volume_backend_name=" + store + " secret-" + store)
	}
	r.os("volume type set --property volume_backend_name=local double")
	r.create("root", "--size 1 --type local --image guest")
	r.create("locked", "--size 1 --type secret-ceph")
	r.boot("--volume root")
	device := r.attach("locked")
	mount := "mkdir -p /data && mount -t ext4 " + device + " /data"
	r.shell.run("mke2fs -q " + device + " && " + mount)
	r.count("/on-root")
	r.count("/data/on-locked")
	boot, serials := r.bootID(), r.shell.run("grep . /sys/block/vd*/serial")
	var synced [2]int
	requireAll := func() {
		t.Helper()
		r.requireNumbers("/on-root", synced[0])
		r.requireNumbers("/data/on-locked", synced[1])
		require.Equal(t, serials, r.shell.run("grep . /sys/block/vd*/serial"))
	}

	for _, move := range [][3]string{{"root", "ceph", "ceph"}, {"root", "double", "local"}, {"root", "nfs", "nfs"},
		{"locked", "secret-local", "local"}} {
		r.retype(move[0], move[1], move[2])
		synced = [2]int{r.counted("on-root"), r.counted("on-locked")}
		requireAll()
		if move[0] == "root" {
			r.requireThin("root")
		}
	}
	r.do("migrate --live-migration", "ACTIVE")
	requireAll()
	require.Equal(t, boot, r.bootID(), "the guest was restarted")

	r.do("stop", "SHUTOFF")
	r.retype("root", "local", "local")
	r.retype("root", "nfs", "nfs")
	r.retype("locked", "secret-nfs", "nfs")
	r.do("start", "ACTIVE")
	r.bootID()
	r.shell.run(mount)
	requireAll()

	r.do("shelve", "SHELVED_OFFLOADED")
	r.retype("root", "ceph", "ceph")
	r.retype("locked", "secret-local", "local")
	r.do("unshelve", "ACTIVE")
	r.bootID()
	r.shell.run(mount)
	requireAll()

	r.os("server delete --wait " + residentName)
	r.os("volume delete root locked")
	r.requireNothingLeft()
}
