package libvirt

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/socketdir"
)

// socketRoom is the longest path of a socket below instances_dir.
const socketRoom = len("/00000000-0000-4000-8000-000000000000/" + domain.SerialSocket)

// sockets returns a path of the folder that is short enough for the sockets in it.
func (f folder) sockets() string {
	return filepath.Join(socketdir.Path(filepath.Dir(f.path()), socketRoom), filepath.Base(f.path()))
}

// linkSockets makes the paths of folder.sockets valid until the next reboot.
func (c *Config) linkSockets() error {
	_, err := socketdir.Link(c.InstancesDir, socketRoom)
	return err
}

// privateSocket returns a second name of one of the folder's sockets, outside of what QEMU can write.
func (f folder) privateSocket(name string) string {
	return filepath.Join(filepath.Dir(f.sockets()), "."+strings.TrimSuffix(name, ".sock")+"-"+filepath.Base(f.path()))
}

// takeSocket gives QEMU's socket a name that QEMU cannot point elsewhere, and closes it to other users.
func takeSocket(path, private string) error {
	unchecked := private + "." + rand.Text()
	if err := os.Link(path, unchecked); err != nil { // it follows no symbolic link
		return err
	}
	defer func() { _ = os.Remove(unchecked) }() // a rename onto the same file leaves both names
	info, err := os.Lstat(unchecked)
	if err != nil {
		return err
	}
	if info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("%s is no socket", path)
	}
	// It keeps its owner, or the next QEMU could not replace it in the sticky folder.
	if err := os.Chmod(unchecked, 0o600); err != nil {
		return err
	}
	// plain rename: a socket does not outlast a loss of power
	return os.Rename(unchecked, private)
}

// removePrivateSockets removes the second names of the folder's sockets, and what a killed takeSocket has left.
func (f folder) removePrivateSockets() error {
	dir := filepath.Dir(f.path())
	entries, _ := os.ReadDir(dir) // a missing directory has none
	var paths []string
	for _, entry := range entries {
		if entry.Type() == fs.ModeSocket && strings.Contains(entry.Name(), "-"+filepath.Base(f.path())) {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return removeFiles(paths...)
}

// movePaths replaces the paths of a folder's files and sockets in a domain's XML by those on the destination.
func (f folder) movePaths(text string, to *destination) string {
	here, there := f.sockets(), cmp.Or(to.Sockets, to.Folder)
	var pairs []string
	for _, name := range domain.Sockets() {
		pairs = append(pairs, escaped(filepath.Join(here, name)), escaped(filepath.Join(there, name)))
	}
	// The folder comes last, because its path may also begin those of the sockets.
	pairs = append(pairs, escaped(f.path()), escaped(to.Folder))
	return strings.NewReplacer(pairs...).Replace(text)
}
