package libvirt

import (
	"context"
	"os"
	"slices"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/inventory"
)

// readHardware fills in the virtual hardware that a host offers. caps are those of the default
// machine type.
func readHardware(ctx context.Context, s *session, cfg *Config, caps *libvirtxml.DomainCaps,
	host *domain.Host) (err error) {
	readDeviceCaps(caps, host)
	// libvirt does not say whether a firmware has enrolled keys or is stateless.
	features := inventory.FirmwareFeatures(os.DirFS("/"))
	for _, family := range []string{"pc", "q35"} {
		if !slices.Contains(host.Machines, family) {
			continue
		}
		caps, err := domainCaps(s, cfg, VirtType(host.VirtType), family)
		if err != nil {
			return err
		}
		if caps.OS == nil || caps.OS.Loader == nil || !slices.Contains(enumValues(caps.OS.Enums, "firmware"), "efi") {
			continue
		}
		host.UEFI = append(host.UEFI, family)
		host.StatelessFirmware = features["stateless"]
		host.SecureBoot = features["enrolled-keys"] && family == "q35" &&
			slices.Contains(enumValues(caps.OS.Loader.Enums, "secure"), "yes")
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(cfg.CallTimeout))
	defer cancel()
	host.MissingProtocols = inventory.MissingProtocols(ctx, caps.Path)
	host.Devices, err = inventory.QEMUDevices(ctx, caps.Path)
	return err
}

func enumValues(enums []libvirtxml.DomainCapsEnum, name string) []string {
	for _, e := range enums {
		if e.Name == name {
			return e.Values
		}
	}
	return nil
}

func readDeviceCaps(caps *libvirtxml.DomainCaps, host *domain.Host) {
	if d := caps.Devices; d != nil {
		host.SPICE = d.Graphics != nil && slices.Contains(enumValues(d.Graphics.Enums, "type"), "spice")
		// libvirt lists the emulator and its versions only if it finds swtpm.
		if d.TPM != nil && slices.Contains(enumValues(d.TPM.Enums, "backendModel"), "emulator") {
			host.TPMVersions = enumValues(d.TPM.Enums, "backendVersion")
		}
	}
	f := caps.Features
	if f == nil {
		return
	}
	if f.HyperV != nil {
		host.HyperV = enumValues(f.HyperV.Enums, "features")
	}
	if f.SEV == nil || f.SEV.Supported != "yes" || host.VirtType != string(VirtKVM) {
		return
	}
	host.SEV = domain.SEV{Models: []string{"amd-sev"}, CBitPos: f.SEV.CBitPos, ReducedPhysBits: f.SEV.ReducedPhysBits}
	if f.SEV.MaxESGuests > 0 {
		host.SEV.Models = append(host.SEV.Models, "amd-sev-es")
	}
	if f.LaunchSecurity != nil && slices.Contains(enumValues(f.LaunchSecurity.Enums, "sectype"), "sev-snp") {
		host.SEV.Models = append(host.SEV.Models, "amd-sev-snp")
	}
}
