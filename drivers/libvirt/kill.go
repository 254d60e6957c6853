package libvirt

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// killCopier kills a guest's QEMU if that has one of the folder's scratch files open, which tells it from the
// QEMU of another libvirt on the machine. A QEMU that waits for the end of a job ignores libvirt's SIGTERM while
// its processors run, and libvirt's SIGKILL follows only after ten seconds, which is the whole margin of a lease.
func killCopier(f folder) {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		name, _ := os.ReadFile(filepath.Join(dir, "comm"))
		if !bytes.HasPrefix(name, []byte("qemu")) && !bytes.HasPrefix(name, []byte("kvm")) {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(dir))
		process, err := os.FindProcess(pid) // before the check, so that a reused id cannot be hit
		if err != nil {
			continue
		}
		if slices.ContainsFunc(f.scratchFiles(), func(path string) bool { return hasOpen(dir, path) }) {
			_ = process.Kill()
		}
		_ = process.Release()
	}
}

// hasOpen reports whether the process with a directory in /proc has a file open.
func hasOpen(process, path string) bool {
	file, err := os.Stat(path)
	if err != nil {
		return false
	}
	descriptors, _ := filepath.Glob(filepath.Join(process, "fd", "*"))
	return slices.ContainsFunc(descriptors, func(link string) bool {
		name, _ := os.Readlink(link)
		if filepath.Base(name) != filepath.Base(path) { // other files may be on the storage that hangs
			return false
		}
		open, err := os.Stat(link)
		return err == nil && os.SameFile(file, open)
	})
}
