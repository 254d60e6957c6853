// Package unit has what the initiators of iSCSI and NVMe share. A unit is a volume that is a block device
// of the host.
package unit

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// Host is the machine of an initiator.
type Host struct {
	Links   string // directory below /dev, which a reboot empties
	Records string // directory that outlasts a reboot
	Root    string // the directory /
	Run     func(ctx context.Context, program string, args ...string) ([]byte, error)
	// Wait is how long the kernel and its daemons may take to show a change.
	Wait time.Duration
}

// Ledger has the uses of units. Each use has a link to its device and a record of its paths, both with the
// name of the use. Several uses may share a unit.
type Ledger[Path any] struct {
	Host
	busy chan struct{} // holds a token during each change, because uses share connections
}

// NewLedger returns the ledger in the directories of h.
func NewLedger[Path any](h Host) *Ledger[Path] {
	return &Ledger[Path]{Host: h, busy: make(chan struct{}, 1)}
}

// Lock waits until no other use is being changed.
func (l *Ledger[Path]) Lock(ctx context.Context) (unlock func(), err error) {
	select {
	case l.busy <- struct{}{}:
		return func() { <-l.busy }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Uses returns the names of the uses that begin with a prefix, also of those that are half connected.
func (l *Ledger[Path]) Uses(prefix string) (names []string) {
	entries, _ := os.ReadDir(l.Records) // missing until the first use
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
	}
	return names
}

// Paths returns the paths of a use, or fs.ErrNotExist.
func (l *Ledger[Path]) Paths(use string) (paths []Path, err error) {
	raw, err := os.ReadFile(filepath.Join(l.Records, use))
	if err == nil {
		err = json.Unmarshal(raw, &paths)
	}
	return paths, err
}

// OthersPaths returns the paths of all uses but one.
func (l *Ledger[Path]) OthersPaths(use string) (all []Path, err error) {
	for _, other := range l.Uses("") {
		if other != use {
			paths, err := l.Paths(other)
			if err != nil {
				return nil, err
			}
			all = append(all, paths...)
		}
	}
	return all, nil
}

// Record stores the paths of a use. Call it before they are connected, so that a crash leaves nothing behind.
func (l *Ledger[Path]) Record(use string, paths []Path) error {
	raw, _ := json.Marshal(paths) // of strings and numbers
	if err := errors.Join(os.MkdirAll(l.Records, 0o700), os.MkdirAll(l.Links, 0o755)); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(l.Records, use), raw, 0o600)
}

// Forget removes the record of a use.
func (l *Ledger[Path]) Forget(use string) error { return os.Remove(filepath.Join(l.Records, use)) }

// Link makes the link of a use lead to a device, such as dm-0.
func (l *Ledger[Path]) Link(use, device string) error {
	if old, _ := l.Device(use); old == device {
		return nil
	}
	if err := l.Unlink(use); err != nil {
		return err
	}
	return os.Symlink(filepath.Join("/dev", device), filepath.Join(l.Links, use))
}

// Unlink removes the link of a use, if it has one. Call it before the device is removed, because another
// unit may get its name.
func (l *Ledger[Path]) Unlink(use string) error {
	if err := os.Remove(filepath.Join(l.Links, use)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Device returns the device to which the link of a use leads.
func (l *Ledger[Path]) Device(use string) (string, error) {
	target, err := os.Readlink(filepath.Join(l.Links, use))
	return filepath.Base(target), err
}

// Await calls try until it succeeds or Wait has passed, and returns its last error.
func (h *Host) Await(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(h.Wait)
	return wait.Poll(ctx, wait.Every(300*time.Millisecond), func() (bool, error) {
		err := try()
		if err != nil && time.Now().Before(deadline) {
			return false, nil
		}
		return true, err
	})
}

// Read returns an attribute in sysfs, or "".
func Read(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(text))
}

// Write sets an attribute in sysfs.
func Write(value string, path ...string) error {
	return os.WriteFile(filepath.Join(path...), []byte(value), 0o200)
}

// Bytes returns the size of the block device with a directory in sysfs, or 0.
func Bytes(dir string) int64 {
	sectors, _ := strconv.ParseInt(Read(dir, "size"), 10, 64)
	return sectors * 512
}
