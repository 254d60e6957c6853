package inspect

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// qcow2 returns a qcow2 header of the given version, modified by change.
func qcow2(version uint32, change func(h []byte)) []byte {
	h := make([]byte, 1024)
	copy(h, "QFI\xfb")
	binary.BigEndian.PutUint32(h[4:], version)
	binary.BigEndian.PutUint32(h[20:], 16)
	binary.BigEndian.PutUint64(h[24:], 5<<30)
	if version == 3 {
		binary.BigEndian.PutUint32(h[100:], 104)
	}
	if change != nil {
		change(h)
	}
	return h
}

func iso() []byte {
	b := make([]byte, 0x9000)
	copy(b[0x8001:], "CD001")
	return b
}

func vhd(kind uint32, fixed bool) []byte {
	f := make([]byte, 512)
	copy(f, "conectix")
	binary.BigEndian.PutUint64(f[48:], 1<<20)
	binary.BigEndian.PutUint32(f[60:], kind)
	if fixed {
		return append(make([]byte, 1<<20), f...)
	}
	return f
}

func vmdk(descriptor string) []byte {
	b := make([]byte, 512, 2048)
	copy(b, "KDMV")
	binary.LittleEndian.PutUint32(b[4:], 1)
	binary.LittleEndian.PutUint64(b[12:], 2048)
	binary.LittleEndian.PutUint64(b[20:], 128)
	binary.LittleEndian.PutUint32(b[44:], 512)
	binary.LittleEndian.PutUint64(b[56:], 2)
	binary.LittleEndian.PutUint64(b[28:], 1)
	binary.LittleEndian.PutUint64(b[36:], 1)
	return append(b, append([]byte(descriptor), make([]byte, 1024-len(descriptor))...)...)
}

const sparse = "# Disk DescriptorFile\nversion=1\nparentCID=ffffffff\ncreateType=\"monolithicSparse\"\nRW 2048 " +
	"SPARSE \"a.vmdk\"\n"

func TestVMDKWithoutCapacityIsUnsafe(t *testing.T) {
	t.Parallel()
	data := vmdk(sparse)
	binary.LittleEndian.PutUint64(data[12:], 0)
	info, err := Inspect(bytes.NewReader(data), int64(len(data)))
	require.NoError(t, err)
	require.Contains(t, info.Unsafe, "another file")
}

func vdi(kind uint32) []byte {
	b := make([]byte, 512)
	copy(b[0x40:], "\x7f\x10\xda\xbe")
	binary.LittleEndian.PutUint32(b[0x4c:], kind)
	binary.LittleEndian.PutUint64(b[0x170:], 3<<20)
	return b
}

// vhdx returns a VHDX image with the given metadata items.
func vhdx(items map[string][]byte) []byte {
	b := make([]byte, 1<<20)
	copy(b, "vhdxfile")
	t := b[vhdxRegionTable:]
	copy(t, "regi")
	binary.LittleEndian.PutUint32(t[8:], 1)
	copy(t[16:], vhdxMetadataRegion)
	binary.LittleEndian.PutUint64(t[32:], 512<<10)
	m := b[512<<10:]
	copy(m, "metadata")
	binary.LittleEndian.PutUint16(m[10:], uint16(len(items)))
	i := 0
	for id, v := range items {
		e := m[32+32*i:]
		copy(e, id)
		at := 64<<10 + 64*i
		binary.LittleEndian.PutUint32(e[16:], uint32(at))
		copy(m[at:], v)
		i++
	}
	return b
}

func vhdxItems(flags uint32) map[string][]byte {
	return map[string][]byte{
		string(vhdxFileParameters): binary.LittleEndian.AppendUint32(make([]byte, 4), flags),
		string(vhdxDiskSize):       binary.LittleEndian.AppendUint64(nil, 7<<20),
	}
}

