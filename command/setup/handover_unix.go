//go:build unix

package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

// outsideTimeout keeps a backup target on a share that hangs from holding up the server.
const outsideTimeout = 20 * time.Second

// serverUser is the user kilonova. Its methods run as root, in directories that this user can write, so they follow
// no link that it could have made.
type serverUser struct{ uid, gid int }

func lookupServerUser() (serverUser, error) {
	u, err := user.Lookup("kilonova")
	if err != nil {
		return serverUser{}, err
	}
	uid, err1 := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	return serverUser{uid, gid}, errors.Join(err1, err2)
}

// HandOver gives the server's user the files that root has made for it, and keeps it out of the client's. While the
// server is running, it only lets it read the files that the configuration names.
func HandOver(ctx context.Context, running bool) error {
	c, err := load("", nil)
	if err != nil {
		return err
	}
	u, err := lookupServerUser()
	if err != nil {
		return err
	}
	err = u.grantFiles(ctx, c)
	if running {
		return err
	}
	first := !handedOver(c)
	err = errors.Join(err, u.shareDataDir(c, first))
	done := make(chan error, 1)
	go func() { done <- u.giveDirs(ctx, c, first) }()
	select {
	case outside := <-done:
		return errors.Join(err, outside)
	case <-time.After(outsideTimeout):
		return errors.Join(err, errors.New("a directory of the configuration does not answer"))
	}
}

func handedOver(c *config.Config) bool {
	info, err := os.Stat(c.DataDir)
	return err == nil && info.Mode()&fs.ModeSticky != 0
}

func (u serverUser) shareDataDir(c *config.Config, first bool) error {
	if err := errors.Join(makeDir(c.DataDir), os.Chown(c.DataDir, 0, u.gid)); err != nil {
		return err
	}
	for _, dir := range agent.ClientDirs(c) {
		if err := makeDir(dir); err != nil {
			return err
		}
		// QEMU's user passes as "other", and the rights of the group come first.
		if err := u.setGroup(dir, 0o701); err != nil {
			return err
		}
	}
	// With fs.protected_regular, both root and the server can open a lock only if it has the directory's owner.
	for name, mode := range map[string]fs.FileMode{agent.AgentLock: 0o660, agent.ClientLock: 0o600} {
		lock, err := os.OpenFile(filepath.Join(c.DataDir, name), os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
		if err == nil {
			err = errors.Join(lock.Chown(0, u.gid), lock.Chmod(mode), lock.Close())
		}
		if err != nil {
			return err
		}
	}
	if err := u.giveData(c, first); err != nil {
		return err
	}
	return os.Chmod(c.DataDir, agent.SharedMode) // last, so that an interrupted first run is repeated
}

func (u serverUser) giveData(c *config.Config, thorough bool) (failures error) {
	for _, name := range agent.ServerEntries {
		failures = errors.Join(failures, u.give(filepath.Join(c.DataDir, name), thorough))
	}
	return failures
}

// give makes the user the owner of all that root owns in a tree. Unless it is thorough, it does not enter the folders
// of objects and backups that the user has already: they can have millions of files.
func (u serverUser) give(tree string, thorough bool) error {
	real, safe := u.resolve(tree)
	if !safe {
		return nil // it is missing, or the user has made the way to it
	}
	parent, err := os.OpenRoot(filepath.Dir(real))
	if err != nil {
		return err
	}
	defer parent.Close()
	return u.giveEntry(parent, filepath.Base(real), thorough)
}

func (u serverUser) giveEntry(parent *os.Root, name string, thorough bool) error {
	info, err := parent.Lstat(name)
	if err != nil {
		return err
	}
	ofRoot := owner(info).Uid == 0
	large := slices.Contains([]string{"objects", "instances", "volumes", "clouds"}, name)
	if info.IsDir() && (thorough || ofRoot || !large) {
		if err := u.giveContent(parent, info, thorough); err != nil {
			return err
		}
	}
	if !ofRoot || info.Mode()&fs.ModeSymlink != 0 {
		return nil
	}
	return parent.Lchown(name, u.uid, u.gid)
}

// giveContent works on an open directory, because the server of another machine can replace one on a share by a link.
func (u serverUser) giveContent(parent *os.Root, info fs.FileInfo, thorough bool) error {
	dir, err := parent.OpenRoot(info.Name())
	if err != nil {
		return err
	}
	defer dir.Close()
	if opened, err := dir.Stat("."); err != nil || !os.SameFile(info, opened) {
		return err
	}
	entries, err := fs.ReadDir(dir.FS(), ".")
	for _, entry := range entries {
		if err := u.giveEntry(dir, entry.Name(), thorough); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}

// giveDirs hands over the directories that the configuration names. One with foreign files, such as /var/log, stays
// as it is. The error names those that the user cannot use.
func (u serverUser) giveDirs(ctx context.Context, c *config.Config, thorough bool) (unusable error) {
	for _, d := range c.ServerDirs() {
		entries, err := os.ReadDir(d.Path)
		if errors.Is(err, fs.ErrNotExist) {
			if !d.Create {
				continue // the server reports the missing mount
			}
			err = makeDir(d.Path)
		}
		foreign := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !d.Owns(e.Name()) })
		if err == nil && !foreign {
			err = errors.Join(u.give(d.Path, thorough), u.openParents(ctx, d.Path))
		}
		right := "-w"
		if d.ReadOnly {
			right = "-r"
		}
		if !u.can(ctx, right, d.Path) {
			unusable = errors.Join(unusable, err, fmt.Errorf("the user kilonova cannot use %s (want a directory "+
				"without other files, which belongs to root or to that user)", d.Path))
		}
	}
	return unusable
}

