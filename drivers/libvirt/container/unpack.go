// Package container does for a container what libvirt's LXC driver leaves out: it makes its root file system,
// logs its console, and connects it to tap devices.
package container

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"

	"github.com/klauspost/compress/gzip"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// maxName is the longest path of Linux. The work for a name grows with the square of its depth.
const maxName = 4096

// Unpack writes a tar archive, which may be compressed with gzip, into dir, with owners counted from the
// host's id rootID. Nothing is written outside dir, wherever the archive's links lead. Devices, pipes and
// extended attributes are left out. A bad archive is ErrInvalid, and so is one that has more than size bytes,
// even if it would overwrite them.
func Unpack(ctx context.Context, archive io.Reader, dir string, size int64, rootID int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.Lchown(".", rootID, rootID); err != nil {
		return err
	}
	plain, err := decompress(bufio.NewReader(archive))
	if err != nil {
		return notAnArchive(err)
	}
	limited := &io.LimitedReader{R: plain, N: size}
	for files := tar.NewReader(limited); ctx.Err() == nil; {
		header, err := files.Next()
		if limited.N == 0 || err == nil && header.Size > size {
			return tooLarge()
		}
		if err == io.EOF {
			if _, err := root.Lstat("sbin"); err != nil {
				return notAnArchive(errors.New("it has no /sbin"))
			}
			return nil
		}
		if err != nil {
			return notAnArchive(err)
		}
		size -= max(header.Size, 0) // with the holes of a sparse file, which the archive lacks
		switch err := add(root, header, files, rootID); {
		case errors.Is(err, syscall.ENOSPC) || limited.N == 0:
			return tooLarge()
		case errors.Is(err, syscall.EPERM) && header.Typeflag != tar.TypeLink:
			return driver.Errorf(driver.KindInternal, "the driver may not make %q (want RestrictSUIDSGID=no in the "+
				"agent's service)", header.Name)
		case err != nil:
			return driver.Errorf(driver.KindInvalid, "file %.200q of the image cannot be unpacked: %v", header.Name,
				err)
		}
	}
	return ctx.Err()
}

func tooLarge() error {
	return driver.Errorf(driver.KindInvalid, "the image does not fit into the root disk; take a larger flavor")
}

func notAnArchive(err error) error {
	return driver.Errorf(driver.KindInvalid, "the image is no tar archive of a root file system: %v", err)
}

// decompress refuses xz, whose header can ask for 4 GiB of memory.
func decompress(r *bufio.Reader) (io.Reader, error) {
	magic, _ := r.Peek(6) // a shorter file fails as an archive
	switch {
	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		return gzip.NewReader(r)
	case bytes.Equal(magic, []byte("\xfd7zXZ\x00")):
		return nil, errors.New("it is compressed with xz (want it plain, or compressed with gzip)")
	}
	return r, nil
}

// within returns a name of the archive relative to its top.
func within(name string) string { return cmp.Or(path.Clean("/" + name)[1:], ".") }

func add(root *os.Root, h *tar.Header, content io.Reader, rootID int) error {
	if min(h.Uid, h.Gid) < 0 || max(h.Uid, h.Gid) >= domain.IDs {
		return fmt.Errorf("invalid owner %d:%d (want ids below %d)", h.Uid, h.Gid, domain.IDs)
	}
	if max(len(h.Name), len(h.Linkname)) > maxName {
		return syscall.ENAMETOOLONG
	}
	name, uid, gid := within(h.Name), rootID+h.Uid, rootID+h.Gid
	err := makeDir(root, path.Dir(name), rootID)
	if err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		err = makeDir(root, name, rootID)
	case tar.TypeReg, tar.TypeGNUSparse:
		err = writeFile(root, name, content)
	case tar.TypeSymlink:
		return cmp.Or(root.Symlink(h.Linkname, name), root.Lchown(name, uid, gid))
	case tar.TypeLink:
		return root.Link(within(h.Linkname), name)
	default:
		return nil
	}
	// The name may be that of an earlier link. The owner must reach the same file as the mode, and before it,
	// or a set-id program would belong to the host's root.
	if err == nil {
		err = root.Chown(name, uid, gid)
	}
	if err != nil {
		return err
	}
	return cmp.Or(root.Chmod(name, h.FileInfo().Mode()), root.Chtimes(name, h.ModTime, h.ModTime))
}

// makeDir makes a directory and its parents, which an archive may leave out, for the container's root.
func makeDir(root *os.Root, name string, rootID int) error {
	if _, err := root.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(root, path.Dir(name), rootID); err != nil {
		return err
	}
	return cmp.Or(root.Mkdir(name, 0o755), root.Lchown(name, rootID, rootID))
}

func writeFile(root *os.Root, name string, content io.Reader) error {
	file, err := root.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}