func TestInspect(t *testing.T) {
	t.Parallel()
	parent := vhdxItems(0)
	parent[string(vhdxParentLocator)] = nil
	for name, c := range map[string]struct {
		data    []byte
		formats string
		virtual int64
		unsafe  string
	}{
		"empty":           {nil, "raw", 0, ""},
		"one byte":        {[]byte{1}, "raw", 1, ""},
		"zeros":           {make([]byte, 4096), "raw", 4096, ""},
		"qcow2 v2":        {qcow2(2, nil), "qcow2", 5 << 30, ""},
		"qcow2 v3":        {qcow2(3, nil), "qcow2", 5 << 30, ""},
		"qcow2 torn":      {[]byte("QFI\xfb\x00\x00"), "qcow2", 0, "shorter"},
		"qcow2 v9":        {qcow2(9, nil), "qcow2", 0, "unknown version"},
		"qcow2 backing":   {qcow2(2, func(h []byte) { h[15] = 80 }), "qcow2", 0, "backing file"},
		"qcow2 data file": {qcow2(3, func(h []byte) { h[79] = 4 }), "qcow2", 0, "external file"},
		"qcow2 future":    {qcow2(3, func(h []byte) { h[78] = 1 }), "qcow2", 0, "unknown features"},
		"qcow2 data name": {qcow2(3, func(h []byte) { copy(h[104:], "DATA\x00\x00\x00\x01x") }), "qcow2", 0,
			"external data file"},
		"qcow2 ext, backing": {qcow2(3, func(h []byte) {
			copy(h[104:], "abcd\x00\x00\x00\x03xyz")
			copy(h[120:], "\xe2\x79\x2a\xca")
		}), "qcow2", 0, "backing"},
		"qcow2 with one table many times": {qcow2(2, func(h []byte) {
			h[23], h[39], h[46] = 9, 3, 2
			h[512+6], h[520+6], h[528+6] = 2, 2, 2
		}), "qcow2", 0, "truncated"},
		"qcow2 cluster":    {qcow2(2, func(h []byte) { h[23] = 40 }), "qcow2", 0, "cluster"},
		"qcow2 huge":       {qcow2(2, func(h []byte) { h[24] = 0xff }), "qcow2", 0, "impossible"},
		"qcow1":            {qcow2(1, nil), "qcow", 0, "not accepted"},
		"qed":              {[]byte("QED\x00abc"), "qed", 0, "not accepted"},
		"iso":              {iso(), "iso", 0x9000, ""},
		"iso and qcow2":    {append(qcow2(2, nil), iso()[1024:]...), "qcow2,iso", 5 << 30, ""},
		"vhd dynamic":      {vhd(3, false), "vhd", 1 << 20, ""},
		"vhd fixed":        {vhd(2, true), "vhd", 1 << 20, ""},
		"vhd differencing": {vhd(4, false), "vhd", 0, "parent"},
		"vmdk":             {vmdk(sparse), "vmdk", 1 << 20, ""},
		"vmdk flat":        {vmdk(strings.Replace(sparse, "SPARSE", "FLAT", 1)), "vmdk", 0, "another file"},
		"vmdk flat kind": {vmdk(strings.Replace(sparse, "monolithicSparse", "monolithicFlat", 1)), "vmdk", 0,
			"unsupported type"},
		"vmdk two extents":  {vmdk(sparse + "RW 1 SPARSE \"b\"\n"), "vmdk", 0, "extent"},
		"vmdk parent":       {vmdk(sparse + "parentFileNameHint=\"/etc/shadow\"\n"), "vmdk", 0, "parent"},
		"vmdk descriptor":   {[]byte(sparse), "vmdk", 0, "other files"},
		"vdi":               {vdi(1), "vdi", 3 << 20, ""},
		"vdi differencing":  {vdi(4), "vdi", 0, "parent"},
		"vhdx":              {vhdx(vhdxItems(0)), "vhdx", 7 << 20, ""},
		"vhdx has parent":   {vhdx(vhdxItems(2)), "vhdx", 0, "parent"},
		"vhdx names parent": {vhdx(parent), "vhdx", 0, "parent"},
		"vhdx torn":         {[]byte("vhdxfile"), "vhdx", 0, "shorter"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			info, err := Inspect(bytes.NewReader(c.data), int64(len(c.data)))
			require.NoError(t, err)
			require.Equal(t, c.formats, strings.Join(info.Formats, ","))
			require.Equal(t, c.virtual, info.VirtualSize)
			if c.unsafe == "" {
				require.Empty(t, info.Unsafe)
			} else {
				require.Contains(t, info.Unsafe, c.unsafe)
			}
		})
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	backed := qcow2(2, func(h []byte) { h[15] = 80 })
	for name, c := range map[string]struct {
		data              []byte
		format, container string
		wrong             string
	}{
		"qcow2": {qcow2(3, nil), "qcow2", "bare", ""},
		"qcow2 called raw": {qcow2(3, nil), "raw", "bare",
			"is qcow2, but the image's disk_format is raw. Set disk_format to qcow2"},
		"raw called qcow2":   {make([]byte, 512), "qcow2", "bare", "is raw, but the image's disk_format is qcow2"},
		"iso called raw":     {iso(), "raw", "bare", ""},
		"iso":                {iso(), "iso", "bare", ""},
		"raw called iso":     {make([]byte, 512), "iso", "bare", "is raw"},
		"kernel":             {[]byte("kernel"), "aki", "aki", ""},
		"backed in ova":      {backed, "vmdk", "ova", "backing file"},
		"two at once":        {append(qcow2(2, nil), iso()[1024:]...), "iso", "bare", "qcow2 and iso at the same time"},
		"packed":             {[]byte("\x1f\x8b gzip"), "qcow2", "compressed", ""},
		"vhd called raw":     {vhd(2, true), "raw", "bare", "is vhd"},
		"empty called raw":   {nil, "raw", "bare", ""},
		"empty called qcow2": {nil, "qcow2", "bare", "is empty"},
		"xz called qcow2": {[]byte("\xfd7zXZ\x00\x00"), "qcow2", "bare",
			"is compressed with xz, but the image's disk_format is qcow2: unpack it first."},
		"page called qcow2": {[]byte("\ufeff\r\n<!doctype html>"), "qcow2", "bare", "is an HTML page"},
		"zip called vmdk":   {[]byte("PK\x03\x04"), "vmdk", "bare", "is a zip archive"},
		"ramdisk":           {[]byte("\x1f\x8b\x08"), "ari", "ari", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := Check(bytes.NewReader(c.data), int64(len(c.data)), c.format, c.container)
			if c.wrong == "" {
				require.NoError(t, err)
				return
			}
			require.True(t, structs.IsKind(err, structs.KindInvalid), "%v", err)
			require.Contains(t, err.Error(), c.wrong)
		})
	}
}

