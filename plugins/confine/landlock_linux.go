package confine

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	mayRead  = unix.LANDLOCK_ACCESS_FS_READ_FILE
	mayWrite = mayRead | unix.LANDLOCK_ACCESS_FS_WRITE_FILE
)

// systemFiles are what QEMU's programs and their libraries read besides code. None has a secret.
var systemFiles = []string{
	"/dev/random", "/dev/urandom", "/sys/devices", "/proc/sys/crypto",
	"/etc/ld.so.cache", "/etc/localtime", "/etc/passwd", "/etc/group",
	"/etc/nsswitch.conf", "/etc/hosts", "/etc/host.conf", "/etc/resolv.conf", "/etc/gai.conf", "/etc/services",
	"/etc/gnutls", "/etc/crypto-policies", "/etc/ssl/openssl.cnf", "/etc/ceph/ceph.conf", "/etc/libibverbs.d",
}

func hasLandlock() bool {
	_, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	return errno == 0
}

// limitThread keeps the calling thread and its children to the files of a program, for good.
func (c *Cmd) limitThread(program string) error {
	handled := unix.LandlockRulesetAttr{Handled_access_fs: mayWrite}
	rules, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&handled)),
		unsafe.Sizeof(handled), 0)
	if errno != 0 {
		return fmt.Errorf("create a Landlock ruleset: %w", errno)
	}
	defer func() { _ = unix.Close(int(rules)) }()

	for _, path := range append(codeOf(program), systemFiles...) {
		_ = allow(rules, path, mayRead) // few hosts have all, and the program reports one that it misses
	}
	if err := allow(rules, "/dev/null", mayWrite); err != nil {
		return err
	}
	for path, writable := range c.files {
		access := uint64(mayRead)
		if writable {
			access = mayWrite
		}
		if err := allow(rules, path, access); err != nil {
			return err
		}
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, rules, 0, 0); errno != 0 {
		return fmt.Errorf("apply a Landlock ruleset: %w", errno)
	}
	return nil
}

// codeOf returns a program, and the folders from which it and the script of run can load code.
func codeOf(program string) (paths []string) {
	prefixes := []string{"/", "/usr", "/usr/local"}
	setpriv, _ := exec.LookPath("setpriv") // it is optional
	for _, path := range []string{program, setpriv} {
		real, err := filepath.EvalSymlinks(path)
		if err != nil || path == "" {
			continue
		}
		paths = append(paths, real)
		if dir := filepath.Dir(real); filepath.Base(dir) == "bin" {
			prefixes = append(prefixes, filepath.Dir(dir))
		}
	}
	for _, prefix := range prefixes {
		for _, name := range []string{"bin", "sbin", "lib", "lib64", "libexec", "share"} {
			paths = append(paths, filepath.Join(prefix, name))
		}
	}
	return paths
}

// allow adds a file to a ruleset, or a folder with all below it.
func allow(rules uintptr, path string, access uint64) error {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: path, Err: err}
	}
	rule := unix.LandlockPathBeneathAttr{Allowed_access: access, Parent_fd: int32(fd)}
	_, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, rules, unix.LANDLOCK_RULE_PATH_BENEATH,
		uintptr(unsafe.Pointer(&rule)), 0, 0, 0)
	if errno != 0 {
		err = &fs.PathError{Op: "add to a Landlock ruleset", Path: path, Err: errno}
	}
	return errors.Join(err, unix.Close(fd))
}
