// Package unmanaged is the folder of a store in which operators put files that are to become volumes, and
// find those of unmanaged volumes.
package unmanaged

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// Folder is the path of the folder, which need not exist.
type Folder string

// In returns the folder of the store with a directory. Its name is no valid id of a volume.
func In(dir string) Folder { return Folder(filepath.Join(dir, "unmanaged.d")) }

// validName has no separator, and leaves out hidden files, which may be incomplete.
var validName = regexp.MustCompile(`^[^./\\\x00][^/\\\x00]*$`)

// Path returns the path of the file with a valid name.
func (f Folder) Path(name string) string { return filepath.Join(string(f), name) }

// List returns the files in the folder.
func (f Folder) List() (found []volumes.Manageable, err error) {
	entries, err := os.ReadDir(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if !validName.MatchString(e.Name()) {
			continue
		}
		_, size, err := f.inspect(e.Name())
		m := volumes.Manageable{Name: e.Name(), SizeGiB: volume.WholeGiB(size)}
		if err != nil {
			m.Unsafe = err.Error()
		}
		found = append(found, m)
	}
	return found, err
}

// File returns the file with a name. It is KindNotFound if there is none, and KindInvalid if it cannot
// become a volume of sizeGiB.
func (f Folder) File(name string, sizeGiB int64) (*volume.File, error) {
	format, size, err := f.inspect(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, structs.Errorf(structs.KindNotFound, "%w", err)
	case err != nil:
		return nil, structs.Errorf(structs.KindInvalid, "cannot manage %q: %w", name, err)
	case volume.WholeGiB(size) > sizeGiB:
		return nil, structs.Errorf(structs.KindInvalid, "the file %q has grown beyond %d GiB", name, sizeGiB)
	}
	return &volume.File{Path: f.Path(name), Format: format}, nil
}

// inspect returns the format of a file and the bytes of its disk. The name tells the format, because a
// guest can make a raw file look like any other.
func (f Folder) inspect(name string) (format string, size int64, err error) {
	if !validName.MatchString(name) {
		return "", 0, errors.New("invalid name (want that of a file in the folder)")
	}
	info, err := os.Lstat(f.Path(name))
	if err != nil {
		return "", 0, err
	}
	if format = strings.TrimPrefix(filepath.Ext(name), "."); format != "raw" && format != "qcow2" {
		return "", 0, errors.New("its name does not end in .raw or .qcow2")
	}
	if !info.Mode().IsRegular() || info.Size() == 0 {
		return "", 0, errors.New("it is empty, or no regular file")
	}
	file, err := os.OpenFile(f.Path(name), os.O_RDWR, 0)
	if err != nil {
		return "", 0, err
	}
	defer func() { _ = file.Close() }()
	if format == "raw" {
		return format, info.Size(), nil
	}
	h, err := qemuimg.ReadHeader(file)
	if err != nil {
		return "", 0, err
	}
	if h.Size <= 0 {
		return "", 0, errors.New("its disk has no valid size")
	}
	_, err = qemuimg.Image(f.Path(name), format)
	return format, h.Size, err
}

// Add moves a complete file of the same file system into the folder, durably. It replaces one with the name.
func (f Folder) Add(path, name string) error {
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return err
	}
	if err := atomicfile.Replace(path, f.Path(name)); err != nil {
		return err
	}
	return atomicfile.Sync(filepath.Dir(string(f)))
}

// Remove removes the file with a name. A missing one is success.
func (f Folder) Remove(name string) error {
	if !validName.MatchString(name) {
		return nil
	}
	if err := os.Remove(f.Path(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
