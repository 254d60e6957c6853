package inventory

import (
	"context"
	"encoding/json"
	"io/fs"
	"os/exec"
	"path"
	"regexp"
	"slices"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// FirmwareFeatures returns the features and flash modes of the UEFI firmware that QEMU's descriptors
// name. As in libvirt, a file in /etc replaces the packaged one of the same name.
func FirmwareFeatures(root fs.FS) map[string]bool {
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

// QEMUDevices asks QEMU for its devices. Distributions leave some out, and libvirt's capabilities
// name no sound cards, network cards, controllers or IOMMUs.
func QEMUDevices(ctx context.Context, emulator string) ([]string, error) {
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

var noBlockDriver = regexp.MustCompile(`Unknown driver|not whitelisted`)

// MissingProtocols returns those of iscsi, nfs and rbd that QEMU cannot open. Its list of formats
// also names modules that are not installed, so each driver is tried. Without a server QEMU ends at once.
func MissingProtocols(ctx context.Context, emulator string) (missing []string) {
	for _, name := range []driver.VolumeKind{driver.VolumeISCSI, driver.VolumeNFS, driver.VolumeRBD} {
		output, _ := exec.CommandContext(ctx, emulator, "-nodefaults", "-no-user-config", "-display", "none",
			"-machine", "none", "-drive", "if=none,driver="+string(name)).CombinedOutput()
		if noBlockDriver.Match(output) {
			missing = append(missing, string(name))
		}
	}
	return missing
}
