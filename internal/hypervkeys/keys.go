// Package hypervkeys reads the keys of flavors and images as Hyper-V takes them. The driver builds guests
// with it, and the Compute service refuses with it what the driver would. Its errors are for users.
package hypervkeys

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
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

// Keys has the properties of an image and the extra specs of a flavor, with values in lower case.
type Keys map[string]string

// Parse refuses the keys that ask for something that Hyper-V lacks.
func Parse(properties, extraSpecs map[string]string) (Keys, error) {
	keys := Keys{}
	maps.Copy(keys, properties)
	maps.Copy(keys, extraSpecs)
	var lacking []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		value := strings.ToLower(keys[key])
		keys[key] = value
		allowed, known := choices[key]
		_, notNumber := strconv.ParseUint(value, 10, 63)
		switch {
		case known && allowed == nil && notNumber != nil:
			return nil, fmt.Errorf("invalid %s %q (want a number)", key, value)
		case known && allowed != nil && !slices.Contains(allowed, value):
			return nil, fmt.Errorf("invalid %s %q on Hyper-V (want %s)", key, value, strings.Join(allowed, " or "))
		case known || slices.Contains([]string{"", "false", "no", "off", "0", "none", "disabled"}, value):
		case strings.HasPrefix(key, "hw:") || strings.HasPrefix(key, "hw_") || strings.HasPrefix(key, "quota:"):
			lacking = append(lacking, key+"="+value)
		}
	}
	if len(lacking) > 0 {
		return nil, fmt.Errorf("a Hyper-V host cannot provide %s of the image or flavor",
			strings.Join(lacking, ", "))
	}
	return keys, nil
}

// Number returns the value of a key that is a number, or 0.
func (k Keys) Number(key string) uint64 {
	n, _ := strconv.ParseUint(k[key], 10, 63) // Parse has checked it
	return n
}

// SecureBoot reports whether the flavor or the image has a value for secure boot.
func (k Keys) SecureBoot(value string) bool {
	return k["os:secure_boot"] == value || k["os_secure_boot"] == value
}

// GenerationOf returns the generation that a type of machine or firmware stands for, or 0.
func GenerationOf(name string) int {
	return map[string]int{"hyperv-gen1": 1, "bios": 1, "hyperv-gen2": 2, "uefi": 2}[strings.ToLower(name)]
}

// Generation returns the generation that the keys ask for, or else fallback.
func (k Keys) Generation(fallback int) int {
	return cmp.Or(GenerationOf(k["hw_machine_type"]), GenerationOf(k["hw_firmware_type"]), fallback)
}

// Check refuses keys that do not fit each other or a generation, which is 0 if it is not known.
func (k Keys) Check(generation int) error {
	const maxWeight = 10000
	firmware := GenerationOf(k["hw_firmware_type"])
	switch {
	case k.Number("quota:cpu_shares") > maxWeight:
		return fmt.Errorf("invalid quota:cpu_shares %s on Hyper-V (want at most %d)", k["quota:cpu_shares"], maxWeight)
	case firmware != 0 && firmware != generation:
		return fmt.Errorf("hw_firmware_type %s does not fit hw_machine_type %s (want bios for hyperv-gen1, uefi for "+
			"hyperv-gen2)", k["hw_firmware_type"], k["hw_machine_type"])
	case k.SecureBoot("required") && k.SecureBoot("disabled"):
		return errors.New("flavor and image disagree about secure boot")
	case k.SecureBoot("required") && generation == 1:
		return errors.New("secure boot needs an image with hw_firmware_type=uefi")
	case generation == 2 && (k["hw_disk_bus"] == "ide" || k["hw_cdrom_bus"] == "ide"):
		return errors.New("a virtual machine of generation 2 has no IDE (want scsi)")
	}
	return nil
}

// CheckRescue refuses a rescue image, given by its properties, that does not boot in a generation.
func CheckRescue(properties map[string]string, generation int) error {
	needs := Keys(properties).Generation(generation)
	if needs != generation {
		return fmt.Errorf("the rescue image needs a virtual machine of generation %d, and the instance has %d", needs,
			generation)
	}
	return nil
}
