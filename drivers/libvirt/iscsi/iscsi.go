// Package iscsi makes logical units block devices of the host, over all their paths, with open-iscsi
// and multipathd.
package iscsi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Initiator connects and disconnects units. The link of a use leads to a multipath device. Several units
// may share a session.
type Initiator struct {
	*unit.Ledger[driver.ISCSIPath]
}

// New returns an Initiator.
func New(h unit.Host) *Initiator { return &Initiator{unit.NewLedger[driver.ISCSIPath](h)} }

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

// Connect makes the link of a use, unless it exists. One path is enough: lost says why the others
// do not work.
func (i *Initiator) Connect(ctx context.Context, use string, volume *driver.Volume) (lost []error, err error) {
	v := volume.ISCSI
	unlock, err := i.Lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if _, err := i.Device(use); err == nil {
		return nil, nil
	}
	others, err := i.OthersPaths(use)
	if err == nil {
		// The target may have given the number of a unit that was never disconnected to another volume.
		err = i.removeDevices(ctx, without(v.Paths, others))
	}
	if err == nil {
		err = i.Record(use, v.Paths)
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
	return lost, i.Link(use, device)
}

// Disconnect ends a use. Unless others share them, it flushes and removes the devices, and logs out.
func (i *Initiator) Disconnect(ctx context.Context, use string) error {
	unlock, err := i.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	paths, err := i.Paths(use)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	others, otherErr := i.OthersPaths(use)
	if err := cmp.Or(err, otherErr); err != nil {
		return err
	}
	if err := i.Unlink(use); err != nil {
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
	return i.Forget(use)
}

func without(paths, others []driver.ISCSIPath) []driver.ISCSIPath {
	return slices.DeleteFunc(slices.Clone(paths), func(p driver.ISCSIPath) bool { return slices.Contains(others, p) })
}

// first returns the last element of the first path that matches a pattern, or "".
func first(pattern ...string) string {
	if found, _ := filepath.Glob(filepath.Join(pattern...)); len(found) > 0 {
		return filepath.Base(found[0])
	}
	return ""
}
