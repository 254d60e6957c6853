package local

import (
	"context"
	"crypto/rand"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/go-ole/go-ole"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// These tests need no Hyper-V. `make e2e-wine` runs them.

func connected(t *testing.T) wmi.Service {
	s, _, err := Connect()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

func TestQueryAndGet(t *testing.T) {
	t.Parallel()
	s := connected(t)
	type system struct {
		Path                   wmi.Path `wmi:"path"`
		Caption                string
		TotalVisibleMemorySize uint64
		OSType                 uint16
		Primary                bool
		LastBootUpTime         time.Time
	}
	var wg sync.WaitGroup
	for range 2 * maxCalls { // Wine crashes if it fills a table twice at once, and this one is constant
		wg.Go(func() {
			_, err := s.Query(t.Context(), wmi.CIMV2, "SELECT * FROM Win32_PhysicalMedia")
			assert.NoError(t, err)
		})
	}
	wg.Wait()
	found, err := s.Query(t.Context(), wmi.CIMV2, "SELECT * FROM Win32_OperatingSystem")
	require.NoError(t, err)
	require.Len(t, found, 1)
	got, err := wmi.Decode[system](found[0])
	require.NoError(t, err)
	require.Equal(t, "Win32_OperatingSystem", found[0].Class)
	require.Contains(t, got.Caption, "Windows")
	require.Greater(t, got.TotalVisibleMemorySize, uint64(1024))
	require.Equal(t, uint16(18), got.OSType)
	require.Equal(t, 16, found[0].Bits["OSType"])
	require.True(t, got.Primary)
	require.False(t, got.LastBootUpTime.IsZero())

	found, err = s.Query(t.Context(), wmi.CIMV2, "SELECT * FROM Win32_LogicalDisk WHERE DeviceID = "+wmi.Quote("C:"))
	require.NoError(t, err)
	require.Len(t, found, 1)
	require.Equal(t, wmi.CIMV2, found[0].Path.Namespace())
	disk, err := s.Get(t.Context(), found[0].Path)
	require.NoError(t, err)
	require.True(t, disk.Path.Is(found[0].Path))
	_, err = s.Get(t.Context(), wmi.CIMV2.Class(`Win32_LogicalDisk.DeviceID="0:"`))
	require.Equal(t, wmi.NotFound, wmi.CodeOf(err), err)

	partitions, err := s.Associated(t.Context(), disk.Path, "Win32_LogicalDiskToPartition", "") // Wine takes only one
	require.NoError(t, err)
	require.NotEmpty(t, partitions)
	require.Equal(t, "Win32_DiskPartition", partitions[0].Class)
}

func TestStaticMethod(t *testing.T) {
	t.Parallel()
	s, class := connected(t), wmi.CIMV2.Class("StdRegProv")
	const path, machine = `SOFTWARE\Microsoft\Windows NT\CurrentVersion`, uint32(registry.LOCAL_MACHINE)
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, path, registry.QUERY_VALUE)
	require.NoError(t, err)
	defer key.Close()
	want, _, err := key.GetStringValue("ProductName")
	require.NoError(t, err)

	out, code, err := s.Invoke(t.Context(), class, "GetStringValue",
		wmi.Values{"hDefKey": machine, "sSubKeyName": path, "sValueName": "ProductName"})
	require.NoError(t, err)
	require.Zero(t, code)
	require.Equal(t, wmi.Values{"sValue": want}, out)
	out, _, err = s.Invoke(t.Context(), class, "EnumValues", wmi.Values{"hDefKey": machine, "sSubKeyName": path})
	require.NoError(t, err)
	require.Contains(t, out["sNames"], "ProductName")
	require.Contains(t, out["Types"], int64(registry.SZ))
	_, code, err = s.Invoke(t.Context(), class, "EnumKey", wmi.Values{"hDefKey": machine, "sSubKeyName": "missing"})
	require.NoError(t, err)
	require.NotZero(t, code)

	_, _, err = s.Invoke(t.Context(), class, "Missing", nil)
	require.Equal(t, badMethod, wmi.CodeOf(err), err)
	_, _, err = s.Invoke(t.Context(), class, "EnumKey", wmi.Values{"Password": "hunter2"})
	require.Equal(t, badParameter, wmi.CodeOf(err), err)
	require.NotContains(t, err.Error(), "hunter2")
}

func TestMethodOfObject(t *testing.T) {
	t.Parallel()
	s := connected(t)
	found, err := s.Query(t.Context(), wmi.CIMV2, "SELECT * FROM Win32_Process WHERE Name = "+
		wmi.Quote(filepath.Base(os.Args[0])))
	require.NoError(t, err)
	require.NotEmpty(t, found)
	out, code, err := s.Invoke(t.Context(), found[0].Path, "GetOwner", nil)
	require.NoError(t, err)
	require.Zero(t, code)
	require.NotEmpty(t, out["User"])
}

func TestFailures(t *testing.T) {
	t.Parallel()
	s := connected(t)
	_, err := s.Query(t.Context(), `root\missing`, "SELECT * FROM Thing")
	require.Equal(t, wmi.InvalidNamespace, wmi.CodeOf(err), err)
	_, err = s.Watch(t.Context(), `root\missing`, "SELECT * FROM __InstanceCreationEvent")
	require.Equal(t, wmi.InvalidNamespace, wmi.CodeOf(err), err)
	_, err = s.Query(t.Context(), wmi.CIMV2, "SELECT FROM")
	require.Equal(t, wmi.InvalidQuery, wmi.CodeOf(err), err)

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = s.Get(ended, wmi.CIMV2.Class("Win32_Process"))
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, s.Close())
	_, err = s.Get(t.Context(), wmi.CIMV2.Class("Win32_Process"))
	require.Equal(t, wmi.Disconnected, wmi.CodeOf(err), err)
}

