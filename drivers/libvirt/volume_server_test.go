//go:build linux

package libvirt

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nbd"
	"github.com/kilonova-cloud/kilonova/plugins/consolelog"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const passphrase = "a passphrase of the tests"

// volumeServer serves a raw file over NBD, as the agent does with a volume.
type volumeServer struct {
	driver.Volume
	t       testing.TB
	file    string
	process *exec.Cmd
}

// volumeFile returns a path that QEMU can reach, and removes the file when the test ends.
func (b *testBed) volumeFile(t testing.TB) string {
	path := filepath.Join(b.dir, "volume-"+uuid.NewV4().String()[:8])
	t.Cleanup(func() { must(t, removeFiles(path)) })
	return path
}

// serve starts a server of a file. It is stopped when the test ends.
func (b *testBed) serve(t testing.TB, v driver.Volume, file string) *volumeServer {
	v.NBD = &driver.NBDVolume{Socket: b.volumeFile(t), Export: uuid.NewV4().String()}
	s := &volumeServer{Volume: v, t: t, file: file}
	t.Cleanup(s.kill)
	s.start()
	return s
}

// blankVolume serves 16 MiB of zeros.
func (b *testBed) blankVolume(t testing.TB, device string) *volumeServer {
	file := b.volumeFile(t)
	must(t, sparse(file, 16*mib))
	return b.serve(t, driver.Volume{ID: uuid.NewV4().String(), Device: device, BootIndex: -1}, file)
}

// rootVolume serves a copy of the guest image.
func (b *testBed) rootVolume(t testing.TB) *volumeServer {
	file := b.volumeFile(t)
	_, err := disktool.Run(t.Context(), "qemu-img", "convert", "-f", "qcow2", "-O", "raw", b.image, file)
	must(t, err)
	return b.serve(t, driver.Volume{ID: uuid.NewV4().String(), Device: "vda"}, file)
}

// encryptedVolume serves 16 MiB behind a LUKS header.
func (b *testBed) encryptedVolume(t testing.TB, device string) *volumeServer {
	file := b.volumeFile(t)
	eventually(t, bootTime, func() string { // qemu-img gives up when its measurement of the cipher is too short
		_, err := disktool.Run(t.Context(), "qemu-img", "create", "-f", "luks", "--object",
			"secret,id=s,data="+passphrase, "-o", "key-secret=s,iter-time=10", file, "16M")
		return strings.TrimPrefix(fmt.Sprint(err), "<nil>")
	})
	return b.serve(t, driver.Volume{ID: uuid.NewV4().String(), Device: device, BootIndex: -1,
		Encryption: &driver.VolumeEncryption{Format: "luks", Passphrase: []byte(passphrase)}}, file)
}

// elsewhere serves the same data under another socket and name, as another host does.
func (s *volumeServer) elsewhere(b *testBed) *volumeServer { return b.serve(s.t, s.Volume, s.file) }

func (s *volumeServer) start() {
	s.startWith("driver=file,locking=off,discard=unmap,filename=" + s.file)
}

// startFailing starts a server that answers each write with an error.
func (s *volumeServer) startFailing() {
	s.startWith("driver=raw,file.driver=blkdebug,file.inject-error.0.event=write_aio,file.image.driver=file," +
		"file.image.locking=off,file.image.filename=" + s.file)
}

func (s *volumeServer) startWith(node string) {
	s.process = exec.Command("sh", "-c", `umask 0; exec qemu-storage-daemon "$@"`, "-",
		"--blockdev", "node-name=n,"+node, "--nbd-server", "addr.type=unix,addr.path="+s.NBD.Socket,
		"--export", "type=nbd,id=e,node-name=n,writable=on,name="+s.NBD.Export)
	s.process.Stderr = os.Stderr
	must(s.t, s.process.Start())
	eventually(s.t, bootTime, func() string {
		_, err := nbd.Export{Network: "unix", Address: s.NBD.Socket, Name: s.NBD.Export}.Size(context.Background())
		return strings.TrimPrefix(fmt.Sprint(err), "<nil>")
	})
}

func (s *volumeServer) kill() {
	if s.process != nil {
		must(s.t, s.process.Process.Kill())
		_ = s.process.Wait() // it reports the signal
		s.process = nil
	}
}

// grow replaces the server by one of a larger file, and returns the file's size.
func (s *volumeServer) grow(by int64) int64 {
	s.kill()
	info, err := os.Stat(s.file)
	must(s.t, err)
	must(s.t, os.Truncate(s.file, info.Size()+by))
	s.start()
	return info.Size() + by
}

// blocks counts the blocks that writeBlocks has written without a gap.
func (s *volumeServer) blocks() (n int) {
	data, err := os.ReadFile(s.file)
	must(s.t, err)
	for ; len(data) > 0 && strings.TrimSpace(string(data[:512])) == fmt.Sprint("block ", n); n++ {
		data = data[512:]
	}
	return n
}

// awaitWrites returns when the guest has written a few more blocks.
func (s *volumeServer) awaitWrites() {
	s.t.Helper()
	want := s.blocks() + 3
	eventually(s.t, bootTime, func() string {
		if n := s.blocks(); n < want {
			return fmt.Sprintf("the guest has written %d blocks, not %d", n, want)
		}
		return ""
	})
}

// writeBlocks has the guest write numbered blocks to vdb and vdc, past its cache, until
// requireAllBlocks.
func (l *login) writeBlocks() {
	l.run(`put() { printf %-512s "block $i" | dd of=/dev/$1 seek=$i iflag=fullblock oflag=direct status=none; }`)
	l.run(`(i=0; while [ ! -e /tmp/stop ] && put vdb && put vdc; do i=$((i+1)); done; echo $i >/tmp/count) & true`)
}

// requireAllBlocks checks that no write has failed, and that vdb and vdc have each one.
func (l *login) requireAllBlocks(vdb *volumeServer) {
	l.t.Helper()
	l.require("[ ! -e /tmp/count ]")
	l.run("touch /tmp/stop; wait")
	l.require(fmt.Sprintf("[ $(cat /tmp/count) = %d ]", vdb.blocks()))
	l.run(`sum() { dd if=/dev/$1 count=$(cat /tmp/count) iflag=direct status=none | md5sum; }`)
	l.require(`[ "$(sum vdb)" = "$(sum vdc)" ] && ! dmesg | grep 'I/O error'`)
}

// require fails the test unless a command succeeds in the guest.
func (l *login) require(command string) {
	l.t.Helper()
	mark := uuid.NewV4().String()[:8]
	l.run(command + "; echo " + mark + "=$?")
	text := console(l.t, l.d, l.id)
	require.True(l.t, strings.Contains(text, mark+"=0"), "%s", consolelog.LastLines([]byte(text), 15))
}

// await waits until a condition of the shell holds in the guest.
func (l *login) await(condition string) {
	l.t.Helper()
	l.run("until " + condition + "; do usleep 100000; done")
}
