package imagecache

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// qemuImg returns the path of qemu-img, which the test needs.
func qemuImg(t *testing.T) string {
	t.Helper()
	tool, err := exec.LookPath("qemu-img")
	if err != nil {
		testtool.Missing(t, err.Error())
	}
	return tool
}

// made returns a raw disk and the same disk in another format, which the real qemu-img has written.
func made(t *testing.T, format string) (raw, other []byte) {
	t.Helper()
	tool := qemuImg(t)
	raw = make([]byte, 4<<20)
	copy(raw[1<<20:], bytes.Repeat([]byte("kilonova"), 10_000))
	dir := t.TempDir()
	from, to := filepath.Join(dir, "raw"), filepath.Join(dir, "other")
	require.NoError(t, os.WriteFile(from, raw, 0o600))
	out, err := exec.Command(tool, "convert", "-f", "raw", "-O", qemuNames[format], from, to).CombinedOutput()
	require.NoError(t, err, string(out))
	return raw, read(t, to)
}

func TestConvert(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"qcow2", "vmdk", "vdi", "vhdx"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			raw, other := made(t, format)
			s := &source{}
			c := newCache(t, s, nil)
			img := image(s.add(other), len(other), format)
			var wg sync.WaitGroup
			for range 4 {
				wg.Go(func() {
					e, err := c.Get(t.Context(), img, []string{"raw"})
					if err != nil {
						t.Error(err)
						return
					}
					defer e.Release()
					if got, err := os.ReadFile(e.Path); err != nil || !bytes.Equal(got, raw) ||
						e.VirtualSize != int64(len(raw)) || e.Format != "raw" {
						t.Errorf("%+v %v", e, err)
					}
				})
			}
			wg.Wait()
			require.Equal(t, []string{img.SHA512 + ".raw"}, c.names(t, ""),
				"the original must be removed after the conversion")
			require.Empty(t, c.names(t, partialFolder))
			require.EqualValues(t, 1, s.fetches.Load())
		})
	}
}

func TestConvertForHyperV(t *testing.T) {
	t.Parallel()
	raw, qcow2 := made(t, "qcow2")
	s := &source{}
	c := newCache(t, s, nil)
	_, err := c.Get(t.Context(), image(s.add(qcow2), len(qcow2), "raw"), []string{"vhdx"})
	require.ErrorContains(t, err, "The image data is qcow2", "its conversion would be that of the true image")
	for _, format := range []string{"vhdx", "vhd"} {
		e, err := c.Get(t.Context(), image(s.add(qcow2), len(qcow2), "qcow2"), []string{format, "iso"})
		require.NoError(t, err)
		defer e.Release()
		data := read(t, e.Path)
		info, err := inspect.Inspect(bytes.NewReader(data), int64(len(data)))
		require.NoError(t, err)
		require.Equal(t, []any{format, int64(len(raw)), ""}, []any{info.Formats[0], info.VirtualSize, info.Unsafe})
		back := filepath.Join(t.TempDir(), "back")
		require.NoError(t, exec.Command("qemu-img", "convert", "-f", qemuNames[format], e.Path, back).Run())
		require.True(t, bytes.Equal(raw, read(t, back)), format)
	}
	e, err := c.Get(t.Context(), image(s.add(raw), len(raw), "iso"), []string{"vhdx", "vhd", "iso"})
	require.NoError(t, err)
	defer e.Release()
	require.Equal(t, "iso", e.Format)
}

func TestConvertToTheDriversFormat(t *testing.T) {
	t.Parallel()
	raw, vdi := made(t, "vdi")
	s := &source{}
	c := newCache(t, s, nil)
	e, err := c.Get(t.Context(), image(s.add(vdi), len(vdi), "vdi"), []string{"qcow2", "raw"})
	require.NoError(t, err)
	defer e.Release()
	require.Equal(t, "qcow2", e.Format)
	require.EqualValues(t, len(raw), e.VirtualSize)
	back := filepath.Join(t.TempDir(), "back")
	require.NoError(t, exec.Command("qemu-img", "convert", "-f", "qcow2", "-O", "raw", e.Path, back).Run())
	require.Equal(t, raw, read(t, back))
}

