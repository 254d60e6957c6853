package fake

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func (g *guest) volume(id string) int {
	return slices.IndexFunc(g.Volumes, func(v driver.Volume) bool { return v.ID == id })
}

// plug gives a volume or interface the next free address on the guest's PCI bus, and a volume the
// name that was asked for or the next free one. The root disk is vda.
func (g *guest) plug(id, name string, volume bool) {
	taken := func(matches func(driver.AttachedDevice) bool) bool { return slices.ContainsFunc(g.Devices, matches) }
	name = strings.TrimPrefix(name, "/dev/")
	for n := 1; volume && name == ""; n++ {
		free := "vd" + letters(n)
		if !taken(func(d driver.AttachedDevice) bool { return d.Name == free }) {
			name = free
		}
	}
	for slot := 4; ; slot++ { // the lower ones are the guest's own
		address := fmt.Sprintf("0000:%02x:%02x.0", slot/32, slot%32)
		if !taken(func(d driver.AttachedDevice) bool { return d.Address == address }) {
			g.Devices = append(g.Devices, driver.AttachedDevice{ID: id, Name: name, Bus: "pci", Address: address})
			return
		}
	}
}

// letters counts a, b, ..., z, aa, ab, ... from 0.
func letters(n int) string {
	last := string(rune('a' + n%26))
	if n < 26 {
		return last
	}
	return letters(n/26-1) + last
}

func (g *guest) plugVolume(v driver.Volume) {
	g.Volumes = append(g.Volumes, v.WithoutSecrets())
	g.plug(v.ID, v.Device, true)
}

// takeVolumes gives the guest the volumes of a spec. Those that it has already keep their places.
func (g *guest) takeVolumes(spec *driver.InstanceSpec) {
	for _, old := range g.Volumes {
		if !slices.ContainsFunc(spec.Volumes, func(v driver.Volume) bool { return v.ID == old.ID }) {
			g.unplug(old.ID)
		}
	}
	g.Volumes = nil
	for _, v := range spec.Volumes {
		g.Volumes = append(g.Volumes, v.WithoutSecrets())
		if g.device(v.ID) != nil {
			continue
		}
		if v.BootIndex == 0 && v.Device == "" {
			v.Device = "vda"
		}
		g.plug(v.ID, v.Device, true)
	}
}

func (g *guest) plugInterface(i driver.Interface) {
	name := ""
	if i.Tap != nil {
		name = i.Tap.Device
	}
	g.Interfaces = append(g.Interfaces, i)
	g.plug(i.ID, name, false)
}

func (g *guest) unplug(id string) {
	g.Devices = slices.DeleteFunc(g.Devices, func(d driver.AttachedDevice) bool { return d.ID == id })
}

func (g *guest) device(id string) *driver.AttachedDevice {
	i := slices.IndexFunc(g.Devices, func(d driver.AttachedDevice) bool { return d.ID == id })
	if i < 0 {
		return nil
	}
	found := g.Devices[i]
	return &found
}

