package gctune

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// defaultLimit returns 80 % of the memory of the machine, or of the process's cgroup if that is
// less. The rest is for the page cache and other processes. It returns 0 where root, the root
// directory, has no Linux /proc.
func defaultLimit(root fs.FS) int64 {
	info, _ := fs.ReadFile(root, "proc/meminfo")
	_, rest, _ := strings.Cut(string(info), "MemTotal:")
	total, _, _ := strings.Cut(rest, "kB")
	least := number(total) << 10
	for _, file := range cgroupFiles(root) {
		text, _ := fs.ReadFile(root, file)
		if n := number(string(text)); n > 0 && n < least {
			least = n
		}
	}
	return least / 5 * 4
}

// cgroupFiles returns the files that may have a memory limit of the process's cgroup or of its
// ancestors, in versions 1 and 2.
func cgroupFiles(root fs.FS) (files []string) {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // number, controllers, path
		if len(fields) < 3 || fields[1] != "" && fields[1] != "memory" {
			continue
		}
		for group := path.Clean("/" + fields[2]); ; group = path.Dir(group) {
			for _, name := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
				files = append(files, path.Join("sys/fs/cgroup", fields[1], group, name))
			}
			if group == "/" {
				break
			}
		}
	}
	return files
}

// number returns 0 for other text, such as "max".
func number(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return n
}