func TestWrongDiskFormatIsRefused(t *testing.T) {
	t.Parallel()
	made(t, "qcow2") // skips the test without qemu-img
	s, data := &source{}, bytes.Repeat([]byte("no qcow2"), 1000)
	c := newCache(t, s, nil)
	_, err := c.Get(t.Context(), image(s.add(data), len(data), "qcow2"), []string{"raw"})
	require.True(t, structs.IsKind(err, structs.KindInvalid), "%v", err)
	require.Contains(t, err.Error(), "not in qcow2 format")
	require.Empty(t, c.names(t, partialFolder))
}

func TestUnconvertedImagesNameNoOtherFiles(t *testing.T) {
	t.Parallel()
	get := func(data []byte, format string) error {
		s := &source{}
		img := image(s.add(data), len(data), format)
		img.VirtualSize = 4 << 20 // as Glance reports it
		e, err := newCache(t, s, nil).Get(t.Context(), img, []string{format})
		if err == nil {
			e.Release()
		}
		return err
	}
	for _, format := range linkable {
		_, data := made(t, format)
		require.NoError(t, get(data, format), format)
	}
	dir := t.TempDir()
	for _, args := range [][]string{{"flat", "-o", "subformat=monolithicFlat"},
		{"child", "-o", "subformat=streamOptimized", "-b", "flat", "-F", "vmdk"}} {
		path := filepath.Join(dir, args[0])
		out, err := exec.Command(qemuImg(t), slices.Concat([]string{"create", "-f", "vmdk"}, args[1:],
			[]string{path, "4M"})...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.ErrorContains(t, get(read(t, path), "vmdk"), "other files", args[0])
	}
	_, headless, _ := bytes.Cut(read(t, filepath.Join(dir, "flat")), []byte("\n")) // QEMU opens it all the same
	require.Equal(t, structs.KindInvalid, structs.KindOf(get(headless, "vmdk")))
}

// script creates a program that replaces qemu-img. A separate process writes the file: if this
// process had it open for writing, a process that a parallel test starts could inherit the file
// descriptor, and the program could not be executed ("text file busy").
func script(t *testing.T, body string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "qemu-img")
	require.NoError(t, os.Chmod(filepath.Dir(filepath.Dir(path)), 0o711)) // the program runs as another user
	cmd := exec.Command("sh", "-c", `cat > "$1" && chmod 755 "$1"`, "sh", path)
	cmd.Stdin = strings.NewReader("#!/bin/sh\n" + body)
	require.NoError(t, cmd.Run())
	return path
}

const answers = `case $1 in info) echo '{"virtual-size": 4096}'; exit 0;; measure) echo '{"required": 4096}'; exit 0;; esac
for last; do :; done
`

func TestConversionFailures(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		body string
		kind structs.Kind
		text string
	}{
		"too slow": {answers + "echo half > $last; exec sleep 60", structs.KindTimeout, "took longer than 1s"},
		"full disk": {answers + "echo half > $last; echo 'error while writing: No space left on device' >&2; exit 1",
			structs.KindNoCapacity, "is full"},
		"refused": {answers + "echo 'first' >&2; echo 'qemu-img: cannot' >&2; exit 1", structs.KindInvalid,
			"qemu-img: cannot"},
		"names others": {`echo '{"virtual-size": 1, "backing-filename": "/etc/shadow"}'`, structs.KindInvalid,
			"another file"},
		"flat extent": {
			`echo '{"virtual-size": 1, "format-specific": {"data": {"extents": [{"filename": "/etc/shadow"}]}}}'`,
			structs.KindInvalid, "another file"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, data := &source{}, []byte("vmdk bytes")
			cache := newCache(t, s, func(cfg *Config) {
				cfg.QemuImg, cfg.ConvertTimeout = script(t, c.body),
					time.Minute
			})
			if c.kind == structs.KindTimeout {
				cache.cfg.ConvertTimeout = time.Second
			}
			img := image(s.add(data), len(data), "vmdk")
			_, err := cache.Get(t.Context(), img, []string{"raw"})
			require.Equal(t, c.kind, structs.KindOf(err), "%v", err)
			require.Contains(t, err.Error(), c.text)
			require.Empty(t, cache.names(t, partialFolder))
			require.Equal(t, []string{img.SHA512 + ".img"}, cache.names(t, ""),
				"the original must remain for the next attempt")
			require.Zero(t, cache.pending)
		})
	}
}