// TestRealImages inspects images that qemu-img created.
func TestRealImages(t *testing.T) {
	t.Parallel()
	tool, err := exec.LookPath("qemu-img")
	if err != nil {
		testtool.Missing(t, err.Error())
	}
	dir := t.TempDir()
	const size = 3 << 20
	for _, c := range []struct{ ours, theirs, options string }{
		{"raw", "raw", ""}, {"qcow2", "qcow2", ""}, {"qcow2", "qcow2", "compat=0.10"},
		{"qcow2", "qcow2", "extended_l2=on"},
		{"vdi", "vdi", ""}, {"vhdx", "vhdx", ""}, {"vhd", "vpc", "subformat=dynamic,force_size=on"},
		{"vhd", "vpc", "subformat=fixed,force_size=on"},
		{"vmdk", "vmdk", ""}, {"vmdk", "vmdk", "subformat=streamOptimized"}, {"ploop", "parallels", ""},
	} {
		path := filepath.Join(dir, c.theirs+c.options)
		args := []string{"create", "-q", "-f", c.theirs}
		if c.options != "" {
			args = append(args, "-o", c.options)
		}
		out, err := exec.Command(tool, append(args, path, "3M")...).CombinedOutput()
		require.NoError(t, err, string(out))
		require.EqualValues(t, size, checkFile(t, path, c.ours), path)
	}
	overlay := filepath.Join(dir, "overlay")
	out, err := exec.Command(tool, "create", "-q", "-f", "qcow2", "-F", "raw", "-b", filepath.Join(dir, "raw"),
		overlay).CombinedOutput()
	require.NoError(t, err, string(out))
	require.Contains(t, inspectFile(t, overlay).Unsafe, "backing file")
	outside := filepath.Join(dir, "outside")
	out, err = exec.Command(tool, "create", "-q", "-f", "qcow2", "-o", "data_file="+filepath.Join(dir, "data"), outside,
		"1M").CombinedOutput()
	require.NoError(t, err, string(out))
	require.Contains(t, inspectFile(t, outside).Unsafe, "external file")
}

