package hyperv

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// device is a controller, a drive or the medium in a drive.
type device struct {
	setting
	ResourceSubType          string
	Parent                   wmi.Path
	Address, AddressOnParent string
	HostResource             []string
}

// names reports whether a physical drive is set to a disk of the host.
func (d *device) names(disk wmi.Path) bool {
	return len(d.HostResource) > 0 && disk.Is(wmi.Path(d.HostResource[0]))
}

// bay is a drive of a virtual machine. A physical disk is its own medium.
type bay struct {
	drive  device
	medium *device // nil if the drive is empty
}

// source returns what the drive reads from, or "".
func (b *bay) source() string {
	if b.medium == nil || len(b.medium.HostResource) == 0 {
		return ""
	}
	return b.medium.HostResource[0]
}

// storage is what a virtual machine has of controllers and drives.
type storage struct {
	controllers map[place]wmi.Path // by their first slot
	bays        map[place]*bay
}

func (g *guest) readStorage(ctx context.Context) (*storage, error) {
	all, err := devices[device](ctx, g, deviceClass)
	if err != nil {
		return nil, err
	}
	media, err := devices[device](ctx, g, mediaClass)
	if err != nil {
		return nil, err
	}
	s := &storage{controllers: map[place]wmi.Path{}, bays: map[place]*bay{}}
	slices.SortFunc(all, func(a, b device) int { return strings.Compare(a.InstanceID, b.InstanceID) })
	for _, c := range all {
		var at place
		if at.IDE = c.ResourceSubType == ideController.subtype; at.IDE {
			at.Controller, _ = strconv.Atoi(c.Address)
		} else if c.ResourceSubType != scsiController.subtype || s.controllers[at] != "" {
			continue
		}
		s.controllers[at] = c.Path
		for _, d := range all {
			if !d.Parent.Is(c.Path) {
				continue
			}
			b := &bay{drive: d}
			if d.ResourceSubType == physicalDrive.subtype {
				b.medium = &b.drive
			} else if i := slices.IndexFunc(media, func(m device) bool { return m.Parent.Is(d.Path) }); i >= 0 {
				b.medium = &media[i]
			}
			at.Slot, _ = strconv.Atoi(d.AddressOnParent)
			s.bays[at] = b
		}
	}
	return s, nil
}

// resources returns the kinds of a drive and of its medium.
func (d *drive) resources() (bay, medium resource) {
	switch {
	case d.CD:
		return dvdDrive, virtualDVD
	case d.Volume != nil && d.Volume.ISCSI != nil:
		return physicalDrive, physicalDrive
	}
	return diskDrive, virtualDisk
}

// fits reports whether the bay holds a drive's source. While a checkpoint exists, it holds a child of
// the disk, NAME_GUID.avhdx.
func (b *bay) fits(source string) bool {
	has, want := strings.ToLower(b.source()), strings.ToLower(source)
	if b.drive.ResourceSubType == physicalDrive.subtype {
		return wmi.Path(has).Is(wmi.Path(want))
	}
	ext := filepath.Ext(want)
	return has == want || strings.HasPrefix(has, strings.TrimSuffix(want, ext)+"_") &&
		strings.HasSuffix(has, ".a"+strings.TrimPrefix(ext, "."))
}

// defineDrives gives the virtual machine the drives of the record, and no others.
func (g *guest) defineDrives(ctx context.Context) error {
	s, err := g.readStorage(ctx)
	if err != nil {
		return err
	}
	layout := g.record.layout()
	sources, err := g.sourcesOf(ctx, layout)
	if err != nil {
		return err
	}
	for at, b := range s.bays { // all removals come first, because a disk may change its place
		if i := slices.IndexFunc(layout, func(d drive) bool { return d.place == at }); i >= 0 {
			kind, _ := layout[i].resources()
			if b.drive.ResourceSubType == kind.subtype && (b.medium == nil || b.fits(sources[i])) {
				continue
			}
		}
		if isCheckpointFile(b.source()) { // the disk itself lacks the newest data
			return conflict("the disks of instance %s cannot change while it has a checkpoint; delete that in "+
				"Hyper-V first", g.id)
		}
		if err := g.removeDrive(ctx, s, at); err != nil {
			return err
		}
	}
	if s.controllers[place{}] == "" { // it cannot be added later, while the guest runs
		if s.controllers[place{}], err = g.add(ctx, scsiController,
			wmi.Values{"VirtualSystemIdentifiers": busID()}); err != nil {
			return err
		}
	}
	for i := range layout {
		if err := g.insert(ctx, s, &layout[i], sources[i]); err != nil {
			return err
		}
	}
	return nil
}