func TestConversionIsNotRoot(t *testing.T) {
	t.Parallel()
	s, data := &source{}, []byte("vmdk bytes")
	c := newCache(t, s, func(cfg *Config) { cfg.QemuImg = script(t, answers+`id -u > $last`) })
	e, err := c.Get(t.Context(), image(s.add(data), len(data), "vmdk"), []string{"raw"})
	require.NoError(t, err)
	defer e.Release()
	require.Regexp(t, `^[1-9][0-9]*\n$`, string(read(t, e.Path)))
}

func TestConversionNeedsSpace(t *testing.T) {
	t.Parallel()
	s, data := &source{}, []byte("vmdk bytes")
	c := newCache(t, s, func(cfg *Config) {
		cfg.QemuImg = script(t, `case $1 in info) echo '{"virtual-size": 999999999999}';; *) exit 1;; esac`)
	})
	c.leave(t, func() int64 { return 1 << 30 })
	_, err := c.Get(t.Context(), image(s.add(data), len(data), "vmdk"), []string{"raw"})
	require.True(t, structs.IsKind(err, structs.KindNoCapacity), "%v", err)
	require.Contains(t, err.Error(), "convert image i to raw")
}

func TestHolesNeedNoSpaceInConversion(t *testing.T) {
	t.Parallel()
	qemuImg(t)
	s, data := &source{}, append([]byte("data"), make([]byte, 16<<20-4)...)
	c := newCache(t, s, nil)
	img := image(s.add(data), len(data), "raw")
	original, err := c.Get(t.Context(), img, []string{"raw"})
	require.NoError(t, err)
	defer original.Release()
	if st, err := os.Stat(original.Path); err != nil || onDisk(st) >= st.Size() {
		testtool.Missing(t, "the file system shows no holes")
	}
	c.leave(t, func() int64 { return 8 << 20 })
	converted, err := c.Get(t.Context(), img, []string{"qcow2"})
	require.NoError(t, err)
	converted.Release()
}

// TestDecompressionBomb checks that the size of a strongly compressed image is known before it is
// unpacked.
func TestDecompressionBomb(t *testing.T) {
	t.Parallel()
	tool := qemuImg(t)
	const inside = 32 << 20
	dir := t.TempDir()
	raw, packed := filepath.Join(dir, "raw"), filepath.Join(dir, "packed")
	require.NoError(t, os.WriteFile(raw, bytes.Repeat([]byte("boom"), inside/4), 0o600))
	out, err := exec.Command(tool, "convert", "-c", "-f", "raw", "-O", "qcow2", raw, packed).CombinedOutput()
	require.NoError(t, err, string(out))
	data := read(t, packed)
	require.Less(t, len(data), inside/50)
	s := &source{}
	c := newCache(t, s, nil)
	free := int64(inside / 2)
	c.leave(t, func() int64 { return free })
	img := image(s.add(data), len(data), "qcow2")
	_, err = c.Get(t.Context(), img, []string{"raw"})
	require.True(t, structs.IsKind(err, structs.KindNoCapacity), "%v", err)
	require.Contains(t, err.Error(), "33 MiB needed", "want the size of the unpacked disk")
	require.Equal(t, []string{img.SHA512 + ".img"}, c.names(t, ""))
	require.Empty(t, c.names(t, partialFolder))
	free = 2 * inside
	e, err := c.Get(t.Context(), img, []string{"raw"})
	require.NoError(t, err)
	e.Release()
	require.EqualValues(t, inside, e.VirtualSize)
}

func TestNoQemuImg(t *testing.T) {
	t.Parallel()
	s, data := &source{}, []byte("vmdk bytes")
	c := newCache(t, s, func(cfg *Config) { cfg.QemuImg = filepath.Join(t.TempDir(), "none") })
	_, err := c.Get(t.Context(), image(s.add(data), len(data), "vmdk"), []string{"raw"})
	require.True(t, structs.IsKind(err, structs.KindNotSupported), "%v", err)
	require.Contains(t, err.Error(), "install it")
}
