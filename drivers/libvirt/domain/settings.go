package domain

import (
	"cmp"
	"net"
	"regexp"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Settings are the keys of the driver's configuration that shape every guest.
type Settings struct {
	// CPUMode is custom, host-model, host-passthrough or maximum. Default: host-model on KVM,
	// maximum on QEMU. host-passthrough needs KVM.
	CPUMode string `json:"cpu_mode"`
	// CPUModel is the model of cpu_mode custom. Default: Nehalem, the oldest with x86-64-v2.
	CPUModel string `json:"cpu_model"`
	// CPUModelExtraFlags are processor features to add (pcid or +pcid) or to remove (-hle).
	CPUModelExtraFlags []string `json:"cpu_model_extra_flags"`
	// MachineType is what a guest gets whose image has no hw_machine_type: pc (default), q35 or a
	// versioned name of them.
	MachineType string `json:"machine_type"`
	// SparePCIePorts is how many devices can be attached to a running q35 guest. Default: 12.
	SparePCIePorts *int `json:"spare_pcie_ports"`
	// DiskIO is how QEMU reads and writes disks: threads (default), native, io_uring, or auto for native where
	// that is possible and threads elsewhere.
	DiskIO string `json:"disk_io"`
	// DiskIOThread serves a guest's disks on virtio and virtio-scsi outside QEMU's main loop. Default: true.
	DiskIOThread *bool `json:"disk_io_thread"`
	// TBCacheMiB bounds QEMU's cache of translated code per guest, in MiB, under emulation.
	// Default: 64. 0 leaves the size to QEMU, which takes a good part of the guest's own memory's
	// size on top.
	TBCacheMiB *int `json:"tb_cache_mib"`
	// VNC is socket (default: a unix socket in the instance's folder), an IP address to listen on,
	// or none.
	VNC string `json:"vnc"`
	// SPICE adds a SPICE server on a unix socket in the instance's folder.
	SPICE bool `json:"spice"`
}

// SetDefaults fills in the keys that are absent.
func (cfg *Settings) SetDefaults() {
	cfg.MachineType = cmp.Or(cfg.MachineType, familyPC)
	cfg.SparePCIePorts = cmp.Or(cfg.SparePCIePorts, new(12))
	cfg.DiskIO = cmp.Or(cfg.DiskIO, "threads")
	cfg.DiskIOThread = cmp.Or(cfg.DiskIOThread, new(true))
	cfg.TBCacheMiB = cmp.Or(cfg.TBCacheMiB, new(64))
	cfg.VNC = cmp.Or(cfg.VNC, "socket")
	if cfg.CPUModel != "" && cfg.CPUMode == "" {
		cfg.CPUMode = "custom"
	}
}

var cpuFlag = regexp.MustCompile(`^[+-]?[a-z0-9][a-z0-9._-]*$`)

// Check returns an ErrInvalid that names the first wrong key. Call SetDefaults first.
func (cfg *Settings) Check(virtType string) error {
	switch {
	case !slices.Contains([]string{"", "custom", "host-model", "host-passthrough", "maximum"}, cfg.CPUMode):
		return invalid("cpu_mode %q is not known; it may be custom, host-model, host-passthrough, maximum", cfg.CPUMode)
	case cfg.CPUMode == "host-passthrough" && virtType == "qemu":
		return invalid("cpu_mode host-passthrough needs virt_type kvm: emulation has no host processor to pass through")
	case cfg.CPUModel != "" && cfg.CPUMode != "custom":
		return invalid("cpu_model %q needs cpu_mode custom, not %s", cfg.CPUModel, cfg.CPUMode)
	case !IsMachineType(cfg.MachineType):
		return invalid("machine_type %q is not supported; it may be pc, q35, or a versioned name of them such as "+
			"pc-i440fx-7.2", cfg.MachineType)
	case *cfg.SparePCIePorts < 0 || *cfg.SparePCIePorts > 32:
		return invalid("invalid spare_pcie_ports %d (want 0 to 32)", *cfg.SparePCIePorts)
	case !slices.Contains([]string{"threads", "native", "io_uring", "auto"}, cfg.DiskIO):
		return invalid("disk_io %q is not known; it may be threads, native, io_uring, auto", cfg.DiskIO)
	case *cfg.TBCacheMiB < 0:
		return invalid("tb_cache_mib %d is negative; 0 leaves the size to QEMU", *cfg.TBCacheMiB)
	case cfg.VNC != "socket" && cfg.VNC != "none" && net.ParseIP(cfg.VNC) == nil:
		return invalid("vnc %q is not known; it may be socket, none, or an IP address to listen on", cfg.VNC)
	}
	seen := map[string]bool{}
	for _, flag := range cfg.CPUModelExtraFlags {
		name := strings.TrimLeft(flag, "+-")
		if !cpuFlag.MatchString(flag) || seen[name] {
			return invalid("invalid cpu_model_extra_flags entry %q (want each feature once, for example \"+pcid\" "+
				"or \"-hle\")", flag)
		}
		seen[name] = true
	}
	return nil
}

// diskIO returns how QEMU reads and writes a file or block device of a host that has a cache mode.
func (cfg *Settings) diskIO(host *Host, cache string) string {
	switch {
	case cfg.DiskIO != "auto" && cfg.DiskIO != "native":
		return cfg.DiskIO
	case !bypassesCache(cache), cfg.DiskIO == "auto" && host.LacksAIO:
		return "threads"
	}
	return "native"
}

// CheckCache refuses a cache mode with which DiskIO does not work.
func (cfg *Settings) CheckCache(mode string) error {
	if cfg.DiskIO == "native" && !bypassesCache(mode) {
		return invalid("disk_io native needs disk_cache none or directsync, and this host uses %s", mode)
	}
	return nil
}

func bypassesCache(mode string) bool { return mode == "none" || mode == "directsync" }

// BasicCPU is a model that lacks x86-64-v2, without which RHEL 9 does not boot. No new guest gets it
// by default, and a guest that has it keeps it unless the settings name another.
const BasicCPU = "qemu64"

// CPU returns the mode of a guest's processor on a type of host, and the model of the mode custom.
// previous is the model that the guest had; "" for a new one.
func (cfg *Settings) CPU(virtType, previous string) (mode, model string) {
	model = "Nehalem"
	if previous == BasicCPU {
		model = BasicCPU
	}
	switch {
	case cfg.CPUMode != "":
		return cfg.CPUMode, cmp.Or(cfg.CPUModel, model)
	case virtType == "kvm":
		return "host-model", ""
	case previous == BasicCPU:
		return "custom", model
	}
	return "maximum", ""
}

// CPUFeatures returns cpu_model_extra_flags as libvirt writes them.
func (cfg *Settings) CPUFeatures() []libvirtxml.DomainCPUFeature {
	var features []libvirtxml.DomainCPUFeature
	for _, flag := range cfg.CPUModelExtraFlags {
		feature := libvirtxml.DomainCPUFeature{Policy: "require", Name: strings.TrimLeft(flag, "+-")}
		if strings.HasPrefix(flag, "-") {
			feature.Policy = "disable"
		}
		features = append(features, feature)
	}
	return features
}