// sourcesOf returns the HostResource of each drive, and connects the host to those that are volumes.
func (g *guest) sourcesOf(ctx context.Context, drives []drive) (sources []string, err error) {
	for _, d := range drives {
		source := g.file(d.File)
		if d.Volume != nil {
			if source, err = g.connectVolume(ctx, d.Volume); err != nil {
				return nil, err
			}
		}
		sources = append(sources, source)
	}
	return sources, nil
}

// insertDrives gives the virtual machine the drives of the record that match selects, and touches no
// others. The guest may run.
func (g *guest) insertDrives(ctx context.Context, match func(drive) bool) error {
	drives := slices.DeleteFunc(g.record.layout(), func(d drive) bool { return !match(d) })
	if len(drives) == 0 {
		return nil
	}
	sources, err := g.sourcesOf(ctx, drives)
	if err != nil {
		return err
	}
	s, err := g.readStorage(ctx)
	for i := 0; i < len(drives) && err == nil; i++ {
		err = g.insert(ctx, s, &drives[i], sources[i])
	}
	return err
}

// insert completes one drive.
func (g *guest) insert(ctx context.Context, s *storage, d *drive, source string) error {
	kind, mediumKind := d.resources()
	b, values := s.bays[d.place], wmi.Values{}
	if b == nil || !b.fits(source) {
		values["HostResource"] = []string{source}
		if kind == physicalDrive {
			if err := g.release(ctx, wmi.Path(source)); err != nil {
				return err
			}
		}
	}
	if mediumKind == virtualDisk {
		values["IOPSLimit"] = g.record.Hardware.IOPS
		if d.Volume != nil {
			values["IOPSLimit"] = volumeIOPS(d.Volume)
		}
	}
	switch {
	case b != nil && b.drive.ResourceSubType != kind.subtype:
		return conflict("slot %d of instance %s has a drive that the driver has not added", d.Slot, g.id)
	case b != nil && b.medium != nil:
		return g.set(ctx, &b.medium.setting, values)
	case b != nil:
		values["Parent"] = b.drive.Path
	default:
		controller := s.controllers[place{IDE: d.IDE, Controller: d.Controller}]
		if controller == "" {
			return unavailable("instance %s lacks a disk controller", g.id)
		}
		at := wmi.Values{"Parent": controller, "AddressOnParent": strconv.Itoa(d.Slot)}
		if kind == physicalDrive {
			at["HostResource"] = values["HostResource"]
		}
		path, err := g.add(ctx, kind, at)
		if err != nil || kind == physicalDrive {
			return err
		}
		values["Parent"] = path
	}
	_, err := g.add(ctx, mediumKind, values)
	return err
}

// release takes a disk of the host from the stopped guests that name it. They had its number before the host
// restarted, and get their own disks at their next start.
func (g *guest) release(ctx context.Context, disk wmi.Path) error {
	drives, err := list[device](ctx, g.host, deviceClass, equal("ResourceSubType", physicalDrive.subtype))
	drives = slices.DeleteFunc(drives, func(d device) bool { return !d.names(disk) })
	if len(drives) == 0 {
		return err
	}
	vms, err := g.findAll(ctx)
	for id, v := range vms {
		for _, d := range drives {
			stale := id != g.id && v.EnabledState == off && strings.HasPrefix(d.InstanceID, v.setting.InstanceID)
			if stale && err == nil {
				err = g.removeDevice(ctx, d.Path)
			}
		}
	}
	return err
}

// removeDrive removes the drive at a place, if there is one.
func (g *guest) removeDrive(ctx context.Context, s *storage, at place) error {
	b := s.bays[at]
	if b == nil {
		return nil
	}
	if b.medium != nil && b.medium != &b.drive {
		if err := g.removeDevice(ctx, b.medium.Path); err != nil {
			return err
		}
	}
	delete(s.bays, at)
	return g.removeDevice(ctx, b.drive.Path)
}
