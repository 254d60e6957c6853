// Package iscsi makes logical units block devices of the host, over all their paths, with open-iscsi
// and multipathd.
package iscsi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Initiator connects and disconnects units. Each use of a unit has a link to its multipath device and a
// record of its paths, both with the name of the use. Several uses may share a unit, and several units
// a session.
type Initiator struct {
	Links   string // directory below /dev, which a reboot empties
	Records string // directory that outlasts a reboot
	Root    string // the directory /
	Run     func(ctx context.Context, program string, args ...string) ([]byte, error)
	// Wait is how long the kernel and multipathd may take to show a change.
	Wait time.Duration

	busy chan struct{} // holds a token during each change, because uses share sessions
}

// New returns an Initiator with the settings of i.
func New(i Initiator) *Initiator {
	i.busy = make(chan struct{}, 1)
	return &i
}

func (i *Initiator) lock(ctx context.Context) (unlock func(), err error) {
	select {
	case i.busy <- struct{}{}:
		return func() { <-i.busy }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Name returns the name with which the host logs in.
func (i *Initiator) Name() (string, error) {
	const file = "etc/iscsi/initiatorname.iscsi"
	text, err := os.ReadFile(filepath.Join(i.Root, file))
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "InitiatorName="); ok && name != "" {
			return name, nil
		}
	}
	return "", cmp.Or(err, fmt.Errorf("/%s has no InitiatorName", file))
}

// Check returns an error unless open-iscsi and multipathd are ready.
func (i *Initiator) Check(ctx context.Context) error {
	if _, err := i.Name(); err != nil {
		return err
	}
	_, err := i.Run(ctx, "multipathd", "show", "daemon")
	return err
}

// Uses returns the names of the uses that begin with a prefix, also of those that are half connected.
func (i *Initiator) Uses(prefix string) (names []string) {
	entries, _ := os.ReadDir(i.Records) // missing until the first use
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
	}
	return names
}

func (i *Initiator) paths(use string) (paths []driver.ISCSIPath, err error) {
	raw, err := os.ReadFile(filepath.Join(i.Records, use))
	if err == nil {
		err = json.Unmarshal(raw, &paths)
	}
	return paths, err
}

// othersPaths returns the paths of all uses but one.
func (i *Initiator) othersPaths(use string) (all []driver.ISCSIPath, err error) {
	for _, other := range i.Uses("") {
		if other != use {
			paths, err := i.paths(other)
			if err != nil {
				return nil, err
			}
			all = append(all, paths...)
		}
	}
	return all, nil
}

func (i *Initiator) record(use string, paths []driver.ISCSIPath) error {
	raw, _ := json.Marshal(paths) // of strings and numbers
	if err := errors.Join(os.MkdirAll(i.Records, 0o700), os.MkdirAll(i.Links, 0o755)); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(i.Records, use), raw, 0o600)
}

// Connect makes the link of a use, unless it exists. One path is enough: lost says why the others
// do not work.
func (i *Initiator) Connect(ctx context.Context, use string, v *driver.ISCSIVolume) (lost []error, err error) {
	unlock, err := i.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	link := filepath.Join(i.Links, use)
	if _, err := os.Lstat(link); err == nil {
		return nil, nil
	}
	others, err := i.othersPaths(use)
	if err == nil {
		// The target may have given the number of a unit that was never disconnected to another volume.
		err = i.removeDevices(ctx, without(v.Paths, others))
	}
	if err == nil {
		err = i.record(use, v.Paths)
	}
	if err != nil {
		return nil, err
	}
	var disks []string
	for _, p := range v.Paths {
		if disk, err := i.addPath(ctx, p, v); err != nil {
			lost = append(lost, fmt.Errorf("portal %s: %w", p.Portal, err))
		} else {
			disks = append(disks, disk)
		}
	}
	if len(disks) == 0 {
		return nil, errors.Join(lost...)
	}
	device, err := i.join(ctx, disks)
	if err != nil {
		return nil, err
	}
	return lost, os.Symlink(filepath.Join("/dev", device), link)
}

// Disconnect ends a use. Unless others share them, it flushes and removes the devices, and logs out.
func (i *Initiator) Disconnect(ctx context.Context, use string) error {
	unlock, err := i.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	paths, err := i.paths(use)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	others, otherErr := i.othersPaths(use)
	if err := cmp.Or(err, otherErr); err != nil {
		return err
	}
	// The link goes first, because another unit may get the number of its device.
	if err := os.Remove(filepath.Join(i.Links, use)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := i.removeDevices(ctx, without(paths, others)); err != nil {
		return err
	}
	for _, p := range paths {
		sameSession := func(o driver.ISCSIPath) bool { return o.Portal == p.Portal && o.IQN == p.IQN }
		if slices.ContainsFunc(others, sameSession) {
			continue
		}
		if err := i.logOut(ctx, p); err != nil {
			return err
		}
	}
	return os.Remove(filepath.Join(i.Records, use))
}

func without(paths, others []driver.ISCSIPath) []driver.ISCSIPath {
	return slices.DeleteFunc(slices.Clone(paths), func(p driver.ISCSIPath) bool { return slices.Contains(others, p) })
}

// await calls try until it succeeds or Wait has passed, and returns its last error.
func (i *Initiator) await(ctx context.Context, try func() error) error {
	for deadline := time.Now().Add(i.Wait); ; {
		err := try()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		select {
		case <-time.After(300 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// read returns an attribute in sysfs, or "".
func read(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(text))
}

// write sets an attribute in sysfs.
func write(value string, path ...string) error {
	return os.WriteFile(filepath.Join(path...), []byte(value), 0o200)
}

// first returns the last element of the first path that matches a pattern, or "".
func first(pattern ...string) string {
	if found, _ := filepath.Glob(filepath.Join(pattern...)); len(found) > 0 {
		return filepath.Base(found[0])
	}
	return ""
}
