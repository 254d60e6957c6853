package fake

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/socketdir"
)

// The state of the firmware is kept as the first block of a disk with such a name.
const (
	uefiDisk = "(uefi)"
	tpmDisk  = "(tpm)"
)

// openDisks is an OpenDisks that is under way.
type openDisks struct {
	cancel context.CancelCauseFunc
	server *nbdServer
}

func (o *openDisks) end(cause error) {
	o.cancel(cause)
	o.server.close()
}

// endDisksLocked closes the open disks of a guest that is about to change.
func (d *Driver) endDisksLocked(id string) {
	if o := d.opened[id]; o != nil {
		o.end(driver.Errorf(driver.KindConflict, "the disks of instance %s were closed for another call", id))
		delete(d.opened, id)
	}
}

func (d *Driver) endAllDisksLocked(reason string) {
	for _, o := range d.opened {
		o.end(driver.Errorf(driver.KindUnavailable, "%s", reason))
	}
	d.opened = nil
}

// OpenDisks implements driver.DiskOpener. A local disk begins with 512 bytes that depend on the instance's
// id, and a volume is blank. What is written stays on this host, and does not move with the guest. See
// volumeSize for the size of a volume.
func (d *Driver) OpenDisks(ctx context.Context, req *driver.OpenDisksRequest,
	use func(context.Context, *driver.OpenedDisks) error) error {
	id := req.Spec.InstanceID
	dir, err := socketdir.Temp(len("/nbd"))
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	open, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	o := &openDisks{cancel: cancel}
	if o.server, err = listenNBD(filepath.Join(dir, "nbd")); err != nil {
		return err
	}
	defer func() {
		d.mu.Lock()
		o.end(nil)
		if d.opened[id] == o {
			delete(d.opened, id)
		}
		d.mu.Unlock()
		o.server.wait()
	}()

	var opened *driver.OpenedDisks
	if err := d.do(ctx, "open_disks", id, func() (err error) {
		opened, err = d.openDisksLocked(open, req, o)
		return err
	}); err != nil {
		return err
	}
	err = use(open, opened)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := cmp.Or(context.Cause(open), err); err != nil || req.Firmware == nil {
		return err
	}
	return cmp.Or(d.putFirmwareLocked(id, uefiDisk, req.Firmware.UEFIVariables),
		d.putFirmwareLocked(id, tpmDisk, req.Firmware.TPMState))
}

func (d *Driver) openDisksLocked(open context.Context, req *driver.OpenDisksRequest,
	o *openDisks) (*driver.OpenedDisks, error) {
	g, err := d.findLocked(&req.Spec.InstanceRef)
	if err != nil {
		return nil, err
	}
	d.endDisksLocked(g.ID)
	uefi, tpm := firmwareDevices(req.Spec)
	switch given := cmp.Or(req.Firmware, &driver.Firmware{}); {
	case d.moving[g.ID] != nil:
		return nil, driver.Errorf(driver.KindConflict, "instance %s is being migrated", g.ID)
	case req.Write && (!g.off() || g.Rescued):
		return nil, driver.Errorf(driver.KindConflict, "the disks of instance %s can be written only while it is "+
			"stopped and not in rescue", g.ID)
	case len(given.UEFIVariables) > 0 && !uefi:
		return nil, invalid("instance %s has no UEFI variables", g.ID)
	case len(given.TPMState) > 0 && !tpm:
		return nil, invalid("instance %s has no TPM", g.ID)
	}
	opened := &driver.OpenedDisks{Frozen: g.Power == driver.PowerRunning,
		Running: g.Power == driver.PowerRunning || g.Power == driver.PowerPaused}
	exports := map[string]*disk{}
	for _, name := range req.Names {
		k := g.disk(req.Spec, name)
		if k == nil {
			return nil, driver.Errorf(driver.KindNotFound, "instance %s has no disk %s", g.ID, name)
		}
		k.driver, k.open = d, open
		if !req.Write {
			k.freezeLocked()
		}
		exports[name] = k
		opened.Disks = append(opened.Disks,
			driver.OpenedDisk{Name: name, Socket: o.server.socket, Export: name, Size: k.size})
	}
	if uefi && !req.Write {
		opened.Firmware.UEFIVariables = (&disk{driver: d, owner: g.ID, name: uefiDisk}).blockLocked(0)
	}
	if tpm && !req.Write {
		opened.Firmware.TPMState = (&disk{driver: d, owner: g.ID, name: tpmDisk}).blockLocked(0)
	}
	if d.opened == nil {
		d.opened = map[string]*openDisks{}
	}
	d.opened[g.ID] = o
	o.server.serve(exports)
	return opened, nil
}

func (d *Driver) putFirmwareLocked(id, name string, state []byte) error {
	if len(state) == 0 {
		return nil
	}
	return d.putBlockLocked(&block{Owner: id, Disk: name, Data: state})
}

func firmwareDevices(spec *driver.InstanceSpec) (uefi, tpm bool) {
	properties := spec.Properties()
	return properties["hw_firmware_type"] == "uefi", spec.ExtraSpecs["hw:tpm_version"]+properties["hw_tpm_version"] != ""
}

// disk returns the owner, name and size of one of the guest's disks, or nil.
func (g *guest) disk(spec *driver.InstanceSpec, name string) *disk {
	if name == driver.RootDisk && !g.OnVolume {
		return &disk{owner: g.ID, name: name, size: diskSize(g)}
	}
	for i, e := range spec.Ephemerals() {
		if name == driver.EphemeralDiskName(i) {
			return &disk{owner: g.ID, name: name, size: e.GiB << 30}
		}
	}
	for i := range spec.Volumes {
		if v := &spec.Volumes[i]; v.ID == name && g.volume(name) >= 0 {
			return &disk{owner: volumeOwner, name: name, size: cmp.Or(v.SizeBytes, 1<<30)}
		}
	}
	return nil
}
