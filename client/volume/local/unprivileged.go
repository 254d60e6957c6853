package local

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"syscall"

	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
)

// The daemons that listen on the network run as a user and a group of their volume, which have no account. Root
// without capabilities would still own the machine's files. The ids lie between those of the package confine and
// those of containers.
const (
	firstDaemonUser = 0x71000001
	daemonUsers     = 1<<24 - 1
)

// Modes of the files that such a daemon uses. It never owns them, so it cannot change their modes.
const (
	keepMode    fs.FileMode = 0
	groupReads  fs.FileMode = 0o640
	groupWrites fs.FileMode = 0o660
	groupEnters fs.FileMode = 0o750
)

// checkDaemonUsers reports whether the agent gives daemons other users. Only the kernel's refusal of the user says
// no: a passing error, such as a missing program, must not leave them root for the life of the agent.
func (s *Store) checkDaemonUsers() bool {
	if os.Geteuid() != 0 {
		return false
	}
	err := qsd.CheckUser(firstDaemonUser)
	refused := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL)
	if refused {
		s.cfg.Logger.Warn("storage daemons that listen on the network run as root (want CAP_SETUID, CAP_SETGID, "+
			"CAP_KILL and the user ids of the whole machine)", "error", err)
	}
	return !refused
}

// daemonUser returns the id of the volume's user and group, or 0 if its daemons keep the agent's.
func (v *vol) daemonUser() int {
	if !v.store.hasDaemonUsers() {
		return 0
	}
	return firstDaemonUser + int(crc32.ChecksumIEEE([]byte(v.id))%daemonUsers)
}

// unprivilegedCommand is command for a daemon that listens on the network.
func (v *vol) unprivilegedCommand(name string) *command {
	c := v.command(name)
	c.user = v.daemonUser()
	return c
}

// grant is a file or folder that a daemon inherits, because its user cannot enter the folders above it.
type grant struct {
	path string
	mode fs.FileMode
}

// grant returns the name under which the daemon reaches a path.
func (c *command) grant(path string, mode fs.FileMode) string {
	if c.user == 0 {
		return path
	}
	c.grants = append(c.grants, grant{path, mode})
	return qsd.InheritedPath(len(c.grants) - 1)
}

// grantLayers is grant for a chain. The daemon can write only the top layer.
func (c *command) grantLayers(paths []string) (names []string) {
	for i, path := range paths {
		mode := groupReads
		if i == len(paths)-1 {
			mode = groupWrites
		}
		names = append(names, c.grant(path, mode))
	}
	return names
}

// openGrants returns the files for the daemon to inherit. The caller closes them.
func (c *command) openGrants() (files []*os.File, _ error) {
	for _, g := range c.grants {
		if err := share(g.path, c.user, g.mode); err != nil {
			closeAll(files)
			return nil, err
		}
		f, err := os.Open(g.path)
		if err != nil {
			closeAll(files)
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}

// share gives a file the group of a daemon's user, and a mode. It does nothing for the user 0.
func share(path string, user int, mode fs.FileMode) error {
	if user == 0 || mode == keepMode {
		return nil
	}
	if err := os.Chown(path, -1, user); err != nil {
		return err
	}
	return os.Chmod(path, mode)
}
