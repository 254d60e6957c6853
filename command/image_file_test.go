package command

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	stored "github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
)

// packers are the programs that compress disks, by the suffix of their files.
var packers = map[string]string{".gz": "gzip", ".xz": "xz", ".bz2": "bzip2", ".zst": "zstd"}

// pack compresses data with a program and its options. The program reads a file, as it does for people.
func pack(t *testing.T, command string, data []byte) []byte {
	t.Helper()
	words := strings.Fields(command)
	testtool.Need(t, words[0])
	out, err := exec.Command(words[0], append(words[1:], "-1", "-c", saved(t, "disk", data))...).Output()
	require.NoError(t, err)
	return out
}

func saved(t *testing.T, name string, data []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return path
}

// rawDisk returns a disk of 1 MiB whose partition table says that it has mib.
func rawDisk(mib uint32) []byte {
	b := bytes.Repeat([]byte("\x00data..."), 1<<17)
	clear(b[:512])
	b[450], b[510], b[511] = 0x83, 0x55, 0xaa
	binary.LittleEndian.PutUint32(b[458:], mib<<11)
	return b
}

// converted returns rawDisk in another format.
func converted(t *testing.T, options ...string) []byte {
	t.Helper()
	testtool.Need(t, "qemu-img")
	path := saved(t, "disk", rawDisk(1))
	out, err := exec.Command("qemu-img", append([]string{"convert", path, path + ".new", "-O"}, options...)...).
		CombinedOutput()
	require.NoError(t, err, "%s", out)
	data, err := os.ReadFile(path + ".new")
	require.NoError(t, err)
	return data
}

