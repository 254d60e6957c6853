//go:build unix

package socketdir

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

func linksDir() string {
	if os.Geteuid() == 0 && unix.Access("/run", unix.W_OK) == nil {
		return "/run/kilonova-links"
	}
	return fmt.Sprint("/tmp/kilonova-links-", os.Geteuid())
}

// makeOwnDir refuses an existing directory in which another user could replace links.
func makeOwnDir(dir string) error {
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return err
	}
	var info unix.Stat_t
	if err := unix.Lstat(dir, &info); err != nil {
		return err
	}
	if info.Mode&unix.S_IFMT != unix.S_IFDIR || int(info.Uid) != os.Geteuid() || info.Mode&0o022 != 0 {
		return fmt.Errorf("other users can change %s; remove it", dir)
	}
	return os.Chmod(dir, 0o711) // the umask may have excluded the hypervisor's user
}
