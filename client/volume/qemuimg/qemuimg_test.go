package qemuimg

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const mib = 1 << 20

// begin returns a directory whose name needs quoting in QEMU's options.
func begin(t *testing.T) string {
	t.Parallel()
	if _, err := exec.LookPath(Program); err != nil {
		testtool.Missing(t, err.Error())
	}
	dir := filepath.Join(t.TempDir(), "a,b:c")
	require.NoError(t, os.Mkdir(dir, 0o700))
	return dir
}

func rawFile(t *testing.T, path string, data []byte) *driver.Volume {
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return &driver.Volume{File: &driver.FileVolume{Path: path, Format: "raw"}}
}

func content(t *testing.T, v *driver.Volume) []byte {
	path := filepath.Join(t.TempDir(), "content")
	require.NoError(t, Read(t.Context(), v, path, "raw"))
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return data
}

func TestWriteLeavesTheRest(t *testing.T) {
	dir := begin(t)
	data := append(bytes.Repeat([]byte{1}, mib), make([]byte, mib)...)
	image := filepath.Join(dir, "image")
	require.NoError(t, Read(t.Context(), rawFile(t, filepath.Join(dir, "raw"), data), image, "qcow2"))

	disk := rawFile(t, filepath.Join(dir, "disk"), bytes.Repeat([]byte{2}, 3*mib))
	require.NoError(t, Write(t.Context(), image, "qcow2", disk))
	require.True(t, bytes.Equal(append(data, bytes.Repeat([]byte{2}, mib)...), content(t, disk)))

	err := Write(t.Context(), image, "qcow2", rawFile(t, filepath.Join(dir, "small"), make([]byte, mib)))
	require.Equal(t, structs.KindInvalid, structs.KindOf(err), err)
}

func TestEncryption(t *testing.T) {
	dir := begin(t)
	data := bytes.Repeat([]byte("clear text 16 B."), mib/16)
	image := rawFile(t, filepath.Join(dir, "image"), data).File.Path
	disk := rawFile(t, filepath.Join(dir, "disk"), nil)
	require.NoError(t, CreateLUKS(t.Context(), disk.File.Path, mib, []byte("right")))

	disk.Encryption = &driver.VolumeEncryption{Format: "luks", Passphrase: []byte("wrong")}
	require.Equal(t, structs.KindInvalid, structs.KindOf(Write(t.Context(), image, "raw", disk)))
	disk.Encryption.Passphrase = []byte("right")
	require.NoError(t, Write(t.Context(), image, "raw", disk))
	require.True(t, bytes.Equal(data, content(t, disk)))

	disk.Encryption = nil
	stored := content(t, disk)
	require.True(t, bytes.HasPrefix(stored, []byte("LUKS")))
	require.False(t, bytes.Contains(stored, data[:16]))
}

func TestImagesCannotNameOtherFiles(t *testing.T) {
	dir := begin(t)
	secret := rawFile(t, filepath.Join(t.TempDir(), "secret"), make([]byte, mib)).File.Path
	disk := rawFile(t, filepath.Join(dir, "disk"), make([]byte, mib))
	for _, option := range []string{"backing_fmt=raw,backing_file=", "data_file="} {
		image := filepath.Join(dir, "image")
		_, err := run(t.Context(), Disk{}, "create", "-f", "qcow2", "-o", option+secret, image, "1M")
		require.NoError(t, err)
		require.ErrorContains(t, Write(t.Context(), image, "qcow2", disk), "which is not allowed")

		// A raw disk is never probed, whatever a guest has written to it.
		require.NoError(t, Write(t.Context(), image, "raw", disk))
		require.True(t, bytes.HasPrefix(content(t, disk), []byte("QFI")))
	}
}
