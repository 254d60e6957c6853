//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/stretchr/testify/require"
)

// checkManaging makes volumes of files and an RBD image, gives them back and takes them again. The
// agents or the server are killed in each job.
func (g *groupTest) checkManaging() {
	t := g.t
	image, host := g.newImage("data"), g.clients[0]
	for _, dir := range []string{g.dir, filepath.Join(host.state, "volumes")} {
		folder := filepath.Join(dir, "unmanaged.d")
		require.NoError(t, os.Mkdir(folder, 0o700))
		for _, format := range []string{"raw", "qcow2"} {
			require.NoError(t, exec.Command("qemu-img", "convert", "-f", "raw", "-O", format, image.path,
				filepath.Join(folder, "disk."+format)).Run())
		}
	}
	g.ceph.Admin(t, "rbd", "import", image.path, g.ceph.Pool+"/disk")
	type lane struct{ kind, pool, name, suffix, id string }
	lanes := []*lane{{kind: "ceph", pool: "shared@ceph", name: "disk"},
		{kind: "nfs", pool: "shared@nfs", name: "disk.raw", suffix: ".raw"},
		{kind: "nfs", pool: "shared@nfs", name: "disk.qcow2", suffix: ".raw"},
		{kind: "local", pool: host.name + "@local", name: "disk.raw", suffix: ".qcow2"},
		{kind: "double", pool: host.name + "@local", name: "disk.qcow2", suffix: ".qcow2"}}
	manage := func(victim *agent) {
		for _, l := range lanes {
			l.id = g.must(http.MethodPost, "manageable_volumes",
				`{"volume": {"host": %q, "ref": {"source-name": %q}, "volume_type": %q}}`, l.pool, l.name, l.kind)
		}
		victim.restart()
		g.leader()
		for _, l := range lanes {
			g.requireAvailable("volumes/" + l.id)
		}
	}
	manage(host)
	for _, l := range lanes {
		g.must(http.MethodPost, "volumes/"+l.id+"/action", `{"os-unmanage": null}`)
	}
	for _, a := range g.clients {
		a.restart()
	}
	for _, l := range lanes {
		g.awaitGone("volumes/" + l.id)
		l.name = "volume-" + l.id + l.suffix
	}
	manage(g.servers[0])
	for i, l := range lanes {
		g.must(http.MethodPost, "volumes/"+l.id+"/action",
			`{"os-volume_upload_image": {"image_name": "out-%d", "disk_format": "qcow2"}}`, i)
		g.await(l.id, "status", "available")
		g.requireData(fmt.Sprint("out-", i), image)
		g.os("volume delete " + l.id)
	}
	g.requireNothingLeft()
}