// grantFiles lets the user read the files that the configuration names. The error names those that it cannot.
func (u serverUser) grantFiles(ctx context.Context, c *config.Config) (unreadable error) {
	for _, path := range append([]string{Dir}, c.ServerFiles()...) {
		if !exists(path) || u.can(ctx, "-r", path) {
			continue
		}
		err := errors.Join(u.openParents(ctx, path), u.grant(ctx, "-r", path))
		if !u.can(ctx, "-r", path) {
			unreadable = errors.Join(unreadable, err, fmt.Errorf("the user kilonova cannot read %s (want a file of "+
				"root in %s, or that user in the file's group)", path, Dir))
		}
	}
	return unreadable
}

// openParents lets the user pass the directories of a path below Dir. Those elsewhere may guard other files.
func (u serverUser) openParents(ctx context.Context, path string) error {
	parent := filepath.Dir(path)
	if !strings.HasPrefix(parent, Dir+"/") {
		return nil
	}
	return errors.Join(u.openParents(ctx, parent), u.grant(ctx, "-x", parent))
}

// grant lets the user read a file or directory for which it lacks a right, unless another group has it.
func (u serverUser) grant(ctx context.Context, right, path string) error {
	info, err := os.Stat(path)
	if err != nil || u.can(ctx, right, path) {
		return err
	}
	if gid := int(owner(info).Gid); gid != 0 && gid != u.gid {
		return nil
	}
	mode := info.Mode().Perm() &^ 0o070
	return u.setGroup(path, mode|(mode&0o500)>>3)
}

func (u serverUser) setGroup(path string, mode fs.FileMode) error {
	real, safe := u.resolve(path)
	if !safe || u.owns(real) {
		return fmt.Errorf("the user kilonova could replace %s (want it and its directories to belong to root)", path)
	}
	return errors.Join(os.Chmod(real, mode), os.Chown(real, -1, u.gid))
}

// resolve follows the links in an absolute path. It is not safe if the user owns a link or a directory on the way.
func (u serverUser) resolve(path string) (real string, safe bool) {
	path = filepath.Clean(path)
	if _, err := os.Stat(path); err != nil || path == "/" { // a loop of links ends here
		return path, err == nil
	}
	dir, safe := u.resolve(filepath.Dir(path))
	if !safe || u.owns(dir) {
		return "", false
	}
	real = filepath.Join(dir, filepath.Base(path))
	target, err := os.Readlink(real)
	switch {
	case err != nil: // it is no link
		return real, true
	case u.owns(real):
		return "", false
	case filepath.IsAbs(target):
		return u.resolve(target)
	}
	return u.resolve(filepath.Join(dir, target))
}

// owns is also true for a missing file, which the user may create.
func (u serverUser) owns(path string) bool {
	info, err := os.Lstat(path)
	return err != nil || int(owner(info).Uid) == u.uid
}

// can asks test(1) as the user, so that its other groups, access lists and file servers count.
func (u serverUser) can(ctx context.Context, right, path string) bool {
	return exec.CommandContext(ctx, "setpriv", "--reuid", strconv.Itoa(u.uid), "--regid", strconv.Itoa(u.gid),
		"--init-groups", "test", right, path).Run() == nil
}

func owner(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }
