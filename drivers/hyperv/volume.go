package hyperv

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// checkVolume refuses what Hyper-V cannot enforce. Bus, Device and Cache are only preferences: a volume is
// always on SCSI, except for the root of generation 1.
func checkVolume(v *driver.Volume) error {
	refuse := func(what string) error { return invalid("volume %s: Hyper-V cannot attach %s", v.ID, what) }
	format, limits := "vhdx", cmp.Or(v.Limits, &driver.VolumeLimits{})
	if v.File != nil {
		format = v.File.Format
	} else if v.SMB != nil {
		format = v.SMB.Format
	}
	switch {
	case format != "vhdx" && format != "vhd":
		return refuse("a file of format " + format + " (want vhdx or vhd)")
	case v.CDROM || v.ReadOnly:
		return refuse("a volume as a CD or read-only")
	case v.Shared:
		return refuse("a volume to several instances")
	case v.Encryption != nil:
		return refuse("an encrypted volume")
	case v.ISCSI != nil && *limits != driver.VolumeLimits{}:
		return refuse("an iSCSI volume with limits")
	case *limits != driver.VolumeLimits{TotalBytes: limits.TotalBytes, TotalIOPS: limits.TotalIOPS}:
		return refuse("a volume with separate limits for reads and writes (want total limits)")
	}
	return nil
}

func volumeIOPS(v *driver.Volume) uint64 {
	if v.Limits == nil {
		return 0
	}
	return iopsLimit(uint64(v.Limits.TotalIOPS), uint64(v.Limits.TotalBytes))
}

func volumeDrive(v *driver.Volume) drive {
	d := drive{Volume: new(v.WithoutSecrets())}
	if v.BootIndex == 0 {
		d.Role = roleRoot
	}
	return d
}

// remember keeps the passwords of volumes in memory.
func (d *Driver) remember(volumes ...driver.Volume) {
	for _, v := range volumes {
		if v.ISCSI != nil {
			d.passwords.Store(v.ID, v.ISCSI.Password)
		} else if v.SMB != nil {
			d.passwords.Store(v.ID, v.SMB.Password)
		}
	}
}

// password returns the password of a volume that has a user.
func (d *Driver) password(id string) (string, error) {
	password, found := d.passwords.Load(id)
	if !found {
		return "", conflict("the password of volume %s is unknown since the driver has started; call Recover", id)
	}
	return password.(string), nil
}

// connectVolume connects the host to a volume, and returns the HostResource of its drive.
func (h *host) connectVolume(ctx context.Context, v *driver.Volume) (string, error) {
	switch {
	case v.ISCSI != nil:
		path, err := h.connectLUN(ctx, v)
		return string(path), err
	case v.SMB != nil:
		return v.SMB.Share + `\` + strings.ReplaceAll(v.SMB.File, "/", `\`), h.mapShare(ctx, v)
	}
	return v.File.Path, nil
}

// mapShare logs in to the share of a volume, unless the host's own account is used. The mapping stays for
// the share's other volumes, and is replaced if it has lost its connection.
func (h *host) mapShare(ctx context.Context, v *driver.Volume) error {
	s := v.SMB
	if s.User == "" {
		return nil
	}
	unlock, err := h.locks.Lock(ctx, strings.ToLower(s.Share))
	if err != nil {
		return err
	}
	defer unlock()
	mapped, err := query[struct {
		Path   wmi.Path `wmi:"path"`
		Status uint32
	}](ctx, h, wmi.SMB, "SELECT * FROM MSFT_SmbMapping WHERE "+equal("RemotePath", s.Share))
	if err != nil {
		return err
	}
	const disconnected, networkError, notAvailable = 2, 3, 6
	if len(mapped) > 0 && !slices.Contains([]uint32{disconnected, networkError, notAvailable}, mapped[0].Status) {
		return nil
	}
	password, err := h.password(v.ID)
	if err == nil && len(mapped) > 0 {
		_, _, err = h.invoke(ctx, mapped[0].Path, "Remove", wmi.Values{"Force": true})
	}
	if err == nil {
		_, _, err = h.invoke(ctx, wmi.SMB.Class("MSFT_SmbMapping"), "Create",
			wmi.Values{"RemotePath": s.Share, "UserName": s.User, "Password": password})
	}
	return inContext(err, "connect to the share "+s.Share)
}

// AttachVolume implements driver.Driver.
func (d *Driver) AttachVolume(ctx context.Context, req *driver.VolumeRequest) (at *driver.AttachedDevice, err error) {
	v := &req.Volume
	err = d.with(ctx, req.InstanceRef, method{name: "attach-volume"}, func(g *guest) error {
		if err := cmp.Or(checkVolume(v), g.takesDevices()); err != nil {
			return err
		}
		g.remember(*v)
		r, added := g.record.clone(), volumeDrive(v)
		if old := r.drive(ofVolume(v.ID)); old != nil {
			added.Role = old.Role
		} else if root := r.drive(withRole(roleRoot)); root != nil || g.isOff() != nil {
			added.Role = "" // it can become the root only of a stopped guest that has none
		}
		if err := r.put(added); err != nil {
			return err
		}
		if err := g.save(r); err != nil {
			return err
		}
		at = r.drive(ofVolume(v.ID)).attached()
		return g.insertDrives(ctx, ofVolume(v.ID))
	})
	if err != nil {
		return nil, err
	}
	return at, nil
}

// takesDevices returns ErrConflict for a suspended guest, whose devices are part of its saved state.
func (g *guest) takesDevices() error {
	if g.vm.EnabledState == saved {
		return conflict("the devices of instance %s cannot change while it is suspended", g.id)
	}
	return nil
}

// whole returns when a volume has all that the guest has written to it. A checkpoint has the newer data of a
// file beside it.
func (g *guest) whole(ctx context.Context, v *driver.Volume) error {
	if v.ISCSI != nil {
		return nil
	}
	return g.withoutCheckpoints(ctx)
}

// DetachVolume implements driver.Driver. Hyper-V does not ask the guest.
func (d *Driver) DetachVolume(ctx context.Context, req *driver.VolumeRequest) error {
	id := req.Volume.ID
	return d.with(ctx, req.InstanceRef, method{name: "detach-volume"}, func(g *guest) error {
		for _, d := range g.record.layout() {
			if !ofVolume(id)(d) {
				continue
			}
			if d.IDE && g.isOff() != nil {
				return conflict("volume %s is the boot disk of instance %s, which is not stopped", id, g.id)
			}
			if err := cmp.Or(g.takesDevices(), g.whole(ctx, d.Volume)); err != nil {
				return err
			}
			s, err := g.readStorage(ctx)
			if err != nil {
				return err
			}
			if len(s.controllers) == 0 {
				return errNoAnswer
			}
			if err := g.removeDrive(ctx, s, d.place); err != nil {
				return err
			}
			if err := g.update(func(r *record) { r.remove(ofVolume(id)) }); err != nil {
				return err
			}
		}
		g.passwords.Delete(id)
		return g.logOut(ctx)
	})
}

// ExtendVolume implements driver.Driver.
func (d *Driver) ExtendVolume(ctx context.Context, req *driver.ExtendVolumeRequest) error {
	return d.with(ctx, req.InstanceRef, method{name: "extend-volume"}, func(g *guest) error {
		d := g.record.drive(ofVolume(req.VolumeID))
		switch {
		case d == nil:
			return driver.Errorf(driver.KindNotFound, "instance %s has no volume %q", g.id, req.VolumeID)
		case d.Volume.ISCSI != nil && g.isOn() != nil:
			return nil // the next start reads the size
		}
		if err := g.whole(ctx, d.Volume); err != nil {
			return err
		}
		source, err := g.connectVolume(ctx, d.Volume) // reads the size of an iSCSI disk again
		if err != nil || d.Volume.ISCSI != nil {
			return err
		}
		return g.grow(ctx, source, req.SizeBytes)
	})
}
