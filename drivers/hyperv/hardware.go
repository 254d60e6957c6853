package hyperv

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// hardware is what the flavor, the image and the driver's settings make of a virtual machine.
type hardware struct {
	Generation int    `json:"generation"`            // 1 has a BIOS and boots from IDE, 2 has UEFI
	SecureBoot string `json:"secure_boot,omitempty"` // the template; "" is off
	VCPUs      uint64 `json:"vcpus"`
	Weight     uint32 `json:"weight"`
	LimitCPU   bool   `json:"limit_cpu,omitempty"`
	MemoryMiB  uint64 `json:"memory_mib"`
	StartMiB   uint64 `json:"start_mib"`      // less than MemoryMiB with dynamic memory
	IOPS       uint64 `json:"iops,omitempty"` // limit of each local disk
}

func (w hardware) machineType() string { return fmt.Sprintf("hyperv-gen%d", w.Generation) }

// generationOf returns the generation that a type of machine or firmware stands for, or 0.
func generationOf(name string) int {
	return map[string]int{"hyperv-gen1": 1, "bios": 1, "hyperv-gen2": 2, "uefi": 2}[strings.ToLower(name)]
}

// Templates of secure boot. That of Windows starts no other system.
const (
	templateWindows = "1734c6e8-3154-4dda-ba5f-a874cc483422"
	templateUEFI    = "272e7447-90a4-4563-a4b9-8e4ab00526ce"
)

// choices has the keys of flavors and images that describe hardware and that the driver follows, with
// their values. A key without values is a number.
var choices = map[string][]string{
	"hw_machine_type":            {"hyperv-gen1", "hyperv-gen2"},
	"hw_firmware_type":           {"bios", "uefi"},
	"os_secure_boot":             {"required", "optional", "disabled"},
	"os:secure_boot":             {"required", "optional", "disabled"},
	"hw_disk_bus":                {"ide", "scsi"},
	"hw_cdrom_bus":               {"ide", "scsi"},
	"hw_architecture":            {"x86_64", "i686"},
	"hw_vm_mode":                 {"hvm"},
	"hw:cpu_policy":              {"shared"},
	"hw_cpu_policy":              {"shared"},
	"hw_rng:allowed":             {"true", "false"}, // a permission, not a demand
	"quota:cpu_shares":           nil,
	"quota:disk_total_iops_sec":  nil,
	"quota:disk_total_bytes_sec": nil,
}

// hardwareKeys returns the keys of a spec that describe hardware, in lower case. It refuses those that
// ask for something that Hyper-V lacks.
func hardwareKeys(spec *driver.InstanceSpec) (map[string]string, error) {
	keys := map[string]string{}
	maps.Copy(keys, spec.Properties())
	maps.Copy(keys, spec.ExtraSpecs)
	var lacking []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		value := strings.ToLower(keys[key])
		keys[key] = value
		allowed, known := choices[key]
		_, notNumber := strconv.ParseUint(value, 10, 63)
		switch {
		case known && allowed == nil && notNumber != nil:
			return nil, invalid("invalid %s %q (want a number)", key, value)
		case known && allowed != nil && !slices.Contains(allowed, value):
			return nil, invalid("invalid %s %q on Hyper-V (want %s)", key, value, strings.Join(allowed, " or "))
		case known || slices.Contains([]string{"", "false", "no", "off", "0", "none", "disabled"}, value):
		case strings.HasPrefix(key, "hw:") || strings.HasPrefix(key, "hw_") || strings.HasPrefix(key, "quota:"):
			lacking = append(lacking, key+"="+value)
		}
	}
	if len(lacking) > 0 {
		return nil, invalid("Hyper-V cannot provide %s of the image or flavor", strings.Join(lacking, ", "))
	}
	return keys, nil
}

// hardwareOf returns the hardware for a spec. machineType is that of the guest whose root disk stays, or "".
func hardwareOf(cfg *Config, spec *driver.InstanceSpec, machineType string) (hardware, error) {
	keys, err := hardwareKeys(spec)
	if err != nil {
		return hardware{}, err
	}
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(keys[key], 10, 63) // hardwareKeys has checked it
		return n
	}
	even := func(mib uint64) uint64 { return mib + mib%2 }
	const defaultWeight, maxWeight, leastMiB = 100, 10000, 32
	w := hardware{Generation: cfg.DefaultGeneration, VCPUs: uint64(spec.VCPUs), LimitCPU: cfg.LimitCPUFeatures,
		MemoryMiB: even(uint64(spec.MemoryMiB)), Weight: uint32(cmp.Or(number("quota:cpu_shares"), defaultWeight)),
		IOPS: iopsLimit(number("quota:disk_total_iops_sec"), number("quota:disk_total_bytes_sec"))}
	w.StartMiB = min(w.MemoryMiB, max(leastMiB, even(uint64(float64(w.MemoryMiB)/cfg.DynamicMemoryRatio))))

	machine, firmware := generationOf(keys["hw_machine_type"]), generationOf(keys["hw_firmware_type"])
	w.Generation = cmp.Or(machine, firmware, generationOf(machineType), w.Generation)
	secure := []string{keys["os:secure_boot"], keys["os_secure_boot"]}
	required, disabled := slices.Contains(secure, "required"), slices.Contains(secure, "disabled")
	switch {
	case spec.VCPUs < 1 || spec.MemoryMiB < leastMiB:
		return w, invalid("invalid size of %d vCPUs and %d MiB (want at least 1 and %d)", spec.VCPUs, spec.MemoryMiB,
			leastMiB)
	case number("quota:cpu_shares") > maxWeight:
		return w, invalid("invalid quota:cpu_shares %s on Hyper-V (want at most %d)", keys["quota:cpu_shares"],
			maxWeight)
	case firmware != 0 && firmware != w.Generation:
		return w, invalid("hw_firmware_type %s does not fit hw_machine_type %s (want bios for hyperv-gen1, uefi for "+
			"hyperv-gen2)", keys["hw_firmware_type"], keys["hw_machine_type"])
	case required && disabled:
		return w, invalid("flavor and image disagree about secure boot")
	case required && w.Generation == 1:
		return w, invalid("secure boot needs an image with hw_firmware_type=uefi")
	case w.Generation == 2 && (keys["hw_disk_bus"] == "ide" || keys["hw_cdrom_bus"] == "ide"):
		return w, invalid("a virtual machine of generation 2 has no IDE (want scsi)")
	case spec.Kernel != nil || spec.Ramdisk != nil:
		return w, invalid("Hyper-V cannot boot a separate kernel (want an image without kernel_id)")
	case spec.Placement != nil:
		return w, notSupported("Hyper-V cannot pin processors, place memory or pass devices")
	}
	if w.Generation == 2 && !disabled && (required || slices.Contains(secure, "optional")) {
		w.SecureBoot = templateUEFI
		if keys["os_type"] == "windows" {
			w.SecureBoot = templateWindows
		}
	}
	return w, nil
}

// iopsLimit returns the lower of two limits in Hyper-V's unit, requests of 8 KiB in a second. 0 is none.
func iopsLimit(requests, bytes uint64) uint64 {
	const unit = 8 << 10
	byBytes := (bytes + unit - 1) / unit
	if requests == 0 || byBytes == 0 {
		return max(requests, byBytes)
	}
	return min(requests, byBytes)
}