// TestTruncatedImages cuts images with data that qemu-img has written.
func TestTruncatedImages(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	dir := t.TempDir()
	data := make([]byte, 3<<20+512)
	for i := 0; i < len(data); i += 8192 { // compressible by half
		_, _ = rand.Read(data[i:min(i+4096, len(data))])
	}
	source := filepath.Join(dir, "source")
	require.NoError(t, os.WriteFile(source, data, 0o600))
	for options, format := range map[string]string{"qcow2": QCOW2, "qcow2 -c": QCOW2, "qcow2 -o compat=0.10": QCOW2,
		"qcow2 -o extended_l2=on": QCOW2, "qcow2 -o cluster_size=512": QCOW2,
		"qcow2 -o preallocation=metadata": QCOW2, "vdi": VDI, "vdi -o static=on": VDI, "vpc": VHD, "vmdk": VMDK,
		"vmdk -o subformat=streamOptimized": VMDK, "vhdx -o block_size=1M": VHDX} {
		path := filepath.Join(dir, options)
		args := append([]string{"convert", "-f", "raw", source, path, "-O"}, strings.Fields(options)...)
		out, err := exec.Command("qemu-img", args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.GreaterOrEqual(t, checkFile(t, path, format), int64(len(data)), options)
		f, size := openFile(t, path)
		for _, cut := range []int64{600, size / 2, size - 1<<20 - 512} {
			_, err := Check(f, cut, format, "bare")
			require.ErrorContains(t, err, "is truncated", "%s, %d of %d bytes", options, cut, size)
		}
	}
}

func TestLeastSize(t *testing.T) {
	t.Parallel()
	disk := func(parts map[int]string) []byte {
		b := make([]byte, HeadSize)
		for at, text := range parts {
			copy(b[at:], text)
		}
		return b
	}
	const partition = "\x80...\x83...\x00\x08\x00\x00\x00\x08\x00\x00" // the second MiB
	require.EqualValues(t, 2<<20, LeastSize(disk(map[int]string{462: partition, 510: "\x55\xaa"})))
	require.EqualValues(t, 4<<20, LeastSize(disk(map[int]string{510: "\x55\xaaEFI PART", 544: "\xff\x1f"})))
	require.EqualValues(t, 1<<20, LeastSize(disk(map[int]string{0x8000: "\x01CD001", 0x8051: "\x02", 0x8081: "\x08"})))
	require.Zero(t, LeastSize(disk(map[int]string{446: "Press any key to restart", 510: "\x55\xaa"})))
	require.Zero(t, LeastSize(disk(map[int]string{462: partition})))
}

func openFile(t *testing.T, path string) (*os.File, int64) {
	t.Helper()
	f, err := os.Open(path)
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	st, err := f.Stat()
	require.NoError(t, err)
	return f, st.Size()
}

func checkFile(t *testing.T, path, format string) int64 {
	t.Helper()
	f, size := openFile(t, path)
	virtual, err := Check(f, size, format, "bare")
	require.NoError(t, err)
	return virtual
}

func inspectFile(t *testing.T, path string) Info {
	t.Helper()
	f, size := openFile(t, path)
	info, err := Inspect(f, size)
	require.NoError(t, err)
	return info
}

func FuzzInspect(f *testing.F) {
	for _, seed := range [][]byte{nil, qcow2(2, nil), qcow2(3, nil), iso(), vhd(3, false), vmdk(sparse), []byte(sparse),
		vdi(1), []byte("WithoutFreeSpace"), []byte("QED\x00")} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		info, err := Inspect(bytes.NewReader(data), int64(len(data)))
		if err != nil {
			t.Fatal(err) // a reader in memory never fails
		}
		if len(info.Formats) == 0 || info.VirtualSize < 0 {
			t.Fatalf("%+v", info)
		}
		_, _ = Check(bytes.NewReader(data), int64(len(data)), "qcow2", "bare")
		_, _ = CheckUpload(bytes.NewReader(data), int64(len(data)), "", "raw", "bare")
		if size := LeastSize(data); size < 0 {
			t.Fatal(size)
		}
	})
}

// FuzzVHDX fuzzes the region and metadata tables of a VHDX image.
func FuzzVHDX(f *testing.F) {
	good := vhdx(vhdxItems(0))
	f.Add(good[vhdxRegionTable:vhdxRegionTable+64], good[512<<10:512<<10+256])
	f.Fuzz(func(t *testing.T, regions, metadata []byte) {
		b := make([]byte, 600<<10)
		copy(b, "vhdxfile")
		copy(b[vhdxRegionTable:512<<10], regions)
		copy(b[512<<10:], metadata)
		if info, err := Inspect(bytes.NewReader(b), int64(len(b))); err != nil || info.VirtualSize < 0 {
			t.Fatalf("%+v %v", info, err)
		}
	})
}