// attach runs a call that attaches a device, and returns where the guest sees it.
func (d *Driver) attach(
	ctx context.Context, method string, ref *driver.InstanceRef, id string, plug func(*guest),
) (device *driver.AttachedDevice, err error) {
	err = d.change(ctx, method, ref, func(g *guest) error {
		if g.device(id) == nil {
			plug(g)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if g := d.guests[ref.InstanceID]; g != nil {
		device = g.device(id)
	}
	if device == nil {
		return nil, driver.Errorf(driver.KindConflict, "device %s was detached from instance %s meanwhile", id,
			ref.InstanceID)
	}
	return device, nil
}

// AttachVolume implements driver.Driver.
func (d *Driver) AttachVolume(ctx context.Context, req *driver.VolumeRequest) (*driver.AttachedDevice, error) {
	return d.attach(ctx, "attach_volume", &req.InstanceRef, req.Volume.ID, func(g *guest) { g.plugVolume(req.Volume) })
}

// DetachVolume implements driver.Driver. A volume that is not attached is success.
func (d *Driver) DetachVolume(ctx context.Context, req *driver.VolumeRequest) error {
	return d.change(ctx, "detach_volume", &req.InstanceRef, func(g *guest) error {
		g.unplug(req.Volume.ID)
		g.Volumes = slices.DeleteFunc(g.Volumes, func(v driver.Volume) bool { return v.ID == req.Volume.ID })
		return nil
	})
}

// SwapVolume implements driver.Driver.
func (d *Driver) SwapVolume(ctx context.Context, req *driver.SwapVolumeRequest) error {
	return d.change(ctx, "swap_volume", &req.InstanceRef, func(g *guest) error {
		if req.New.ID != req.Old.ID && g.volume(req.New.ID) >= 0 {
			return nil
		}
		i := g.volume(req.Old.ID)
		if i < 0 {
			return driver.Errorf(driver.KindNotFound, "volume %s is not attached to instance %s", req.Old.ID, g.ID)
		}
		g.Volumes[i] = req.New.WithoutSecrets()
		for i := range g.Devices {
			if g.Devices[i].ID == req.Old.ID {
				g.Devices[i].ID = req.New.ID // the guest sees no difference
			}
		}
		return nil
	})
}

// ExtendVolume implements driver.Driver.
func (d *Driver) ExtendVolume(ctx context.Context, req *driver.ExtendVolumeRequest) error {
	return d.change(ctx, "extend_volume", &req.InstanceRef, func(g *guest) error {
		if g.volume(req.VolumeID) < 0 {
			return driver.Errorf(driver.KindNotFound, "volume %s is not attached to instance %s", req.VolumeID, g.ID)
		}
		return nil
	})
}

// VolumeSnapshotCreate implements driver.Driver.
func (d *Driver) VolumeSnapshotCreate(ctx context.Context, req *driver.VolumeSnapshotRequest) error {
	return d.change(ctx, "volume_snapshot_create", &req.InstanceRef, func(g *guest) error {
		if g.volume(req.VolumeID) < 0 {
			return driver.Errorf(driver.KindNotFound, "volume %s is not attached to instance %s", req.VolumeID, g.ID)
		}
		if key := req.VolumeID + "/" + req.SnapshotID; !slices.Contains(g.Snapshots, key) {
			g.Snapshots = append(g.Snapshots, key)
		}
		return nil
	})
}

// VolumeSnapshotDelete implements driver.Driver. A snapshot that is not there is success.
func (d *Driver) VolumeSnapshotDelete(ctx context.Context, req *driver.VolumeSnapshotRequest) error {
	return d.change(ctx, "volume_snapshot_delete", &req.InstanceRef, func(g *guest) error {
		key := req.VolumeID + "/" + req.SnapshotID
		g.Snapshots = slices.DeleteFunc(g.Snapshots, func(s string) bool { return s == key })
		return nil
	})
}

// VolumeConnector implements driver.Driver.
func (d *Driver) VolumeConnector(ctx context.Context) (c *driver.VolumeConnector, err error) {
	err = d.do(ctx, "volume_connector", "", func() error {
		host := d.config.HypervisorHostname
		c = &driver.VolumeConnector{IP: "127.0.0.1", Host: host, InitiatorName: "iqn.2026-01.fake:" + host}
		return nil
	})
	return c, err
}

// MountShare implements driver.Driver.
func (d *Driver) MountShare(ctx context.Context, req *driver.ShareRequest) error {
	return d.change(ctx, "mount_share", &req.InstanceRef, func(g *guest) error {
		if !slices.Contains(g.Shares, req.ShareID) {
			g.Shares = append(g.Shares, req.ShareID)
		}
		return nil
	})
}

// UnmountShare implements driver.Driver. A share that is not mounted is success.
func (d *Driver) UnmountShare(ctx context.Context, req *driver.ShareRequest) error {
	return d.change(ctx, "unmount_share", &req.InstanceRef, func(g *guest) error {
		g.Shares = slices.DeleteFunc(g.Shares, func(s string) bool { return s == req.ShareID })
		return nil
	})
}

// AttachInterface implements driver.Driver.
func (d *Driver) AttachInterface(ctx context.Context, req *driver.InterfaceRequest) (*driver.AttachedDevice, error) {
	return d.attach(ctx, "attach_interface", &req.InstanceRef, req.Interface.ID, func(g *guest) {
		g.plugInterface(req.Interface)
	})
}

// DetachInterface implements driver.Driver. An interface that is not there is success.
func (d *Driver) DetachInterface(ctx context.Context, req *driver.InterfaceRequest) error {
	return d.change(ctx, "detach_interface", &req.InstanceRef, func(g *guest) error {
		g.unplug(req.Interface.ID)
		g.Interfaces = slices.DeleteFunc(g.Interfaces, func(i driver.Interface) bool {
			return i.ID == req.Interface.ID
		})
		return nil
	})
}

// UpdateInterface implements driver.InterfaceUpdater.
func (d *Driver) UpdateInterface(ctx context.Context, req *driver.InterfaceRequest) error {
	return d.do(ctx, "update_interface", req.InstanceID, func() error {
		g, err := d.findLocked(&req.InstanceRef)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(g.Interfaces, func(i driver.Interface) bool { return i.ID == req.Interface.ID })
		if i < 0 {
			return driver.Errorf(driver.KindNotFound, "interface %s is not attached to instance %s",
				req.Interface.ID, g.ID)
		}
		port := *cmp.Or(g.Interfaces[i].SwitchPort, req.Interface.SwitchPort)
		port.Down, port.Filter = req.Interface.SwitchPort.Down, req.Interface.SwitchPort.Filter
		g.Interfaces[i].SwitchPort = &port
		return d.putLocked(g)
	})
}

// ResetLinks implements driver.LinkResetter.
func (d *Driver) ResetLinks(ctx context.Context, instanceID string) error {
	return d.do(ctx, "reset_links", instanceID, func() error {
		if g := d.guests[instanceID]; g == nil || g.State != stateDefined {
			return missing(instanceID)
		}
		return nil
	})
}

// ProbeGuestAgent implements driver.GuestAgentProber. The agent of every running guest answers.
func (d *Driver) ProbeGuestAgent(ctx context.Context, instanceID string) (*driver.GuestAgent, error) {
	agent := &driver.GuestAgent{}
	return agent, d.do(ctx, "probe_guest_agent", instanceID, func() error {
		g := d.guests[instanceID]
		if g == nil || g.State != stateDefined {
			return missing(instanceID)
		}
		if g.Power == driver.PowerRunning {
			agent.Answers, agent.Version = true, version
		}
		return nil
	})
}

// Interfaces returns the interfaces of a guest, which must not be changed.
func (d *Driver) Interfaces(instanceID string) []driver.Interface {
	d.mu.Lock()
	defer d.mu.Unlock()
	if g := d.guests[instanceID]; g != nil {
		return slices.Clone(g.Interfaces)
	}
	return nil
}
