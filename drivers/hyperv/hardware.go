package hyperv

import (
	"cmp"
	"fmt"

	"github.com/kilonova-cloud/kilonova/internal/hypervkeys"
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

// Templates of secure boot. That of Windows starts no other system.
const (
	templateWindows = "1734c6e8-3154-4dda-ba5f-a874cc483422"
	templateUEFI    = "272e7447-90a4-4563-a4b9-8e4ab00526ce"
)

// hardwareOf returns the hardware for a spec. machineType is that of the guest whose root disk stays, or "".
func hardwareOf(cfg *Config, spec *driver.InstanceSpec, machineType string) (hardware, error) {
	keys, err := hypervkeys.Parse(spec.Properties(), spec.ExtraSpecs)
	if err != nil {
		return hardware{}, invalid("%v", err)
	}
	number := keys.Number
	even := func(mib uint64) uint64 { return mib + mib%2 }
	const defaultWeight, leastMiB = 100, 32
	w := hardware{Generation: cfg.DefaultGeneration, VCPUs: uint64(spec.VCPUs), LimitCPU: cfg.LimitCPUFeatures,
		MemoryMiB: even(uint64(spec.MemoryMiB)), Weight: uint32(cmp.Or(number("quota:cpu_shares"), defaultWeight)),
		IOPS: iopsLimit(number("quota:disk_total_iops_sec"), number("quota:disk_total_bytes_sec"))}
	w.StartMiB = min(w.MemoryMiB, max(leastMiB, even(uint64(float64(w.MemoryMiB)/cfg.DynamicMemoryRatio))))

	w.Generation = keys.Generation(cmp.Or(hypervkeys.GenerationOf(machineType), w.Generation))
	if err := keys.Check(w.Generation); err != nil {
		return w, invalid("%v", err)
	}
	switch {
	case spec.VCPUs < 1 || spec.MemoryMiB < leastMiB:
		return w, invalid("invalid size of %d vCPUs and %d MiB (want at least 1 and %d)", spec.VCPUs, spec.MemoryMiB,
			leastMiB)
	case spec.Kernel != nil || spec.Ramdisk != nil:
		return w, invalid("Hyper-V cannot boot a separate kernel (want an image without kernel_id)")
	case spec.Placement != nil:
		return w, notSupported("Hyper-V cannot pin processors, place memory or pass devices")
	}
	secure := keys.SecureBoot("required") || keys.SecureBoot("optional")
	if w.Generation == 2 && secure && !keys.SecureBoot("disabled") {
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
