package libvirt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/plainfile"
	"github.com/kilonova-cloud/kilonova/plugins/selinux"
)

// folder is an instance's place on disk:
//
//	disk          the root disk as qcow2: an overlay on the image, or whole after a move
//	disk.raw      the root disk as a raw file
//	disk.eph0     the ephemeral disk, raw, ext4 with the label ephemeral0
//	disk.swap     the swap disk, raw
//	ROLE.luks     an encrypted disk, in place of those above: qcow2 with LUKS
//	root.ext4     the root disk of a container, mounted on rootfs
//	root-id       the host's id of root in a container (idrange.go)
//	ROLE.rbd      the number of a disk in Ceph (pool.go)
//	disk.iso      the CD of an ISO image
//	disk.rescue   an overlay on the rescue image
//	disk.config   the config drive of a guest that came by a live migration
//	kernel        with ramdisk, for a direct boot; with the suffix .rescue those of the rescue image
//	console.log   what the serial console said, across stops and starts, bounded (consolelog.go)
//	host          the name of the machine that made the folder
//	host-id       its id, which outlasts a change of the name
//	operation     the id of the operation that made the disks
//	incoming      exists while the disks are being filled by a live migration
//	backup-N.*    the copy of a running guest's disk, while OpenDisks or Snapshot needs it (scratch.go)
//	backup.sock   where QEMU exports those disks itself (pull.go)
//	started       touched when the guest was started
//	held          exists while a guest that an I/O error has paused is to stay paused
//	woken         exists while a paused guest runs to release a volume
//	pivoting      exists while a running guest is paused to change the place of a volume
//	borrowing     exists while a running guest is paused to change the path of a volume (volume_path.go)
//
// Package domain names further files.
//
// It exists from Create's first step until Destroy with DestroyDisks, and is renamed away before it
// is removed, so that no half of it is ever found under its name.
type folder string

// trashPrefix marks folders whose removal has begun.
const trashPrefix = ".trash-"

func newFolder(instancesDir, instanceID string) folder {
	return folder(filepath.Join(instancesDir, instanceID))
}

// Names of files in a folder.
const (
	isoFile      = "disk.iso"
	configFile   = "disk.config"
	kernelFile   = "kernel"
	ramdiskFile  = "ramdisk"
	rescueSuffix = ".rescue"
)

func (f folder) path() string            { return string(f) }
func (f folder) file(name string) string { return filepath.Join(string(f), name) }
func (f folder) snapshot() string        { return f.file("snapshot.new") }
func (f folder) consoleLog() string      { return f.file(domain.ConsoleLog) }
func (f folder) vncSocket() string       { return f.file(domain.VNCSocket) }
func (f folder) operation() string       { return f.file("operation") }
func (f folder) incoming() string        { return f.file("incoming") }
func (f folder) held() string            { return f.file("held") }
func (f folder) woken() string           { return f.file("woken") }
func (f folder) borrowing() string       { return f.file("borrowing") }
func (f folder) pivoting() string        { return f.file("pivoting") }
func (f folder) started() string         { return f.file("started") }

// existing returns the path of a regular file in the folder, or "". It follows no link, because QEMU
// can write the folder.
func (f folder) existing(name string) string {
	if isFile(f.file(name)) {
		return f.file(name)
	}
	return ""
}

// checkEntries refuses a folder with a symbolic link, a device or a pipe, which the driver or libvirtd would open as
// root. QEMU can put one there, and so can a host that shares the storage.
func (f folder) checkEntries() error {
	return fs.WalkDir(os.DirFS(f.path()), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case name == domain.RootFS && entry.IsDir(): // a container's own files
			return fs.SkipDir
		case entry.Type()&(fs.ModeSymlink|fs.ModeDevice|fs.ModeNamedPipe) != 0:
			return fmt.Errorf("%q is a symbolic link, a device or a pipe (want a regular file)", f.file(name))
		}
		return nil
	})
}

func isFile(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode().IsRegular()
}

// otherHost returns the name of the machine that made the folder, if that is not this one. Two hosts
// that are wrongly given one instances_dir on shared storage must not remove each other's disks.
func (h *host) otherHost(f folder) string {
	name, err := plainfile.Read(f.file("host"))
	if err != nil || string(name) == hostname() || hasContent(f.file("host-id"), h.id) {
		return ""
	}
	return string(name)
}

// readHostID returns the id by which the driver knows its folders, and makes it the first time.
func readHostID(stateDir string) (string, error) {
	path := filepath.Join(stateDir, "host-id")
	id, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		id = []byte(uuid.NewV4().String())
		err = atomicfile.Write(path, id, 0o600)
	}
	return string(id), err
}

