package libvirt

import (
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// readHardware fills in the virtual hardware that a host offers. caps are those of the default
// machine type.
func readHardware(ctx context.Context, s *session, cfg *Config, caps *libvirtxml.DomainCaps,
	host *domain.Host) (err error) {
	readDeviceCaps(caps, host)
	// libvirt does not say whether a firmware has enrolled keys or is stateless.
	features := firmwareFeatures(os.DirFS("/"))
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
	host.Devices, err = qemuDevices(ctx, caps.Path)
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

// firmwareFeatures returns the features and flash modes of the UEFI firmware that QEMU's descriptors
// name. As in libvirt, a file in /etc replaces the packaged one of the same name.
func firmwareFeatures(root fs.FS) map[string]bool {
	files := map[string]string{}
	for _, dir := range []string{"usr/share/qemu/firmware", "etc/qemu/firmware"} {
		names, _ := fs.Glob(root, dir+"/*.json") // the pattern is valid
		for _, name := range names {
			files[path.Base(name)] = name
		}
	}
	type target struct{ Architecture string }
	features := map[string]bool{}
	for _, name := range files {
		var descriptor struct {
			Interfaces []string `json:"interface-types"`
			Mapping    struct{ Mode string }
			Targets    []target
			Features   []string
		}
		raw, err := fs.ReadFile(root, name)
		if err != nil || json.Unmarshal(raw, &descriptor) != nil || !slices.Contains(descriptor.Interfaces, "uefi") ||
			!slices.Contains(descriptor.Targets, target{domain.Arch}) {
			continue
		}
		for _, feature := range append(descriptor.Features, descriptor.Mapping.Mode) {
			features[feature] = true
		}
	}
	return features
}

var qemuDeviceLine = regexp.MustCompile(`(?m)^name "([^"]+)"`)

// qemuDevices asks QEMU for its devices. Distributions leave some out, and libvirt's capabilities
// name no sound cards, network cards, controllers or IOMMUs.
func qemuDevices(ctx context.Context, emulator string) ([]string, error) {
	output, err := exec.CommandContext(ctx, emulator, "-device", "help").Output()
	if err != nil {
		return nil, driver.Errorf(driver.KindUnavailable, "list the devices of %s: %v", emulator, err)
	}
	var devices []string
	for _, match := range qemuDeviceLine.FindAllSubmatch(output, -1) {
		devices = append(devices, string(match[1]))
	}
	return devices, nil
}
