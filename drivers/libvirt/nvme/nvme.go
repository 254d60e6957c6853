// Package nvme makes namespaces of NVMe over TCP block devices of the host, with nvme-cli. The kernel joins
// their paths.
package nvme

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Initiator connects and disconnects namespaces. All namespaces of a subsystem share its controllers, one
// for each portal.
type Initiator struct {
	*unit.Ledger[path]
}

// New returns an Initiator.
func New(h unit.Host) *Initiator { return &Initiator{unit.NewLedger[path](h)} }

// Name identifies a host to a subsystem.
type Name struct{ NQN, ID string }

// Installed reports whether the host has nvme-cli.
func (i *Initiator) Installed() bool {
	return slices.ContainsFunc([]string{"usr/sbin", "usr/bin", "sbin", "usr/local/sbin"}, func(dir string) bool {
		_, err := os.Stat(filepath.Join(i.Root, dir, "nvme"))
		return err == nil
	})
}

// Name returns the host's own name.
func (i *Initiator) Name() (Name, error) {
	name := Name{NQN: unit.Read(i.Root, "etc/nvme/hostnqn"), ID: unit.Read(i.Root, "etc/nvme/hostid")}
	switch {
	case !i.Installed():
		return Name{}, errors.New("nvme-cli is not installed")
	case name.NQN == "" || name.ID == "":
		return Name{}, errors.New("/etc/nvme/hostnqn or /etc/nvme/hostid is missing or empty")
	}
	return name, nil
}

// Multipath reports whether the kernel joins the paths of a namespace. Until its module is loaded, that is
// assumed: it is the default of Linux.
func (i *Initiator) Multipath() bool {
	return unit.Read(i.Root, "sys/module/nvme_core/parameters/multipath") != "N"
}

// CheckModule returns an error unless the kernel has NVMe over TCP. It loads nothing.
func (i *Initiator) CheckModule(ctx context.Context) error { return i.modprobe(ctx, "--dry-run") }

func (i *Initiator) modprobe(ctx context.Context, options ...string) error {
	if _, err := os.Stat(filepath.Join(i.Root, "sys/module/nvme_tcp")); err == nil {
		return nil
	}
	_, err := i.Run(ctx, "modprobe", append(options, "nvme-tcp")...)
	return err
}

// Connect makes the link of a use. One path is enough: lost says why the others do not work. It does not
// trust a link that exists, because the kernel removes devices by itself and gives their names to others.
func (i *Initiator) Connect(ctx context.Context, use string, volume *driver.Volume) (lost []error, err error) {
	unlock, err := i.Lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	own, err := i.Name()
	if err != nil {
		return nil, err
	}
	if err := i.modprobe(ctx); err != nil {
		return nil, err
	}
	v := volume.NVMe
	paths, err := i.recordPaths(use, v, cmp.Or(v.HostNQN, own.NQN))
	if err != nil {
		return nil, err
	}
	for _, p := range paths {
		if err := i.connect(ctx, p.route, own); err != nil {
			lost = append(lost, fmt.Errorf("portal %s: %w", p.Portal, err))
		}
	}
	// A controller that is not live may be so in a moment.
	if !slices.ContainsFunc(paths, func(p path) bool { return i.controller(p.route) != "" }) {
		return nil, errors.Join(lost...)
	}
	var device string
	err = i.Await(ctx, func() (err error) {
		device, err = i.find(ctx, paths, v)
		if err != nil {
			i.rescan(paths)
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(append(lost, err)...)
	}
	return lost, i.Link(use, device)
}

// recordPaths records the paths of a use, and which of their controllers others have made.
func (i *Initiator) recordPaths(use string, v *driver.NVMeVolume, hostNQN string) (paths []path, err error) {
	known, err := i.OthersPaths("") // with those of an earlier attempt
	if err != nil {
		return nil, err
	}
	for _, portal := range v.Portals {
		r := route{Portal: portal, NQN: v.NQN, HostNQN: hostNQN}
		foreign := i.controller(r) != "" && !slices.Contains(known, path{route: r})
		paths = append(paths, path{route: r, Foreign: foreign})
	}
	return paths, i.Record(use, paths)
}

// Disconnect ends a use, and removes the controllers that it has made and no other use has. While the host itself
// uses a namespace of such a controller, that stays, and so does the record of the use: call it again later.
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
	claimed := false
	for _, p := range paths {
		controller := i.controller(p.route)
		shared := slices.ContainsFunc(others, func(o path) bool { return o.route == p.route })
		if controller == "" || shared || p.Foreign {
			continue
		}
		if slices.ContainsFunc(devices(controller), i.claimed) {
			claimed = true
			continue
		}
		if err := unit.Write("1", controller, "delete_controller"); err != nil {
			return err
		}
	}
	if claimed {
		return nil
	}
	return i.Forget(use)
}

// Grow returns when the device of a use has at least size bytes.
func (i *Initiator) Grow(ctx context.Context, use string, size int64) error {
	device, err := i.Device(use)
	paths, pathsErr := i.Paths(use)
	if err := cmp.Or(err, pathsErr); err != nil {
		return err
	}
	return i.Await(ctx, func() error {
		i.rescan(paths)
		if has := unit.Bytes(i.block(device)); has < size {
			return fmt.Errorf("the namespace %s has %d bytes, not %d", device, has, size)
		}
		return nil
	})
}
