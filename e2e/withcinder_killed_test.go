//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestCinderWithKilledServers uses a real Cinder as a user without privileges, with the fake driver.
func TestCinderWithKilledServers(t *testing.T) {
	if !*long {
		t.Skip("needs -long")
	}
	t.Parallel()
	var c *externalCinder
	f := fleetSpec{clients: 2, lease: 15 * time.Second, server: steadyLeader,
		clientFile: func(int) string { return "" }, clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		each: func(a *agent) {
			if c == nil {
				c = startCinder(t, "127.0.0.1", a)
			}
			c.configure(a)
		}}.start(t)
	admin := &volumeSite{resident: &resident{site: &site{fleet: f}, s: f.stock(f.servers[0])}}
	admin.s.quick = true
	c.prepare(admin.s)
	image, _ := f.prepare(f.cloud, make([]byte, 1<<20))
	admin.os("image set --public test")
	admin.os("flavor create --id small --ram 64 --disk 1 --vcpus 1 small")
	admin.s.run("volume", "type", "create", "--property", "multiattach=<is> True", "shared")
	(&operator{stock: admin.s}).anna()
	u := &cinderUser{cloud: login(t, f.servers[0].url(), "anna", "anna-s3cret", "web"), admin: admin, cinder: c,
		compute: f.servers[0].url() + "/compute/v2.1", image: image}

	u.snapshotsAndMultiattach()
	u.deleteAll()
	u.evacuateAndSwap()
	u.deleteAll()
	u.killWhileCreating()
	u.deleteAll()
}

// cinderUser is a member of a project. Her instances have only volumes that are deleted with them.
type cinderUser struct {
	*cloud
	admin          *volumeSite
	cinder         *externalCinder
	compute, image string
}

// post sends a request to Compute, and returns the id in the answer.
func (u *cinderUser) post(version, path, body string) string {
	u.t.Helper()
	answer, err := u.sendAt("compute "+version, http.MethodPost, u.compute+path, body)
	require.NoError(u.t, err)
	_, rest, _ := strings.Cut(strings.ReplaceAll(string(answer), " ", ""), `id":"`)
	return rest[:36]
}

// spec describes an instance whose root volume has a source.
func (u *cinderUser) spec(source, id string) string {
	return fmt.Sprintf(`{"server": {"name": "vm", "flavorRef": "small", "networks": "none", "block_device_mapping_v2": [
		{"source_type": %q, "uuid": %q, "destination_type": "volume", "volume_size": 1, "volume_type": "slow",
		"boot_index": 0, "delete_on_termination": true}]}}`, source, id)
}

func (u *cinderUser) boot(spec string) string {
	u.t.Helper()
	id := u.post("2.90", "/servers", spec)
	waitStatus(u.t, u.cloud, 3*time.Minute, "ACTIVE", id)
	return id
}

// deleteAll deletes all instances, and waits until Cinder has nothing left.
func (u *cinderUser) deleteAll() {
	u.t.Helper()
	for id := range strings.FieldsSeq(u.admin.os("server list --all-projects -f value -c ID")) {
		u.admin.os("server delete " + id)
	}
	u.cinder.attachments(u.admin.cloud)
	u.awaitVolumes(0)
}

// awaitVolumes waits until Cinder has exactly kept volumes left.
func (u *cinderUser) awaitVolumes(kept int) {
	u.t.Helper()
	eventually(u.t, 4*time.Minute, "the volumes are deleted", func() error {
		left := strings.Fields(u.admin.os("volume list --all-projects -f value -c Status"))
		if len(left) != kept {
			return fmt.Errorf("there are %q, want %d", left, kept)
		}
		return nil
	})
}

func (u *cinderUser) snapshotsAndMultiattach() {
	first := u.boot(u.spec("image", u.image))
	image := u.post("2.90", "/servers/"+first+"/action", `{"createImage": {"name": "copy"}}`)
	snapshot := u.admin.os("volume snapshot list --all-projects -f value -c ID")
	u.admin.await("snapshot "+snapshot, "status", "available")
	second := u.boot(fmt.Sprintf(`{"server": {"name": "vm", "flavorRef": "small", "networks": "none", "imageRef": %q}}`,
		image))
	list, err := u.sendAt("compute 2.1", http.MethodGet, u.compute+"/os-snapshots", "")
	require.NoError(u.t, err)
	require.Contains(u.t, string(list), snapshot)

	shared := u.post("2.1", "/os-volumes", `{"volume": {"size": 1, "volume_type": "shared"}}`)
	u.admin.await(shared, "status", "available")
	want := []string{"attached", "attached"}
	for _, id := range []string{first, second} {
		u.post("2.90", "/servers/"+id+"/os-volume_attachments",
			fmt.Sprintf(`{"volumeAttachment": {"volumeId": %q, "delete_on_termination": true}}`, shared))
		want = append(want, "attached")
		u.cinder.attachments(u.admin.cloud, want...)
	}
	u.admin.os("server delete --wait " + second)
	u.cinder.attachments(u.admin.cloud, "attached", "attached")
	u.awaitVolumes(2) // Ceph cannot delete the snapshot before its clone, the second root volume, is gone
	_, err = u.sendAt("compute 2.1", http.MethodDelete, u.compute+"/os-snapshots/"+snapshot, "")
	require.NoError(u.t, err)
	eventually(u.t, time.Minute, "the snapshot is deleted", func() error {
		if left := u.admin.os("volume snapshot list --all-projects -f value"); left != "" {
			return fmt.Errorf("there is %q", left)
		}
		return nil
	})
}

// evacuateAndSwap kills the host of an instance, and then the leader during a swap.
func (u *cinderUser) evacuateAndSwap() {
	f, id := u.admin.fleet, u.boot(u.spec("image", u.image))
	old := u.cinder.attachments(u.admin.cloud, "attached")
	from, to := f.clients[0], f.clients[1]
	if !from.runsGuest(id) {
		from, to = to, from
	}
	from.kill()
	from.killPlugins()
	f.awaitCLI("down", "{{.status}}", "host", "status", from.name)
	f.cli("host", "fence", "-confirm-off", "-reason", "killed", from.name)
	f.cli("instance", "evacuate", id)
	f.awaitActive(id, to)
	require.NotEqual(u.t, old, u.cinder.attachments(u.admin.cloud, "attached"))

	volume := u.admin.os("volume list --all-projects -f value -c ID")
	u.admin.os("volume set --type fast --retype-policy on-demand " + volume)
	eventually(u.t, time.Minute, "the swap begins", func() error {
		actions, err := u.send(http.MethodGet, u.compute+"/servers/"+id+"/os-instance-actions", "")
		if err == nil && !strings.Contains(string(actions), "swap_volume") {
			err = fmt.Errorf("the actions are %s", actions)
		}
		return err
	})
	f.leader().restart()
	u.admin.await(volume, "migration_status", "success")
	u.admin.await(volume, "status", "in-use")
	u.cinder.attachments(u.admin.cloud, "attached")
}

// killWhileCreating kills all servers when the first of several requests has been answered.
func (u *cinderUser) killWhileCreating() {
	f, answered := u.admin.fleet, make(chan struct{}, 6)
	var wg sync.WaitGroup
	for range cap(answered) {
		wg.Go(func() {
			_, _ = u.send(http.MethodPost, u.compute+"/servers", u.spec("image", u.image))
			answered <- struct{}{}
		})
	}
	<-answered
	for _, a := range f.servers {
		a.restart()
	}
	wg.Wait()
	f.leader()
}
