package inspect

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func gzipped(data []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(data)
	_ = w.Close()
	return out.Bytes()
}

func tarWith(name string) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	_ = w.WriteHeader(&tar.Header{Name: name})
	_ = w.Close()
	return out.Bytes()
}

func TestCheckUpload(t *testing.T) {
	t.Parallel()
	with := func(data []byte, texts map[int]string) []byte {
		for at, text := range texts {
			copy(data[at:], text)
		}
		return data
	}
	z, err := zstd.NewWriter(nil)
	require.NoError(t, err)
	defer z.Close()
	cut := with(iso(), map[int]string{0x8000: "\x01", 0x8050: "\x13", 0x8081: "\x08"})
	whole := append(bytes.Clone(cut), make([]byte, 2048)...)
	// The only partition of this disk ends after 8 sectors.
	partitioned := func(sectors int) []byte {
		return with(make([]byte, sectors*512), map[int]string{450: "\x83", 454: "\x01", 458: "\x07", 510: "\x55\xaa"})
	}
	changed := func(data []byte) []byte { return with(data, map[int]string{0: "?"}) }
	random := make([]byte, 1<<16)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	for name, c := range map[string]struct {
		data              []byte
		format, container string
		wrong             string
	}{
		"iso":                {whole, "iso", "bare", ""},
		"cut iso":            {cut, "iso", "bare", "or file system needs 38912"},
		"cut iso called raw": {cut, "raw", "bare", "is truncated"},
		"gzip":               {gzipped(qcow2(3, nil)), "raw", "bare", "is compressed with gzip, and would not boot as raw"},
		"gzip called ami":    {gzipped(make([]byte, 4096)), "ami", "ami", "is compressed with gzip"},
		"damaged gzip":       {[]byte("\x1f\x8b\x08"), "raw", "bare", "is compressed with gzip"},
		"declared gzip":      {gzipped(qcow2(3, nil)), "raw", "compressed", ""},
		"xz":                 {[]byte("\xfd7zXZ\x00\x00\x04"), "raw", "bare", "is compressed with xz"},
		"bzip2":              {[]byte("BZh91AY"), "raw", "bare", "is compressed with bzip2"},
		"lz4":                {[]byte("\x04\x22\x4d\x18"), "raw", "bare", "is compressed with lz4"},
		"vma in zstd":        {z.EncodeAll([]byte("VMA\x00"), nil), "raw", "bare", "is compressed with zstd"},
		"vma":                {[]byte("VMA\x00"), "raw", "bare", "vma extract"},
		"zip":                {[]byte("PK\x03\x04"), "raw", "bare", "is a zip archive"},
		"ova":                {tarWith("vm.OVF"), "raw", "bare", "is a tar archive"},
		"disk in tar.gz":     {gzipped(tarWith("disk.raw")), "raw", "bare", "is compressed with gzip"},
		"container":          {tarWith("./"), "raw", "bare", ""},
		"container in gzip":  {gzipped(tarWith("sbin/init")), "raw", "bare", ""},
		"any ramdisk":        {[]byte("\x5d\x00\x00"), "ari", "ari", ""},
		"ramdisk in gzip":    {gzipped([]byte("070701")), "raw", "bare", ""},
		"ramdisk in zstd":    {z.EncodeAll([]byte("070701"), nil), "raw", "bare", ""},
		"ramdisk in xz":      {[]byte("\xfd7zXZ\x00\x00\x01"), "raw", "bare", ""},
		"kernel in gzip":     {gzipped(with(make([]byte, 64), map[int]string{0x38: "ARM\x64"})), "raw", "bare", ""},
		"odd boot code":      {with(make([]byte, 1024), map[int]string{0: "BZh", 510: "\x55\xaa"}), "raw", "bare", ""},
		"whole disk":         {partitioned(8), "raw", "bare", ""},
		"cut disk":           {partitioned(3), "raw", "bare", "is truncated: it has 1536 bytes"},
		"kernel":             {with(partitioned(3), map[int]string{0x202: "HdrS"}), "raw", "bare", ""},
		"error page":         {[]byte("<!DOCTYPE html><title>404</title>"), "raw", "bare", "is a web page"},
		"error of S3":        {[]byte(`<?xml version="1.0"?><Error/>`), "raw", "bare", "is a web page"},
		"changed gzip":       {changed(gzipped(partitioned(8))), "raw", "bare", "signature of gzip"},
		"changed zstd":       {changed(z.EncodeAll(partitioned(8), nil)), "raw", "bare", "signature of zstd"},
		"changed xz":         {changed([]byte("\xfd7zXZ\x00\x00\x04")), "raw", "bare", "signature of xz"},
		"changed qcow2":      {changed(qcow2(3, nil)), "raw", "bare", "signature of qcow2"},
		"random":             {random, "raw", "bare", ""},
		"nearly gzip":        {with(bytes.Clone(random), map[int]string{0: "\x1f\x8b?"}), "raw", "bare", ""},
		"text":               {[]byte("image data"), "raw", "bare", ""},
		"empty":              {nil, "raw", "bare", ""},
	} {
		_, err := Check(bytes.NewReader(c.data), int64(len(c.data)), c.format, c.container)
		require.NoError(t, err, "%s: hosts take a stored image", name)
		_, err = CheckUpload(bytes.NewReader(c.data), int64(len(c.data)), "", c.format, c.container)
		if c.wrong == "" {
			require.NoError(t, err, name)
			continue
		}
		require.True(t, structs.IsKind(err, structs.KindInvalid), "%s: %v", name, err)
		require.ErrorContains(t, err, c.wrong, name)
	}
}

func TestMisnamed(t *testing.T) {
	t.Parallel()
	unknown := make([]byte, 4096)
	_, err := CheckUpload(bytes.NewReader(unknown), 4096, "disk.raw.XZ", "raw", "bare")
	require.ErrorContains(t, err, "its name says xz")
	require.Empty(t, Misnamed("disk.raw", unknown))
	require.Empty(t, Misnamed("disk.qcow2.gz", qcow2(3, nil)), "a browser has unpacked it")
}
