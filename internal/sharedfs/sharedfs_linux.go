package sharedfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	noSymFollow = 0x2000 // ST_NOSYMFOLLOW
	safeFlags   = unix.ST_NODEV | unix.ST_NOSUID | noSymFollow
	zfsMagic    = 0x2fc12fc1
	// exportsFile has the present exports of the kernel's NFS server.
	exportsFile = "/var/lib/nfs/etab"
)

// local are the kinds of file systems that one host at a time mounts.
var local = []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC,
	unix.BCACHEFS_SUPER_MAGIC, zfsMagic, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC}

// Check returns an error if other hosts can make a path below dir lead to a file or a device of this one.
func Check(dir string) error {
	var mount unix.Statfs_t
	if err := unix.Statfs(dir, &mount); err != nil {
		return &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if mount.Flags&safeFlags == safeFlags {
		return nil
	}
	if !slices.Contains(local, uint32(mount.Type)) {
		return &unsafeMount{dir: dir}
	}
	real, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	exports, _ := os.ReadFile(exportsFile) // only a file server has it
	if export := writableExport(string(exports), real); export != "" {
		return &unsafeMount{dir: dir, export: export}
	}
	return nil
}

// writableExport returns the exported directory through which clients can write to dir, or "".
func writableExport(exports, dir string) string {
	for line := range strings.Lines(exports) {
		path, clients, _ := strings.Cut(line, "\t")
		if plain, err := strconv.Unquote(`"` + path + `"`); err == nil { // a space is \040
			path = plain
		}
		if strings.Contains(clients, "(rw,") && strings.HasPrefix(dir+"/", strings.TrimSuffix(path, "/")+"/") {
			return path
		}
	}
	return ""
}
