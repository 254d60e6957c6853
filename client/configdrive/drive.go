// Package configdrive writes config drives: small disk images from which guests read their
// metadata before they have a network.
//
// The package has its own writers for ISO 9660 and FAT. With go-diskfs 1.9.4, the Joliet tree of an
// ISO 9660 image leads to the wrong directories, and a FAT32 image of 64 MiB has too small a table.
// Its ISO 9660 writer also copies all files, which contain secrets, to a temporary directory first.
package configdrive

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// label is the volume label by which guests find the drive. They compare it without case on FAT.
const label = "config-2"

// Format is a file system for config drives.
type Format string

// Formats. Drivers attach ISO9660 as a CD-ROM and VFAT as a disk.
const (
	ISO9660 Format = "iso9660" // with Joliet and Rock Ridge
	VFAT    Format = "vfat"    // 64 MiB
)

// Write replaces the file at path with a config drive. After an error or a crash, the old file is
// still complete. Only the owner may read the new file, because it can contain passwords.
//
// The drive depends on the files and the time alone. The time becomes that of all files.
func Write(path string, format Format, files []guestdata.File, at time.Time) error {
	root, err := tree(files)
	if err != nil {
		return fmt.Errorf("config drive %s: %w", path, err)
	}
	var image []byte
	size := int64(0)
	switch format {
	case ISO9660:
		image = isoImage(root, at.UTC())
		size = int64(len(image))
	case VFAT:
		image, err = fatImage(root, at.UTC())
		size = fatSize
	default:
		err = fmt.Errorf("unknown format %q (want iso9660 or vfat)", format)
	}
	if err != nil {
		return fmt.Errorf("config drive %s: %w", path, err)
	}
	return replace(path, image, size)
}

// replace writes a file of a size that begins with data, and renames it to path. The temporary file
// has a fixed name, so the next call overwrites what a crash leaves.
func replace(path string, data []byte, size int64) error {
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Truncate(size) // larger than data: the rest takes no space on the disk
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = atomicfile.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// node is a file or a directory of the drive.
type node struct {
	name     string
	parent   *node // the root is its own parent
	isDir    bool
	children []*node // sorted by name
	body     []byte
}

// validName matches names that all file systems can store.
var validName = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]{0,29}$`)

// tree returns the root directory with all files.
func tree(files []guestdata.File) (*node, error) {
	root := &node{isDir: true}
	root.parent = root
	for _, f := range files {
		names := strings.Split(f.Path, "/")
		dir := root
		for i, name := range names {
			if !validName.MatchString(name) {
				return nil, fmt.Errorf("invalid path %q (want names of 1 to 30 letters, digits, dots, dashes and "+
					"underscores)", f.Path)
			}
			child, isNew := dir.child(name)
			isFile := i == len(names)-1
			if !isNew && (isFile || !child.isDir) {
				return nil, fmt.Errorf("path %q exists twice", f.Path)
			}
			child.isDir = !isFile
			if isFile {
				child.body = f.Body
			}
			dir = child
		}
	}
	return root, nil
}

// child returns the entry with a name, which it adds if needed.
func (n *node) child(name string) (_ *node, isNew bool) {
	i, found := slices.BinarySearchFunc(n.children, name, func(c *node, name string) int {
		return strings.Compare(c.name, name)
	})
	if found {
		return n.children[i], false
	}
	c := &node{name: name, parent: n}
	n.children = slices.Insert(n.children, i, c)
	return c, true
}

// directories returns the directory and those below it, level by level and sorted by name.
func (n *node) directories() []*node {
	all := []*node{n}
	for i := 0; i < len(all); i++ {
		for _, c := range all[i].children {
			if c.isDir {
				all = append(all, c)
			}
		}
	}
	return all
}