// webServer serves files by their paths. It sends only half of a file below /cut.
func webServer(t *testing.T, files map[string][]byte) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, cut := strings.CutPrefix(r.URL.Path, "/cut")
		path, moved := strings.CutPrefix(path, "/moved")
		data, found := files[path]
		switch {
		case moved:
			http.Redirect(w, r, path, http.StatusFound)
		case !found:
			http.NotFound(w, r)
		default:
			w.Header().Set("Content-Length", fmt.Sprint(len(data)))
			if strings.HasSuffix(path, ".gz") { // as Apache can
				w.Header().Set("Content-Encoding", "gzip")
			}
			if cut {
				data = data[:len(data)/2]
			}
			_, _ = w.Write(data)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// readDisk returns the format and the data of a source.
func readDisk(t *testing.T, source string, stdin []byte, format, sum string) (string, []byte, error) {
	d, err := openDisk(t.Context(), source, bytes.NewReader(stdin), format, sum)
	if err != nil {
		return "", nil, err
	}
	defer d.close()
	var data bytes.Buffer
	err = d.copyTo(&data, func(int64) {})
	return d.Format, data.Bytes(), err
}

func TestDiskIsUnpacked(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for format, want := range map[string][]byte{"raw": rawDisk(1), "qcow2": converted(t, "qcow2"),
		"vhd": converted(t, "vpc", "-o", "subformat=fixed")} {
		files := map[string][]byte{"/disk." + format: want}
		for suffix, program := range packers { // in two streams, as parallel packers write them
			files["/disk."+format+suffix] = append(pack(t, program, want[:700]), pack(t, program, want[700:])...)
		}
		files["/padded."+format+".gz"] = append(pack(t, "gzip", want), make([]byte, 2<<20)...)
		web := webServer(t, files)
		for name, file := range files {
			for _, source := range []string{saved(t, name, file), web + "/moved" + name} {
				got, data, err := readDisk(t, source, nil, "", fmt.Sprintf("%x", sha256.Sum256(file)))
				require.NoError(t, err, source)
				require.Equal(t, format, got, source)
				require.True(t, bytes.Equal(want, data), source)
			}
		}
	}
	ramdisk := pack(t, "gzip", []byte("070701"))
	_, data, err := readDisk(t, "-", ramdisk, "ari", "")
	require.NoError(t, err)
	require.Equal(t, ramdisk, data)
}

func TestDiskIsRefused(t *testing.T) {
	t.Parallel()
	for cause, data := range map[string][]byte{"is empty": {}, "is a tar archive": tarOf(t, packedFile{name: "init"}),
		"is a 7z archive": []byte("7z\xbc\xaf\x27\x1c"), "is compressed with lz4": []byte("\x04\x22\x4d\x18\x00"),
		"is an HTML page": []byte("\ufeff\r\n<!DOCTYPE html><title>Not Found</title>"),
		"is text":         []byte(`{"error": "expired"}`), "is truncated: the disk has 1048576 bytes": rawDisk(2)} {
		for _, file := range [][]byte{data, pack(t, "xz", data)} {
			for _, source := range []string{saved(t, "disk.img", file), "-"} {
				_, _, err := readDisk(t, source, file, "", "")
				require.ErrorContains(t, err, cause)
				_, got, err := readDisk(t, source, file, "RAW", "")
				require.NoError(t, err, cause)
				require.Len(t, got, len(data), cause)
			}
		}
	}
}

// TestDiskIsCutAnywhere: no prefix of a compressed file passes for a smaller disk.
func TestDiskIsCutAnywhere(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for _, program := range []string{"gzip", "bzip2", "zstd", "xz --block-size=40000"} {
		file := pack(t, program, make([]byte, 100000))
		for n := 6; n < len(file); n++ {
			_, _, err := readDisk(t, "-", file[:n], "", "")
			require.ErrorContains(t, err, "truncated", "%s, %d of %d bytes", program, n, len(file))
		}
		file[len(file)/2] ^= 0x10
		_, _, err := readDisk(t, "-", file, "", "")
		require.Error(t, err, program)
	}
}

func TestChecksumForms(t *testing.T) {
	t.Parallel()
	data := rawDisk(1)
	disk := saved(t, "my disk.img", data)
	sum, other := fmt.Sprintf("%x", sha256.Sum256(data)), strings.Repeat("0", 64)
	list := func(text string) string { return saved(t, "SUMS", []byte(text)) }
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(sum + "\r\n")
	require.NoError(t, err)
	for _, value := range []string{sum, strings.ToUpper(sum) + "\r", "SHA256:" + sum, "sha-256=" + sum, sum + "  -",
		fmt.Sprintf("%x", md5.Sum(data)), fmt.Sprintf("sha512:%x", sha512.Sum512(data)), list(wide),
		list("\ufeff" + sum + " *my disk.img\r\n" + other + " *my disk.img.xz\r\n"),
		list(other + "  a.img\n" + sum + "  ./my disk.img"), list(sum + "  renamed.img\n"),
		list("-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n# a.img: 1 bytes\nSHA256 (a.img) = " + other +
			"\nSHA256 (my disk.img) = " + sum + "\n"), list("SHA2-256(my disk.img)= " + sum)} {
		_, _, err := readDisk(t, disk, nil, "", value)
		require.NoError(t, err, value)
	}
	for value, cause := range map[string]string{other: "has the SHA-256 " + sum + " (want " + other,
		sum[1:]: "invalid -checksum", "sha512:" + sum: "invalid -checksum", list("<html>"): "has no checksums",
		list(sum + "  a\n" + other + "  b\n"):                       `none for "my disk.img"`,
		list(sum + "  a/my disk.img\n" + other + "  b/my disk.img"): "different checksums"} {
		_, _, err := readDisk(t, disk, nil, "", value)
		require.ErrorContains(t, err, cause)
	}
}

func TestImageCreateShortNames(t *testing.T) {
	c := newCloud(t)
	c.login()
	data := converted(t, "qcow2")
	const rocky = "Rocky-9-GenericCloud-Base.latest.x86_64.qcow2"
	web := webServer(t, map[string][]byte{
		"/trixie/latest/debian-13-generic-amd64.qcow2": data,
		"/trixie/latest/SHA512SUMS": fmt.Appendf(nil, "%x  debian-13-generic-amd64.raw\n"+
			"%x  debian-13-generic-amd64.qcow2\n", sha512.Sum512(nil), sha512.Sum512(data)),
		"/u/releases/noble/release/ubuntu-24.04-server-cloudimg-amd64.img": data,
		"/u/releases/noble/release/SHA256SUMS": fmt.Appendf(nil, "%x *ubuntu-24.04-server-cloudimg-amd64.img\n",
			sha256.Sum256(data)),
		"/9/images/x86_64/" + rocky:               data,
		"/9/images/x86_64/" + rocky + ".CHECKSUM": fmt.Appendf(nil, "SHA256 (%s) = %x\n", rocky, sha256.Sum256(nil))})
	t.Setenv("KILONOVA_IMAGE_MIRROR", web)
	connection, err := (&session{}).connect(t.Context())
	require.NoError(t, err)
	glance, err := connection.image()
	require.NoError(t, err)
	create := func(user string, args ...string) []any {
		r := run(t, append([]string{"image", "create", "-t", "{{.id}}"}, args...)...)
		require.Equal(t, ExitDone, r.code, r.err)
		require.Contains(t, r.err, "is correct")
		require.Contains(t, r.err, "Log in as the user "+user+".")
		i, err := images.Get(t.Context(), glance, strings.TrimSpace(r.out)).Extract()
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("active qcow2 %x", md5.Sum(data)), fmt.Sprint(i.Status, " ", i.DiskFormat, " ",
			i.Checksum))
		return []any{i.Name, i.Properties["os_distro"], i.Properties["os_version"], i.Properties["os_admin_user"],
			i.MinDiskGigabytes, i.MinRAMMegabytes}
	}
	require.Equal(t, []any{"debian-13", "debian", "13", "debian", 3, 512}, create("debian", "debian-13"))
	require.Equal(t, []any{"mine", "ubuntu", "24.04", "me", 8, 512}, create("me", "mine", "Ubuntu-24.04",
		"-mirror", web+"/u/", "-min-disk", "8", "-property", "os_admin_user=me"))
	require.Contains(t, run(t, "image", "create", "rocky-9").err, rocky+" has the SHA-256")
	require.Contains(t, run(t, "image", "create", "debian-12").err, "/bookworm/latest/debian-12-generic-amd64.qcow2: "+
		"the server answered 404")
	require.Contains(t, run(t, "image", "create", "ubuntu-26.04").err,
		"/releases/resolute/release/ubuntu-26.04-server-cloudimg-amd64.img")
	require.Equal(t, ExitUsage, run(t, "image", "create", "a", "a.img", "-mirror", web).code)
}

