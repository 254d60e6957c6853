// Package socketdir keeps the paths of Unix sockets within the kernel's limit.
//
// A directory whose path is too long gets a second name: a symbolic link in /run/kilonova-links, or
// without root in /tmp/kilonova-links-UID. The sockets stay in the directory, so its mode and its
// security labels still protect them. The name depends only on the directory and the user, so paths
// that were stored work again after a reboot, once Link has been called.
//
// In all functions, room is the number of bytes that the caller appends to the directory's path.
package socketdir

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// maxPath is the longest path of a socket on Linux.
const maxPath = 107

// fits is always true on Windows, where links need a privilege.
func fits(dir string, room int) bool { return len(dir)+room <= maxPath || runtime.GOOS == "windows" }

// Path returns dir, which must be absolute, or the name of its link if dir leaves too little room.
// That name leaves at least 60 bytes.
func Path(dir string, room int) string {
	if fits(dir, room) {
		return dir
	}
	sum := sha256.Sum256([]byte(dir))
	return filepath.Join(linksDir(), hex.EncodeToString(sum[:8]))
}

// Link returns Path of an existing directory, and makes the link if it is needed and missing.
func Link(dir string, room int) (string, error) {
	short := Path(dir, room)
	if short == dir {
		return dir, nil
	}
	if err := makeLink(dir, short); err != nil {
		return "", fmt.Errorf("%s is too long for sockets, and a link to it cannot be made: %w", dir, err)
	}
	return short, nil
}

func makeLink(dir, link string) error {
	if err := makeOwnDir(filepath.Dir(link)); err != nil {
		return err
	}
	err := os.Symlink(dir, link)
	if err == nil {
		removeDangling(filepath.Dir(link))
	}
	target, _ := os.Readlink(link)
	if target == dir {
		return nil
	}
	return err
}

// removeDangling removes the links of deleted directories. Their makers cannot, because guests and
// daemons that outlive them use the links.
func removeDangling(links string) {
	entries, _ := os.ReadDir(links) // a link that stays does no harm
	for _, entry := range entries {
		link := filepath.Join(links, entry.Name())
		if _, err := os.Stat(link); errors.Is(err, fs.ErrNotExist) {
			_ = os.Remove(link)
		}
	}
}

// Temp makes a private directory for short-lived sockets, in /tmp if TMPDIR leaves too little room.
// The caller removes it.
func Temp(room int) (string, error) {
	parent := os.TempDir()
	if !fits(parent, len("/kilonova-4294967295")+room) {
		parent = "/tmp"
	}
	return os.MkdirTemp(parent, "kilonova-")
}
