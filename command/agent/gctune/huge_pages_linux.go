package gctune

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// hugePageSize returns the size of a huge page if the kernel gives them only to programs that ask.
// It returns 0 if all programs get them, or none may, or the kernel must not make room for them.
func hugePageSize(root fs.FS) uintptr {
	const dir = "sys/kernel/mm/transparent_hugepage/"
	if mode, _ := fs.ReadFile(root, dir+"enabled"); !strings.Contains(string(mode), "[madvise]") {
		return 0
	}
	if mode, _ := fs.ReadFile(root, dir+"defrag"); !strings.Contains(string(mode), "madvise]") &&
		!strings.Contains(string(mode), "[always]") {
		return 0
	}
	text, _ := fs.ReadFile(root, dir+"hpage_pmd_size")
	size, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return uintptr(size)
}

// region is a range of addresses.
type region struct{ start, end uintptr }

// anonymousRegions returns the writable regions in the text of /proc/self/maps that have no file.
// The runtime does not tell where its heap is.
func anonymousRegions(maps string) (regions []region) {
	for line := range strings.Lines(maps) {
		var r region
		if _, err := fmt.Sscanf(line, "%x-%x rw-p 00000000 00:00 0", &r.start, &r.end); err == nil {
			regions = append(regions, r)
		}
	}
	return regions
}

// useHugePages moves the process into huge pages, until ctx ends or no huge page is left.
func useHugePages(ctx context.Context) error {
	size := hugePageSize(os.DirFS("/"))
	if size == 0 {
		return nil
	}
	maps, _ := os.ReadFile("/proc/self/maps")
	for _, r := range anonymousRegions(string(maps)) {
		// EINVAL means that huge pages are disabled for the region, or Linux is older than 6.1.
		if err := r.collapse(ctx, size); err != nil && err != unix.EINVAL {
			return err
		}
	}
	return nil
}

// collapse moves each part of the region that is resident as a whole into a huge page. So the
// process needs no more memory than before, unlike with MADV_HUGEPAGE. It skips busy parts.
func (r region) collapse(ctx context.Context, size uintptr) error {
	pages := make([]byte, int(size)/os.Getpagesize())
	absent := func(page byte) bool { return page&1 == 0 }
	for at := (r.start + size - 1) / size * size; at+size <= r.end && ctx.Err() == nil; at += size {
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, at, size, uintptr(unsafe.Pointer(&pages[0])))
		if errno == 0 && !slices.ContainsFunc(pages, absent) {
			_, _, errno = unix.Syscall(unix.SYS_MADVISE, at, size, unix.MADV_COLLAPSE)
		}
		if errno != 0 && errno != unix.EAGAIN {
			return errno
		}
	}
	return nil
}
