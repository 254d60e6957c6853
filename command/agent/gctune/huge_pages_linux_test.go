package gctune

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

func TestHugePagesOnlyWhereProgramsMustAsk(t *testing.T) {
	t.Parallel()
	require.Zero(t, hugePageSize(fstest.MapFS{}))
	for _, c := range []struct {
		enabled, defrag string
		want            uintptr
	}{
		{"always [madvise] never", "defer [madvise] never", 2 * mib},
		{"always [madvise] never", "[defer+madvise] madvise", 2 * mib},
		{"always [madvise] never", "[defer] madvise never", 0},
		{"always [madvise] never", "defer madvise [never]", 0},
		{"[always] madvise never", "defer [madvise] never", 0},
		{"always madvise [never]", "defer [madvise] never", 0},
	} {
		require.Equal(t, c.want, hugePageSize(fstest.MapFS{
			"sys/kernel/mm/transparent_hugepage/enabled":        {Data: []byte(c.enabled)},
			"sys/kernel/mm/transparent_hugepage/defrag":         {Data: []byte(c.defrag)},
			"sys/kernel/mm/transparent_hugepage/hpage_pmd_size": {Data: []byte("2097152\n")},
		}), c)
	}
}

func TestAnonymousRegions(t *testing.T) {
	t.Parallel()
	require.Equal(t, []region{{0x3000, 0x4000}, {0x5000, 0x6000}}, anonymousRegions(`
1000-2000 rw-p 00000000 fe:00 1234 /usr/bin/kilonova
3000-4000 rw-p 00000000 00:00 0    [anon: Go: heap]
4000-5000 ---p 00000000 00:00 0
5000-6000 rw-p 00000000 00:00 0
`))
}

// usage returns a figure of /proc/self/smaps for a mapping, in bytes.
func usage(t *testing.T, r region, name string) int {
	smaps, err := os.ReadFile("/proc/self/smaps")
	require.NoError(t, err)
	_, mapping, _ := strings.Cut(string(smaps), fmt.Sprintf("%x-%x ", r.start, r.end))
	_, value, _ := strings.Cut(mapping, "\n"+name+":")
	var kib int
	_, err = fmt.Sscan(value, &kib)
	require.NoError(t, err)
	return kib << 10
}

func TestCollapseAddsNoMemory(t *testing.T) {
	t.Parallel()
	const size = 2 * mib
	if hugePageSize(os.DirFS("/")) != size {
		t.Skip("transparent huge pages are not set to madvise")
	}
	all, err := unix.Mmap(-1, 0, 5*size, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	require.NoError(t, err)
	defer unix.Munmap(all)
	memory := all[size-uintptr(unsafe.Pointer(&all[0]))%size:][:3*size]
	require.NoError(t, unix.Mprotect(memory, unix.PROT_READ|unix.PROT_WRITE))
	clear(memory[size/2:]) // the first part stays half absent
	if err := unix.Madvise(memory[2*size:], unix.MADV_COLLAPSE); err != nil {
		t.Skip("the kernel gives no huge page:", err)
	}

	start := uintptr(unsafe.Pointer(&memory[0]))
	r := region{start, start + 3*size}
	resident := usage(t, r, "Rss")
	require.Eventually(t, func() bool { // a page can be busy for a moment
		err = r.collapse(t.Context(), size)
		return err != nil || usage(t, r, "AnonHugePages") >= 2*size
	}, testwait.Timeout, time.Millisecond)
	if err == unix.ENOMEM {
		t.Skip("the kernel has no second huge page")
	}
	require.NoError(t, err)
	require.Equal(t, resident, usage(t, r, "Rss"))
}
