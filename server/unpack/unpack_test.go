package unpack

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// files is a web server that has them by their URLs.
type files map[string][]byte

func (f files) Check(address string) error {
	if f[address] == nil {
		return errors.New("not permitted")
	}
	return nil
}

func (f files) Open(_ context.Context, address string) (io.ReadCloser, int64, error) {
	address, _, _ = strings.Cut(address, "#")
	return io.NopCloser(bytes.NewReader(f[address])), -1, f.Check(address)
}

const maxBytes = 1 << 20

func (f files) read(ctx context.Context, address string) ([]byte, error) {
	r, _, err := fetcher{Fetcher: f, maxBytes: maxBytes}.Open(ctx, address)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func gzipped(data []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(data)
	_ = w.Close()
	return b.Bytes()
}

// xzHeaders returns the beginning of an xz file. A dictionary of 36 stands for 1 GiB.
func xzHeaders(dictionary byte) []byte {
	data := []byte("\xfd7zXZ\x00")
	for _, header := range [][]byte{{0, 1}, {2, 0, 0x21, 1, dictionary, 0, 0, 0}} {
		data = binary.LittleEndian.AppendUint32(append(data, header...), crc32.ChecksumIEEE(header))
	}
	return data
}

// tarOf returns an archive with one member.
func tarOf(name string, data []byte) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	_ = w.WriteHeader(&tar.Header{Name: name, Size: int64(len(data))})
	_, _ = w.Write(data)
	_ = w.Close()
	return b.Bytes()
}

// The zeros that follow the gzip stream could be a hole of any size in a sparse member.
func TestMemberOfAnArchiveIsLimited(t *testing.T) {
	t.Parallel()
	member := append(gzipped(make([]byte, 4096)), make([]byte, 2*maxBytes)...)
	_, err := files{"d.tar": tarOf("d.raw.gz", member)}.read(t.Context(), "d.tar#unpack")
	require.ErrorContains(t, err, "is too large")
}

func TestImport(t *testing.T) {
	t.Parallel()
	disk := make([]byte, maxBytes)
	packed := gzipped(disk)
	sum := fmt.Sprintf("%x", sha256.Sum256(packed))
	web := files{"d.gz": packed, "SUMS": []byte(sum + "  d.gz\n"), "cut.gz": packed[:len(packed)-1],
		"large.gz": gzipped(make([]byte, maxBytes+1)), "d.zip": []byte("PK\x03\x04"), "wide.xz": xzHeaders(36),
		"wide.zst": []byte("\x28\xb5\x2f\xfd\x00\xa0\x01\x00\x00"), "page": []byte("<html>")}
	for address, want := range map[string][]byte{"d.gz": packed, "d.gz#top": packed, "d.gz#unpack": disk,
		"d.gz#unpack&checksum=" + sum: disk, "d.gz#unpack&checksum=SUMS": disk} {
		got, err := web.read(t.Context(), address)
		require.NoError(t, err, address)
		require.True(t, bytes.Equal(want, got), address)
	}
	for address, want := range map[string]string{
		"d.gz#unpack&checksum=" + sum[:32]: "it is damaged",
		"d.gz#unpack&checksum=":            "invalid checksum",
		"d.gz#unpack&checksum=elsewhere":   "invalid checksum",
		"d.gz#unpack&checksum=page":        "has no checksums",
		"d.gz#unpack&sum=" + sum:           "invalid end of the URL",
		"d.gz#checksum=" + sum:             "invalid end of the URL",
		"cut.gz#unpack":                    "is truncated",
		"large.gz#unpack":                  "is too large",
		"d.zip#unpack":                     "is a zip archive",
		"wide.xz#unpack":                   "too much memory",
		"wide.zst#unpack":                  "too much memory",
		"page#unpack":                      "an HTML page",
	} {
		_, err := web.read(t.Context(), address)
		require.ErrorContains(t, err, want, address)
	}
}

func FuzzImport(f *testing.F) {
	f.Add(gzipped(make([]byte, 4096)))
	f.Add(append(xzHeaders(0), "\xe0\x0f\xff\x00\x10\x5d\x00\x00\x6f\xfd\xff\xff\xa3\xb7\xff\x47\x3e\x48\x15\x72"...))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = files{"d": data}.read(t.Context(), "d#unpack")
	})
}

func TestUploadsAreLimited(t *testing.T) {
	t.Parallel()
	var u Uploads
	for _, project := range []structs.ProjectID{"a", "b", "c"} {
		require.NoError(t, u.admit(project))
		require.NoError(t, u.admit(project))
		require.Error(t, u.admit(project))
	}
	require.Error(t, u.admit("d"))
	u.release("a")
	require.NoError(t, u.admit("d"))
}
