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
	"github.com/ulikunitz/xz"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Unpack writes a tar archive, which may be compressed with gzip or xz, into dir, with the host's ids for the
// container's users. Nothing is written outside dir, wherever the archive's links lead. Devices, pipes and
// extended attributes are left out. A bad archive, or one that does not fit, is ErrInvalid.
func Unpack(ctx context.Context, archive io.Reader, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.Lchown(".", domain.FirstID, domain.FirstID); err != nil {
		return err
	}
	plain, err := decompress(bufio.NewReader(archive))
	if err != nil {
		return notAnArchive(err)
	}
	for files := tar.NewReader(plain); ctx.Err() == nil; {
		header, err := files.Next()
		if err == io.EOF {
			if _, err := root.Lstat("sbin"); err != nil {
				return notAnArchive(errors.New("it has no /sbin"))
			}
			return nil
		}
		if err != nil {
			return notAnArchive(err)
		}
		switch err := add(root, header, files); {
		case errors.Is(err, syscall.ENOSPC):
			return driver.Errorf(driver.KindInvalid, "the image does not fit into the root disk; take a larger flavor")
		case errors.Is(err, syscall.EPERM):
			return driver.Errorf(driver.KindInternal, "the driver may not make %q (want RestrictSUIDSGID=no in the "+
				"agent's service)", header.Name)
		case err != nil:
			return driver.Errorf(driver.KindInvalid, "file %q of the image cannot be unpacked: %v", header.Name, err)
		}
	}
	return ctx.Err()
}

func notAnArchive(err error) error {
	return driver.Errorf(driver.KindInvalid, "the image is no tar archive of a root file system: %v", err)
}

func decompress(r *bufio.Reader) (io.Reader, error) {
	magic, _ := r.Peek(6) // a shorter file fails as an archive
	switch {
	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		return gzip.NewReader(r)
	case bytes.Equal(magic, []byte("\xfd7zXZ\x00")):
		return xz.NewReader(r)
	}
	return r, nil
}

// within returns a name of the archive relative to its top.
func within(name string) string { return cmp.Or(path.Clean("/" + name)[1:], ".") }

func add(root *os.Root, h *tar.Header, content io.Reader) error {
	if min(h.Uid, h.Gid) < 0 || max(h.Uid, h.Gid) >= domain.IDs {
		return fmt.Errorf("invalid owner %d:%d (want ids below %d)", h.Uid, h.Gid, domain.IDs)
	}
	name := within(h.Name)
	err := makeDir(root, path.Dir(name))
	if err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		err = makeDir(root, name)
	case tar.TypeReg, tar.TypeGNUSparse:
		err = writeFile(root, name, content)
	case tar.TypeSymlink:
		err = root.Symlink(h.Linkname, name)
	case tar.TypeLink:
		return root.Link(within(h.Linkname), name)
	default:
		return nil
	}
	if err == nil { // before the mode, because it clears the set-id bits
		err = root.Lchown(name, domain.FirstID+h.Uid, domain.FirstID+h.Gid)
	}
	if err != nil || h.Typeflag == tar.TypeSymlink {
		return err
	}
	return cmp.Or(root.Chmod(name, h.FileInfo().Mode()), root.Chtimes(name, h.ModTime, h.ModTime))
}

// makeDir makes a directory and its parents, which an archive may leave out, for the container's root.
func makeDir(root *os.Root, name string) error {
	if _, err := root.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(root, path.Dir(name)); err != nil {
		return err
	}
	return cmp.Or(root.Mkdir(name, 0o755), root.Lchown(name, domain.FirstID, domain.FirstID))
}

func writeFile(root *os.Root, name string, content io.Reader) error {
	file, err := root.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}
