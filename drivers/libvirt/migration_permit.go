package libvirt

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func (c *Config) permits() records { return records(filepath.Join(c.StateDir, "permits")) }

// expect marks a folder as waiting for its guest, and writes the permit that the agent's gate reads.
func (h *host) expect(ctx context.Context, spec *driver.InstanceSpec) error {
	platform, _, err := h.platform(ctx)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(newFolder(h.cfg.InstancesDir, spec.InstanceID).incoming(), nil, 0o600); err != nil {
		return err
	}
	data, _ := json.Marshal(h.permit(spec, platform)) // of strings
	return h.cfg.permits().write(spec.InstanceID, data)
}

// permit lists what an arriving guest may use. It does not use the handshake, which the source and the servers
// can change. It names each file, because the folder also has the driver's records.
func (h *host) permit(spec *driver.InstanceSpec, platform *domain.Host) *gate.Permit {
	id := spec.InstanceID
	f := newFolder(h.cfg.InstancesDir, id)
	p := &gate.Permit{Emulators: []string{platform.Emulator}, Secrets: domain.SecretUUIDs(spec)}
	p.Names = []string{spec.HypervisorName, domainName(id)}
	p.ReadOnly = []string{f.file(isoFile)} // a link into the cache of images
	if other := platform.AArch64; other != nil {
		p.Emulators = append(p.Emulators, other.Emulator)
	}
	for _, name := range []string{
		configFile, kernelFile, ramdiskFile, domain.ConsoleLog, domain.NVRAM, domain.SecureNVRAM,
	} {
		p.Files = append(p.Files, f.file(name))
	}
	for _, name := range domain.Sockets() {
		p.Files = append(p.Files, filepath.Join(f.sockets(), name))
	}
	for _, kind := range []string{h.kindFor(spec), "qcow2", "raw"} { // on shared storage a disk keeps its kind
		for _, role := range diskRoles {
			p.Files = append(p.Files, h.storage.place(id, role, kind).Path)
		}
	}
	if pool := h.storage.pool; pool != nil {
		p.Reached = append(p.Reached, pool.ConfigFile)
		p.Remote = append(p.Remote, gate.Remote{Protocol: "rbd", Name: pool.Pool + "/" + id + "_", Prefix: true})
	}
	for _, v := range spec.Volumes {
		permitVolume(p, id, &v)
	}
	for _, nic := range spec.Interfaces {
		switch {
		case nic.Tap != nil:
			p.Taps = append(p.Taps, nic.Tap.Device)
		case nic.VhostUser != nil:
			p.Reached = append(p.Reached, nic.VhostUser.Socket)
		}
	}
	return p
}

func permitVolume(p *gate.Permit, instanceID string, v *driver.Volume) {
	disk := &libvirtxml.DomainDisk{Source: &libvirtxml.DomainDiskSource{}}
	domain.MoveVolume(disk, instanceID, v) // as the source will
	switch source := disk.Source; {
	case source.File != nil && (v.ReadOnly || v.CDROM):
		p.ReadOnly = append(p.ReadOnly, source.File.File)
	case source.File != nil:
		p.Files = append(p.Files, source.File.File)
	case source.Block != nil:
		p.Files = append(p.Files, source.Block.Dev)
	case source.Network != nil:
		remote := gate.Remote{Protocol: source.Network.Protocol, Name: source.Network.Name}
		for _, server := range source.Network.Hosts {
			remote.Hosts = append(remote.Hosts, server.Name)
			p.Reached = append(p.Reached, server.Socket)
		}
		p.Remote = append(p.Remote, remote)
	}
}

// Permit is gate.Permits for the driver with this configuration.
func (c *Config) Permit(instanceID string) (*gate.Permit, error) {
	f := newFolder(c.InstancesDir, instanceID)
	if !isInstanceID(instanceID) || !isFile(f.incoming()) {
		return nil, fmt.Errorf("it does not expect the instance %.50q", instanceID)
	}
	if err := f.checkEntries(); err != nil { // an earlier attempt has had a QEMU here
		return nil, err
	}
	data, err := c.permits().read(instanceID)
	if err != nil {
		return nil, err
	}
	p := &gate.Permit{}
	return p, json.Unmarshal(data, p)
}

// Dial connects to the libvirtd of the driver with this configuration.
func (c *Config) Dial(ctx context.Context) (conn net.Conn, err error) {
	for _, socket := range c.sockets() {
		if conn, err = new(net.Dialer).DialContext(ctx, "unix", socket); err == nil {
			break
		}
	}
	return conn, err
}
