package libvirt

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// expect marks a folder as waiting for its guest. The mark is the guest's permit, which the agent's gate reads.
func (h *host) expect(ctx context.Context, spec *driver.InstanceSpec) error {
	platform, _, err := h.platform(ctx)
	if err != nil {
		return err
	}
	data, _ := json.Marshal(h.permit(spec, platform)) // of strings
	return atomicfile.Write(newFolder(h.cfg.InstancesDir, spec.InstanceID).incoming(), data, 0o600)
}

// permit lists what an arriving guest may use. It does not use the handshake, which others have had in their hands.
// It names each file, because the folder also has the driver's records, and the permit itself.
func (h *host) permit(spec *driver.InstanceSpec, platform *domain.Host) *gate.Permit {
	id := spec.InstanceID
	f := newFolder(h.cfg.InstancesDir, id)
	p := &gate.Permit{Emulators: []string{platform.Emulator}}
	if other := platform.AArch64; other != nil {
		p.Emulators = append(p.Emulators, other.Emulator)
	}
	for _, name := range []string{
		isoFile, configFile, kernelFile, ramdiskFile, domain.ConsoleLog, domain.NVRAM, domain.SecureNVRAM,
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
	}
	for _, v := range spec.Volumes {
		switch unit := domain.UnitPath(id, &v); {
		case unit != "":
			p.Files = append(p.Files, unit)
		case v.File != nil:
			p.Files = append(p.Files, v.File.Path)
		case v.Block != nil:
			p.Files = append(p.Files, v.Block.Path)
		case v.NBD != nil:
			p.Reached = append(p.Reached, v.NBD.Socket)
		}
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

// Permit is gate.Permits for the driver with this configuration.
func (c *Config) Permit(instanceID string) (*gate.Permit, error) {
	mark := newFolder(c.InstancesDir, instanceID).incoming()
	if !isInstanceID(instanceID) || !isFile(mark) {
		return nil, fmt.Errorf("it does not expect the instance %.50q", instanceID)
	}
	data, err := os.ReadFile(mark)
	if err != nil {
		return nil, err
	}
	p := &gate.Permit{}
	if err := json.Unmarshal(data, p); err != nil {
		return nil, fmt.Errorf("its preparation for instance %s is not valid; try again", instanceID)
	}
	return p, nil
}
