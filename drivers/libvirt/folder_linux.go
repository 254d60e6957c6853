package libvirt

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// lend lets QEMU's user make sockets in a folder that root owns. It returns errors.ErrUnsupported
// on a file system without POSIX access control lists.
//
// libvirtd and virtlogd open files in the folder as root, and must not follow a link that QEMU has
// made. fs.protected_symlinks prevents that only in a sticky, world-writable folder, so lend sets
// both bits. Other users still cannot write there, because they lack the execute bit.
func (o fileOwner) lend(dir string) error {
	const (
		version                          = 2
		owner, user, group, mask, others = 0x01, 0x02, 0x04, 0x10, 0x20
		all, write, none                 = 7, 2, 0
	)
	entries := []struct {
		Tag, Rights uint16
		ID          uint32
	}{{owner, all, 0}, {user, all, uint32(o.uid)}, {group, none, 0}, {mask, all, 0}, {others, write, 0}}
	list, err := binary.Append(binary.LittleEndian.AppendUint32(nil, version), binary.LittleEndian, entries)
	if err != nil {
		return err
	}
	if err := unix.Lsetxattr(dir, "system.posix_acl_access", list, 0); err != nil {
		return &fs.PathError{Op: "set the access control list of", Path: dir, Err: err}
	}
	return errors.Join(os.Lchown(dir, 0, 0), os.Chmod(dir, fs.ModeSticky|0o772))
}
