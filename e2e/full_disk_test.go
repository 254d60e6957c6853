//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/imagedata"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// Images stop at the reserve. When another program takes that too, users can still log in and delete.
func TestMemberCannotFillTheServers(t *testing.T) {
	t.Parallel()
	f := newLoadFleet(t, func(a *agent) {
		dir := filepath.Join(a.dir, "server")
		require.NoError(t, os.MkdirAll(dir, 0o700))
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=200m,mode=700"); err != nil {
			testtool.Missing(t, "cannot mount a small file system: "+err.Error())
		}
		t.Cleanup(func() {
			a.stop()
			require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH))
		})
	})
	var ids []string
	upload := func(size int) error {
		im, err := images.Create(t.Context(), f.cloud.image,
			images.CreateOpts{Name: "filler", DiskFormat: "raw", ContainerFormat: "bare"}).Extract()
		if err != nil {
			return err
		}
		ids = append(ids, im.ID)
		data := make([]byte, size)
		_, _ = rand.Read(data)
		return imagedata.Upload(t.Context(), f.cloud.image, im.ID, bytes.NewReader(data)).ExtractErr()
	}
	var err error
	for size := 32 << 20; size >= 128<<10; size /= 4 {
		for err = upload(size); err == nil; err = upload(size) {
		}
	}
	require.ErrorContains(t, err, "must keep 66 MiB")
	a := f.servers[0]
	require.Contains(t, f.awaitProblems(a, "disk-full"), "The data directory of server")
	createFlavor := func(name string) error {
		_, err := f.cloud.send(http.MethodPost, a.url()+"/compute/v2.1/flavors",
			fmt.Sprintf(`{"flavor": {"name": %q, "ram": 1, "vcpus": 1, "disk": 1}}`, name))
		return err
	}
	require.NoError(t, createFlavor("at-the-reserve"))

	filler := func(a *agent) string { return filepath.Join(a.dir, "server", "filler") }
	for _, a := range f.servers {
		require.ErrorIs(t, os.WriteFile(filler(a), make([]byte, 200<<20), 0o600), syscall.ENOSPC)
	}
	require.ErrorContains(t, createFlavor("refused"), "only logins and deletions")
	f.token = "" // so each command logs in
	for _, id := range ids {
		f.operate(a, "image delete "+id)
	}
	for _, a := range f.servers {
		f.awaitHealth(a)
	}
	eventually(t, 3*time.Minute, "room after the deletions", func() error { return createFlavor("later") })
	for _, a := range f.servers {
		require.NoError(t, os.Remove(filler(a)))
	}
	f.awaitProblems(a)
	require.NoError(t, upload(32<<20))
}