func TestImageCreateLeavesNothing(t *testing.T) {
	c := newCloud(t)
	c.login()
	qcow2, large := converted(t, "qcow2"), make([]byte, 32<<20)
	web := strings.Replace(webServer(t, map[string][]byte{"/disk": qcow2, "/half": qcow2[:len(qcow2)/2],
		"/huge.gz": pack(t, "gzip", rawDisk(1<<20))}), "://", "://me:s3cret@", 1)
	for _, refused := range [][]string{
		{"/disk has the MD5", web + "/disk?key=s3cret", "-checksum", strings.Repeat("0", 32)},
		{"truncated: the connection ended", web + "/cut/disk"},
		{"upload: The image data is truncated", web + "/half"},
		{"half is truncated", saved(t, "half", qcow2[:len(qcow2)/2])},
		{"answered 404", web + "/none?key=s3cret"},
		{"invalid URL", strings.Replace(web, "s3cret", "s3cret/#", 1) + "/disk"},
		{"want an http or https URL", "ftp" + web[4:]},
		{"is qcow2, but the image's disk_format is vmdk", web + "/disk", "-disk-format", "vmdk"},
		// The first four name the whole size, so they were refused without being unpacked.
		{"too large: the disk has at least 1.0 TiB, and the project can upload 16.0 MiB", web + "/huge.gz"},
		{"at least 32.0 MiB", saved(t, "large", large)},
		{"at least 32.0 MiB", saved(t, "large", pack(t, "xz --block-size=8MiB", large))},
		{"at least 32.0 MiB", saved(t, "large", pack(t, "zstd", large))},
		{"at least 17.", saved(t, "large", pack(t, "gzip", large))},
	} {
		r := run(t, append([]string{"image", "create", "bad"}, refused[1:]...)...)
		require.Equal(t, ExitFailed, r.code, r.err)
		require.Contains(t, r.err, refused[0])
		require.NotContains(t, r.err, "s3cret")
		require.Equal(t, "[]\n", run(t, "image", "list", "-json").out, refused[0])
	}

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	stdin, w := io.Pipe()
	defer w.Close()
	code := make(chan int)
	go func() {
		code <- Main(ctx, Env{In: stdin, Out: io.Discard, Err: io.Discard}, []string{"image", "create", "slow", "-"})
	}()
	_, err := w.Write(large[:1<<20])
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		for i := range stored.Images(c.core.Stale()) {
			return i.Status == stored.ImageSaving
		}
		return false
	}, 10*time.Second, 10*time.Millisecond)
	interrupt()
	require.Equal(t, ExitInterrupted, <-code)
	require.Equal(t, "[]\n", run(t, "image", "list", "-json").out)
}
