package qsd

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/kilonova-cloud/kilonova/client/volume/program"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/socketdir"
)

// NeedPrograms returns KindNotSupported unless the daemon and qemu-img are installed.
func NeedPrograms() error {
	if err := program.Need(Program, "qemu-system-common"); err != nil {
		return err
	}
	return program.Need(qemuimg.Program, "qemu-utils")
}

// MakeSocketDir creates a directory for SocketPath that guests can enter, and returns an absolute
// path of it that is short enough.
func MakeSocketDir(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if err := errors.Join(os.MkdirAll(dir, 0o711), os.Chmod(dir, 0o711)); err != nil {
		return "", err
	}
	return socketdir.Link(dir, len(SocketPath("/", "")))
}

// SocketPath returns the path of the unix socket with a name. All paths in dir have the same length.
func SocketPath(dir, name string) string { return filepath.Join(dir, ShortHash(name)+".nbd") }

// ShortHash returns 16 hex digits that stand for a name in paths and in QEMU's ids.
func ShortHash(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:8])
}

// GuestUID returns the uid of the named user, who runs guests and must own their sockets. The default
// is libvirt-qemu or qemu if this process runs as root and such a user exists, else -1.
func GuestUID(name string) (int, error) {
	if name != "" {
		u, err := user.Lookup(name)
		if err != nil {
			return 0, structs.Errorf(structs.KindInvalid, "invalid user of guests: %w", err)
		}
		return strconv.Atoi(u.Uid)
	}
	if os.Geteuid() == 0 {
		for _, name := range []string{"libvirt-qemu", "qemu"} {
			if uid, err := GuestUID(name); err == nil {
				return uid, nil
			}
		}
	}
	return -1, nil
}

// Disk returns the disk of a volume that a daemon exports under the volume's id.
func Disk(id structs.VolumeID, socket string) *driver.Volume {
	return &driver.Volume{ID: string(id), NBD: &driver.NBDVolume{Socket: socket, Export: string(id)}}
}
