//go:build linux

package libvirt

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Running guests of the releases have their sockets in directories of up to 58 bytes.
func TestSocketsOfShortDirectoriesKeepTheirPaths(t *testing.T) {
	t.Parallel()
	short := newFolder("/"+strings.Repeat("x", 57), uuid.NewV4().String())
	require.Equal(t, short.path(), short.sockets())
	long := newFolder("/"+strings.Repeat("x", 58), uuid.NewV4().String())
	require.NotEqual(t, long.path(), long.sockets())
	require.Equal(t, "/old/ttyS3.sock /old/disk",
		long.movePaths(long.sockets()+"/ttyS3.sock "+long.file("disk"), &destination{Folder: "/old"}))
}

func TestLongInstancesDir(t *testing.T) {
	t.Parallel()
	long := filepath.Join(realBed(t).dir, strings.Repeat("x", 120))
	m := newMove(t, nil, map[string]any{"instances_dir": long})
	id := m.spec.InstanceID
	requireConsoles := func(h *testHost) {
		wantVNC(t, h.Driver, id)
		serial, err := h.ConsoleEndpoint(t.Context(),
			&driver.ConsoleEndpointRequest{InstanceID: id, Kind: driver.ConsoleSerial})
		must(t, err)
		conn, err := net.Dial("unix", serial.Socket)
		must(t, err)
		must(t, conn.Close())
	}
	m.prepare()
	require.Empty(t, result(m.begin()))
	must(t, m.to.FinishMigration(t.Context(), m.req))
	requireConsoles(m.to)

	// A reboot empties /run.
	m.to.stop(m.spec)
	must(t, os.Remove(filepath.Dir(newFolder(long, id).sockets())))
	m.to.restart()
	must(t, m.to.Start(t.Context(), &next(m.spec).InstanceRef))
	requireConsoles(m.to)

	m.from, m.to = m.to, m.from
	m.spec.Generation++
	require.Empty(t, result(m.check().begin()))
	m.requireArrived()
	requireConsoles(m.to)
}

// QEMU can write its folder, and so can a host that shares the storage.
func TestLinksInAFolderAreNotFollowed(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	id, f := spec.InstanceID, h.guest(spec).folder
	plant := func(target, name string) {
		must(t, removeFiles(name))
		must(t, os.Symlink(target, name))
	}
	secret, content := filepath.Join(t.TempDir(), "secret"), strings.Repeat("secret\n", 1<<16)
	must(t, os.WriteFile(secret, []byte(content), 0o600))
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))

	plant(secret, f.consoleLog())
	_, err := h.ConsoleOutput(t.Context(), &driver.ConsoleOutputRequest{InstanceID: id})
	require.ErrorContains(t, err, "symbolic links")
	require.ErrorContains(t, boundLog(f.consoleLog(), collapseUnit), "symbolic links")

	if os.Geteuid() == 0 { // any other agent has the rights of QEMU
		request := &driver.ConsoleEndpointRequest{InstanceID: id, Kind: driver.ConsoleVNC}
		before, err := h.ConsoleEndpoint(t.Context(), request)
		must(t, err)
		vnc, err := os.Stat(f.vncSocket())
		must(t, err)
		plant(h.bed.socket, f.vncSocket())
		after, err := os.Stat(before.Socket)
		must(t, err)
		require.True(t, os.SameFile(vnc, after), "the socket can be replaced before the agent connects")
		_, err = h.ConsoleEndpoint(t.Context(), request)
		require.ErrorContains(t, err, "is no socket")
	}

	h.stop(spec)
	require.ErrorContains(t, h.Start(t.Context(), &next(spec).InstanceRef), "is a symbolic link")
	must(t, removeFiles(f.consoleLog(), f.vncSocket()))
	revert := next(spec)
	kept := keptBy(f, revert.OperationID)
	must(t, os.Mkdir(filepath.Dir(kept), 0o700))
	plant(filepath.Dir(secret), kept)
	require.ErrorContains(t, h.RevertResize(t.Context(), revert), "is a symbolic link")
	require.True(t, hasContent(secret, content))
	must(t, h.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: next(spec).InstanceRef, DestroyDisks: true}))
	require.Empty(t, h.files())
}