// sign records that a folder is this machine's, unless it says so already.
func (h *host) sign(f folder) error {
	if hasContent(f.file("host-id"), h.id) && hasContent(f.file("host"), hostname()) {
		return nil
	}
	if err := atomicfile.Write(f.file("host-id"), []byte(h.id), 0o600); err != nil {
		return err
	}
	return atomicfile.Write(f.file("host"), []byte(hostname()), 0o600)
}

// adopt is sign for a folder that is usable without it, as on a full disk.
func (h *host) adopt(f folder) {
	if err := h.sign(f); err != nil && !errors.Is(err, fs.ErrNotExist) {
		h.log.Warn("host not recorded in the folder of an instance", "path", f.path(), "error", err)
	}
}

// adoptFolders completes the folders that have only this machine's name, or only its id.
func (h *host) adoptFolders() {
	entries, _ := os.ReadDir(h.cfg.InstancesDir)
	for _, entry := range entries {
		if f := newFolder(h.cfg.InstancesDir, entry.Name()); isFile(f.file("host")) && h.otherHost(f) == "" {
			h.adopt(f)
		}
	}
}

// claim records that this machine has made the folder's disks for an operation.
func (h *host) claim(f folder, operation string) error {
	if err := h.sign(f); err != nil {
		return err
	}
	return atomicfile.Write(f.operation(), []byte(operation), 0o600)
}

// removeFiles removes files, of which missing ones are no error.
func removeFiles(paths ...string) error {
	for _, path := range paths {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// prepare makes the folder and an empty console log. QEMU's user can write both: QEMU itself creates the VNC socket,
// and opens the log where no virtlogd does it.
func (f folder) prepare(owner fileOwner, policy selinux.Policy) error {
	// 0711: QEMU's user must get through to its own folder, and nobody need list the others.
	if err := os.MkdirAll(filepath.Dir(f.path()), 0o711); err != nil {
		return err
	}
	if err := os.Mkdir(f.path(), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(f.share(owner), f.label(policy))
}

// share lends the folder and the console log to QEMU's user where that is possible, and otherwise gives them away.
func (f folder) share(owner fileOwner) error {
	err := errors.ErrUnsupported
	if os.Geteuid() == 0 && owner.known && owner.uid != 0 && !owner.container {
		err = owner.lend(f.path())
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return errors.Join(plainfile.Touch(f.consoleLog()), owner.take(f.path()), owner.take(f.consoleLog()))
	}
	if err != nil {
		return err
	}
	// With fs.protected_regular, virtlogd could not open a log of another user in this folder.
	if err := os.Lchown(f.consoleLog(), 0, owner.gid); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	log, err := plainfile.Open(f.consoleLog(), os.O_CREATE|os.O_WRONLY)
	if err != nil {
		return err
	}
	return errors.Join(log.Chown(0, owner.gid), log.Chmod(0o660), log.Close())
}

// label lets a confined QEMU make its sockets in the folder, and virtlogd write the log. New files
// inherit the folder's context.
func (f folder) label(policy selinux.Policy) error {
	return policy.Label(selinux.Instance, f.path(), f.consoleLog(), f.consoleLog()+".0")
}

// madeBy returns the operation that made the folder's disks, or "" when there is none.
func (f folder) madeBy() (string, error) {
	raw, err := plainfile.Read(f.operation())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(raw), err
}

// startedAt returns when the guest was last started by a driver, or zero.
func (f folder) startedAt() time.Time {
	info, err := os.Stat(f.started())
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// noteStart makes startedAt the present, unless the start was noted already.
func (f folder) noteStart() error {
	file, err := os.OpenFile(f.started(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return file.Close()
}

// remove deletes the folder with everything in it. A missing one is success.
func (f folder) remove() error {
	trash := filepath.Join(filepath.Dir(f.path()), trashPrefix+filepath.Base(f.path()))
	if err := os.RemoveAll(trash); err != nil {
		return err
	}
	if err := atomicfile.Rename(f.path(), trash); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(trash)
}

// emptyTrash finishes removals that an earlier process began.
func emptyTrash(instancesDir string) error {
	entries, err := os.ReadDir(instancesDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var failed error
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), trashPrefix) {
			failed = errors.Join(failed, os.RemoveAll(filepath.Join(instancesDir, entry.Name())))
		}
	}
	return errors.Join(err, failed)
}

// fileOwner is the user and group that QEMU runs as; nobody in particular when known is false.
type fileOwner struct {
	known     bool
	container bool // it is the root of a container, which never sees its folder
	uid, gid  int
}

// take gives a file to QEMU's user. It does nothing when that is not known, or is who we are.
func (o fileOwner) take(path string) error {
	if !o.known || o.uid == os.Getuid() && o.gid == os.Getgid() {
		return nil
	}
	return os.Lchown(path, o.uid, o.gid)
}

// name returns the user's name, or its number when it has none.
func (o fileOwner) name() string {
	id := strconv.Itoa(o.uid)
	if account, err := user.LookupId(id); err == nil {
		return account.Username
	}
	return id
}
