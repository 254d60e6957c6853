//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
)

// externalCinder is Debian's Cinder with two back ends on one Ceph: the pools volumes and fast.
type externalCinder struct {
	t        *testing.T
	ceph     *cephtest.Cluster
	endpoint string
	// server and client are configuration files for agents that use it.
	server, client string
}

// startCinder starts Ceph at an address, and a Cinder that uses the Identity service of a server.
func startCinder(t *testing.T, ip string, identity *agent) *externalCinder {
	t.Helper()
	c := &externalCinder{t: t, ceph: cephtest.StartAt(t, ip)}
	user, auth := "client."+c.ceph.User, identity.url()+"/identity/v3"
	c.ceph.Admin(t, "ceph", "osd", "pool", "create", "fast", "4")
	c.ceph.Admin(t, "ceph", "auth", "caps", user, "mon", "profile rbd", "osd", "profile rbd", "mgr", "profile rbd")
	url, _ := startExternal(t, "cinder", auth, "kilonova", servicePassword, "service", c.ceph.ConfigFile,
		c.ceph.Keyring, c.ceph.User, c.ceph.Pool, "fast")
	c.endpoint = url + "/v3"
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "cinder.hcl")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	c.server = file(fmt.Sprintf(`server {
  volume {
    mode          = "cinder"
    endpoint      = %q
    auth_url      = %q
    username      = "kilonova"
    password_file = %q
    project       = "service"
  }
}`, c.endpoint, auth, file(servicePassword)))
	c.client = file(fmt.Sprintf("client {\n ceph_key_files = { \"457eb676-33da-42ec-9a8c-9293d545c337\" = %q }\n}",
		file(c.ceph.Admin(t, "ceph", "auth", "get-key", user))))
	return c
}

// configure makes an agent use the Cinder.
func (c *externalCinder) configure(a *agent) {
	file := c.client
	if strings.HasPrefix(a.name, "server") {
		file = c.server
	}
	a.args = append(a.args, "-config", file)
}

// prepare creates the service user, and the types slow and fast.
func (c *externalCinder) prepare(admin *stock) {
	for _, line := range []string{"project create --or-show service", "role create --or-show service",
		"user create --project service --password " + servicePassword + " kilonova",
		"role add --user kilonova --project service admin", "role add --user kilonova --project service service",
		"volume type create --property volume_backend_name=volumes slow",
		// If only the back end differed, the RBD driver would copy a volume in use without a swap.
		"volume type create --property volume_backend_name=fast --property test:tier=fast fast"} {
		admin.run(strings.Fields(line)...)
	}
}

// attachments waits until Cinder has attachments with these statuses and no others, and returns their ids.
func (c *externalCinder) attachments(admin *cloud, want ...string) (ids []string) {
	c.t.Helper()
	eventually(c.t, 3*time.Minute, fmt.Sprint("Cinder has the attachments ", want), func() error {
		var list struct{ Attachments []struct{ ID, Status string } }
		err := admin.get(c.endpoint+"/attachments?all_tenants=1", &list)
		var got []string
		ids = nil
		for _, a := range list.Attachments {
			ids, got = append(ids, a.ID), append(got, a.Status)
		}
		if err == nil && fmt.Sprint(got) != fmt.Sprint(want) {
			err = fmt.Errorf("it has %v", got)
		}
		return err
	})
	return ids
}

// newCinderSite starts a site with two hosts whose guests use a Cinder.
func newCinderSite(t *testing.T) (*volumeSite, *externalCinder) {
	t.Helper()
	var c *externalCinder
	f := newSite(t, 1, 2, func(f *site) {
		c = startCinder(t, f.wire.outside(), f.servers[0])
		for _, a := range append(f.servers, f.clients...) {
			c.configure(a)
		}
	})
	r := &volumeSite{resident: &resident{site: f, s: f.stock(f.servers[0])}}
	r.s.quick = true
	c.prepare(r.s)
	r.key = f.prepareGuests(r.s)
	return r, c
}

// TestWithCinder uses Debian's Cinder and Ceph in place of Kilonova's Block Storage service.
func TestWithCinder(t *testing.T) {
	t.Parallel()
	r, c := newCinderSite(t)
	code, _ := send(t, http.MethodGet, r.servers[0].url()+"/volume/v3/volumes", r.cloud.provider.Token())
	require.Equal(t, 404, code, "Kilonova must not serve a Block Storage API")
	r.boot("--image guest --availability-zone nova:host-1")
	r.create("data", "--size 1 --type slow")
	r.shell.run("echo written | dd conv=fsync of=" + r.attach("data"))
	_, err := r.cloud.send(http.MethodDelete, c.endpoint+"/attachments/"+c.attachments(r.cloud, "attached")[0], "")
	require.ErrorContains(t, err, "ConflictNovaUsingAttachment")
	r.detach("data")
	c.attachments(r.cloud)

	t.Log("an instance on the other host boots from a volume, and finds the data")
	r.os("server set --name first " + residentName)
	r.os("server stop first")
	r.boot("--image guest --boot-from-volume 1 --availability-zone nova:host-2")
	r.os("--os-compute-api-version 2.85 server volume update --delete-on-termination " + residentName + " " +
		r.os("volume list --status in-use -f value -c ID"))
	device := r.attach("data")
	require.Equal(t, "written", r.shell.run("head -n 1 "+device))
	r.shell.run(fmt.Sprintf("mke2fs -q %[1]s && mkdir /data && mount -t ext4 %[1]s /data", device))
	r.count("/data/numbers")
	r.os("--os-volume-api-version 3.42 volume set --size 2 data")
	r.shell.run(fmt.Sprintf("test $(blockdev --getsize64 %s) = %d", device, 2<<30))

	t.Log("Cinder moves the volume to another pool while the guest writes")
	r.os("volume set --type fast --retype-policy on-demand data")
	r.await("data", "migration_status", "success")
	require.Contains(t, r.os("server event list "+residentName), "swap_volume")
	r.await("data", "type", "fast")
	r.await("data", "status", "in-use")
	c.attachments(r.cloud, "attached", "attached")
	r.requireNumbers("/data/numbers", r.counted("numbers"))
	if *long {
		r.moveWithCinder(c)
	}

	r.os("server delete --wait first " + residentName)
	c.attachments(r.cloud)
	eventually(t, time.Minute, "only the volume data is left", func() error {
		if left := r.os("volume list --all-projects -f value -c Name -c Status"); left != "data available" {
			return fmt.Errorf("there are %q", left)
		}
		return nil
	})
}

// moveWithCinder moves and restarts a guest that writes to /data/numbers and boots from a volume.
func (r *volumeSite) moveWithCinder(c *externalCinder) {
	r.do("migrate --live-migration", "ACTIVE")
	c.attachments(r.cloud, "attached", "attached")
	synced := r.counted("numbers")
	r.requireNumbers("/data/numbers", synced)
	restarted := func() {
		r.t.Helper()
		r.bootID()
		r.shell.run("mount -t ext4 /dev/vdb /data")
		r.requireNumbers("/data/numbers", synced)
		c.attachments(r.cloud, "attached", "attached")
	}
	r.do("reboot --hard", "ACTIVE")
	restarted()
	r.do("migrate", "VERIFY_RESIZE")
	r.do("migration revert", "ACTIVE")
	restarted()
	r.do("shelve", "SHELVED_OFFLOADED")
	c.attachments(r.cloud, "reserved", "reserved")
	r.do("unshelve", "ACTIVE")
	restarted()
}
