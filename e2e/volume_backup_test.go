//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// beginBackup asks for a backup of a volume, with further fields of JSON, and returns its id.
func (r *volumeSite) beginBackup(name, fields string) string {
	r.t.Helper()
	answer, err := r.cloud.send(http.MethodPost, volumeURL(r.cloud)+"backups",
		fmt.Sprintf(`{"backup": {"volume_id": %q, "force": true, %s}}`, r.idOf(name), fields))
	require.NoError(r.t, err)
	var made struct{ Backup struct{ ID string } }
	require.NoError(r.t, json.Unmarshal(answer, &made))
	return made.Backup.ID
}

func (r *volumeSite) backupStatus(id string) string {
	var shown struct{ Backup struct{ Status string } }
	_ = r.cloud.get(volumeURL(r.cloud)+"backups/"+id, &shown) // the status is then ""
	return shown.Backup.Status
}

func (r *volumeSite) awaitBackup(id string) {
	r.t.Helper()
	eventually(r.t, 3*time.Minute, "backup "+id+" is available", func() error {
		if status := r.backupStatus(id); status != "available" {
			return fmt.Errorf("it is %s; messages: %s", status, r.messages())
		}
		return nil
	})
}

// imageBytes returns the size of the images that the server keeps.
func (r *volumeSite) imageBytes() (size int64) {
	_ = filepath.WalkDir(filepath.Join(r.servers[0].dir, "server", "images", "sha512"),
		func(_ string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				if info, err := d.Info(); err == nil {
					size += info.Size()
				}
			}
			return nil
		})
	return size
}

// requireDigest attaches a volume, and compares its digest.
func (r *volumeSite) requireDigest(name, want string) {
	r.t.Helper()
	r.await(name, "status", "available")
	require.Equal(r.t, want, r.digest(r.attach(name)), name)
	r.detach(name)
}

// checkBackupChains makes a chain of backups in each kind of store, of a volume that a guest changes,
// and has the guest read what its links restore.
func (r *sharedSite) checkBackupChains() {
	t := r.t
	r.os("volume type set --property volume_backend_name=local secret")
	for _, kind := range []string{"secret", "ceph", "nfs"} {
		r.create(kind, "--size 1 --type "+kind)
		device := r.attach(kind)
		r.fill(device)
		before := r.imageBytes()
		r.awaitBackup(r.beginBackup(kind, `"incremental": false`))
		full := r.imageBytes() - before

		write := func(from string, mib int) string {
			r.shell.run(fmt.Sprintf("dd if=%s of=%s bs=1M count=1 seek=%d conv=fsync 2>/dev/null", from, device, mib))
			return r.digest(device)
		}
		atSnapshot := write("/dev/urandom", 80)
		r.os("volume snapshot create --force --volume " + kind + " " + kind)
		r.await("snapshot "+kind, "status", "available")
		r.os("--os-volume-api-version 3.42 volume set --size 2 " + kind)
		r.await(kind, "status", "in-use")
		atEnd := write("/dev/zero", 3)
		ofSnapshot := r.beginBackup(kind, fmt.Sprintf(`"incremental": true, "snapshot_id": %q`,
			r.os("volume snapshot show -f value -c id "+kind)))
		r.awaitBackup(ofSnapshot)
		last := r.beginBackup(kind, `"incremental": true`)
		r.awaitBackup(last)
		require.Less(t, r.imageBytes()-before-full, full/10, "the size of two increments")
		r.detach(kind)

		r.beginRestore(ofSnapshot, kind)
		r.requireDigest(kind, atSnapshot)
		r.os("volume delete --purge " + kind)
		_, err := r.cloud.send(http.MethodPost, volumeURL(r.cloud)+"backups/"+last+"/restore",
			`{"restore": {"name": "new"}}`)
		require.NoError(t, err)
		r.requireDigest("new", atEnd)
		r.os("volume delete new")
	}
	r.requireNothingLeft()
}

func (r *volumeSite) beginRestore(backup, name string) {
	r.t.Helper()
	_, err := r.cloud.send(http.MethodPost, volumeURL(r.cloud)+"backups/"+backup+"/restore",
		fmt.Sprintf(`{"restore": {"volume_id": %q}}`, r.idOf(name)))
	require.NoError(r.t, err)
}

// TestVolumeReimageFromAnInstance writes the image of an instance with a root volume to a volume of another type, and
// boots from that.
func TestVolumeReimageFromAnInstance(t *testing.T) {
	t.Parallel()
	r := newVolumeSite(t)
	r.create("root", "--size 1 --image guest")
	r.create("blank", "--size 2 --type double")
	r.boot("--volume root")
	r.shell.run("echo kept >/kept && sync")
	image := r.os("server image create -f value -c id --name saved " + residentName)
	r.await("snapshot "+r.os("volume snapshot list -f value -c ID"), "status", "available")
	r.os("server delete --wait " + residentName)

	_, err := r.cloud.send(http.MethodPost, volumeURL(r.cloud)+"volumes/"+r.idOf("blank")+"/action",
		fmt.Sprintf(`{"os-reimage": {"image_id": %q}}`, image))
	require.NoError(t, err)
	r.await("blank", "status", "available")
	require.Empty(t, r.os("volume backup list -f value"))
	r.boot("--volume blank")
	require.Equal(t, "kept", r.shell.run("cat /kept"))
}