func TestLostConnection(t *testing.T) {
	t.Parallel()
	s := connected(t).(*service)
	for sends, want := range map[bool]int{false: 2, true: 1} {
		calls := 0
		_, err := run(t.Context(), s, wmi.CIMV2, func(_ *unknown, sent *bool) (any, error) {
			calls, *sent = calls+1, sends
			return nil, check(uint32(wmi.CallFailed))
		})
		require.Equal(t, wmi.CallFailed, wmi.CodeOf(err))
		require.Equal(t, want, calls)
		require.Empty(t, s.connections)
	}
}

func TestVariantsKeepValues(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		t        cimType
		in, want any
	}{
		{0, true, true},
		{0, "ä<\\😀", "ä<\\😀"},
		{cimUint32, uint32(1<<32 - 1), uint64(1<<32 - 1)},
		{cimUint8, []byte{0, 200}, []any{uint64(0), uint64(200)}},
		{cimUint16, []uint16{2, 32768}, []any{uint64(2), uint64(32768)}},
		{cimUint64, []uint64{1 << 63}, []any{uint64(1 << 63)}},
		{0, []bool{true, false}, []any{true, false}},
		{0, []wmi.Path{"a", ""}, []any{"a", ""}},
		{0, []string{}, []any{}},
	} {
		arg, err := toCOM(c.in)
		require.NoError(t, err)
		v, err := arg.variant()
		require.NoError(t, err)
		got, err := take(v)
		require.NoError(t, err)
		require.Equal(t, ole.VT_EMPTY, v.VT)
		got, err = fromCOM(c.t, got)
		require.NoError(t, err)
		require.Equal(t, c.want, got)
	}
}

func TestEmbeddedObject(t *testing.T) {
	t.Parallel()
	got, err := run(t.Context(), connected(t).(*service), wmi.CIMV2, func(c *unknown, _ *bool) (any, error) {
		object, err := getObject(c, `Win32_LogicalDisk.DeviceID="C:"`)
		if err != nil {
			return nil, err
		}
		return take(&ole.VARIANT{VT: ole.VT_UNKNOWN, Val: int64(uintptr(unsafe.Pointer(object)))})
	})
	require.NoError(t, err)
	require.Equal(t, "Win32_LogicalDisk", got.(wmi.Object).Class)
	require.Empty(t, got.(wmi.Object).Path)
}

func TestFiles(t *testing.T) {
	t.Parallel()
	var m machine
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "disk"))
	require.NoError(t, err)
	require.ErrorIs(t, m.Remove(f.Name()), wmi.ErrInUse)
	require.ErrorIs(t, m.Rename(f.Name(), f.Name()+"2"), wmi.ErrInUse)
	require.NoError(t, m.ClearSparse(f.Name()))
	require.NoError(t, f.Close())
	require.NoError(t, m.Remove(f.Name()))
	require.ErrorIs(t, m.ClearSparse(f.Name()), fs.ErrNotExist)
	require.ErrorIs(t, pathError("write", dir, windows.ERROR_DISK_FULL), wmi.ErrDiskFull)
	require.ErrorIs(t, pathError("write", dir, windows.ERROR_ACCESS_DENIED), fs.ErrPermission)

	total, free, err := m.Space(dir)
	require.NoError(t, err)
	require.True(t, 0 < free && free <= total)

	require.NoError(t, m.Grant(dir)) // Wine does not store the entry
	require.ErrorIs(t, m.Grant(f.Name()), fs.ErrNotExist)
}

func TestDial(t *testing.T) {
	t.Parallel()
	name := `\\.\pipe\kilonova-` + rand.Text()
	_, err := machine{}.Dial(t.Context(), name)
	require.ErrorIs(t, err, fs.ErrNotExist)
	pipe, err := windows.CreateNamedPipe(windows.StringToUTF16Ptr(name), windows.PIPE_ACCESS_DUPLEX,
		0, 1, 64, 64, 0, nil)
	require.NoError(t, err)
	guest := os.NewFile(uintptr(pipe), name)
	defer guest.Close()
	conn, err := machine{}.Dial(t.Context(), name)
	require.NoError(t, err)
	defer conn.Close()
	_, err = guest.WriteString("login:")
	require.NoError(t, err)
	got, err := io.ReadAll(io.LimitReader(conn, 6))
	require.NoError(t, err)
	require.Equal(t, "login:", string(got))
}
