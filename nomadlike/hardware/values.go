package hardware

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// rule returns the normal form of a value. Its error says what is accepted.
type rule func(value string) (string, error)

func boolean(v string) (string, error) {
	switch strings.ToLower(v) {
	case "1", "t", "true", "on", "y", "yes":
		return "true", nil
	case "0", "f", "false", "off", "n", "no":
		return "false", nil
	}
	return "", errors.New("true or false")
}

func between(low, high int64) rule {
	return func(v string) (string, error) {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < low || n > high {
			return "", fmt.Errorf("a number from %d to %d", low, high)
		}
		return strconv.FormatInt(n, 10), nil
	}
}

func oneOf(list string) rule {
	words := strings.Fields(list)
	return func(v string) (string, error) {
		if !slices.Contains(words, v) {
			return "", errors.New("one of " + strings.Join(words, ", "))
		}
		return v, nil
	}
}

func anyCase(r rule) rule {
	return func(v string) (string, error) { return r(strings.ToLower(v)) }
}

func cpuSet(v string) (string, error) {
	if len(v) > 255 { // as in extra specs; a longer image property could cost much memory
		return "", errors.New("at most 255 characters")
	}
	if _, err := ParseCPUs(v); err != nil {
		return "", errors.New("a CPU set such as 0-3,^2")
	}
	return v, nil
}

var machineName = regexp.MustCompile(`^[A-Za-z0-9_.-]+$`)

func machineType(v string) (string, error) {
	if !machineName.MatchString(v) {
		return "", errors.New("a name such as q35 or pc-q35-7.2")
	}
	return v, nil
}

func pageSize(v string) (string, error) {
	_, err := parsePageSize(v)
	return v, err
}

// rules has the rule of each setting. The names are without "hw:" or "hw_" and without ".N".
var rules = func() map[string]rule {
	all := map[string]rule{}
	add := func(r rule, names string) {
		for name := range strings.FieldsSeq(names) {
			all[name] = r
		}
	}
	add(boolean, `boot_menu cpu_realtime ephemeral_encryption firmware_stateless hide_hypervisor_id ipxe_boot
		locked_memory mem_encryption pmu qemu_guest_agent time_hpet vif_multiqueue_enabled virtio_packed_ring
		hw_rng:allowed img_hide_hypervisor_id os_require_quiesce`)
	add(between(1, math.MaxInt32), `cpu_sockets cpu_cores cpu_threads cpu_max_sockets cpu_max_cores cpu_max_threads
		numa_mem maxphysaddr_bits`)
	add(between(1, 128), "numa_nodes")
	add(between(0, math.MaxInt32), "video_ram hw_video:ram_max_mb os_shutdown_timeout")
	add(between(0, math.MaxInt64), `hw_rng:rate_bytes hw_rng:rate_period quota:cpu_shares
		quota:disk_read_bytes_sec quota:disk_read_iops_sec quota:disk_write_bytes_sec quota:disk_write_iops_sec
		quota:disk_total_bytes_sec quota:disk_total_iops_sec`)
	add(between(math.MinInt64, math.MaxInt64), "quota:cpu_quota")
	add(between(1000, 1_000_000), "quota:cpu_period")
	add(between(0, 4), "serial_port_count")
	add(between(0, math.MaxInt32), `quota:vif_inbound_average quota:vif_inbound_peak quota:vif_inbound_burst
		quota:vif_outbound_average quota:vif_outbound_peak quota:vif_outbound_burst`)
	add(between(0, 15), "redirected_usb_ports")
	add(cpuSet, "cpu_dedicated_mask cpu_realtime_mask numa_cpus")
	add(pageSize, "mem_page_size")
	add(machineType, "machine_type")
	add(oneOf("shared dedicated mixed"), "cpu_policy")
	add(oneOf("prefer isolate require"), "cpu_thread_policy")
	add(oneOf("share isolate"), "emulator_threads_policy")
	add(oneOf(numaPolicies), "pci_numa_affinity_policy")
	add(oneOf("amd-sev amd-sev-es amd-sev-snp"), "mem_encryption_model")
	add(oneOf("plain luks luksv2"), "ephemeral_encryption_format")
	add(oneOf("none pause poweroff reset disabled"), "watchdog_action")
	add(oneOf("1.2 2.0"), "tpm_version")
	add(oneOf("tpm-tis tpm-crb"), "tpm_model")
	add(oneOf("user host deployment"), "tpm_secret_security")
	add(oneOf("intel smmuv3 virtio auto"), "viommu_model")
	add(oneOf("passthrough emulate"), "maxphysaddr_mode")
	add(oneOf("sb16 es1370 pcspk ac97 ich6 ich9 usb virtio"), "sound_model")
	add(oneOf("none nec-xhci qemu-xhci"), "usb_model")
	add(oneOf("fdc ide sata scsi usb virtio xen lxc uml"), "disk_bus floppy_bus rescue_bus")
	add(oneOf("ide sata scsi usb"), "cdrom_bus")
	add(oneOf("cdrom disk floppy fs lun"), "rescue_device")
	add(oneOf("virtio-scsi lsilogic lsisas1068 lsisas1078 vmpvscsi"), "scsi_model")
	add(oneOf("virtio e1000 e1000e igb rtl8139 ne2k_pci pcnet lan9118 netfront spapr-vlan sriov vmxnet vmxnet3"),
		"vif_model")
	add(oneOf("vga cirrus qxl virtio bochs vmvga xen gop none"), "video_model")
	add(oneOf("usb virtio"), "input_bus")
	add(oneOf("usbtablet ps2mouse"), "pointer_model")
	add(oneOf("virtio"), "rng_model")
	add(oneOf("bios uefi"), "firmware_type")
	add(oneOf("required disabled"), "os:secure_boot")
	add(oneOf("required disabled optional"), "os_secure_boot")
	add(anyCase(oneOf("linux windows")), "os_type")
	add(anyCase(oneOf("hvm xen uml exe pv hv baremetal")), "vm_mode")
	return all
}()

// value returns the normal form of a setting, or "" if it is not set or invalid.
func (p *parser) value(m map[string]string, key string) string {
	v := strings.TrimSpace(m[key])
	if v == "" {
		return ""
	}
	name, _, _ := strings.Cut(key, ".")
	r := rules[name]
	if r == nil && (strings.HasPrefix(name, "hw:") || strings.HasPrefix(name, "hw_")) {
		r = rules[name[3:]]
	}
	if r == nil {
		return v
	}
	v, err := r(v)
	if err != nil {
		p.fail("invalid value %q of %s (want %v)", m[key], key, err)
		return ""
	}
	return v
}

func (p *parser) spec(name string) string { return p.prefixed(p.Specs, "hw:", name) }
func (p *parser) prop(name string) string { return p.prefixed(p.Props, "hw_", name) }

func (p *parser) prefixed(m map[string]string, prefix, name string) string {
	if m[prefix+name] == "" { // this key is not allocated, unlike the one that an error may keep
		return ""
	}
	return p.value(m, prefix+name)
}

func (p *parser) conflict(name, flavor, image string) {
	p.fail("the flavor's hw:%[1]s=%[2]s conflicts with the image's hw_%[1]s=%[3]s", name, flavor, image)
}

// agreed returns a setting that flavor and image must not have with different values.
func (p *parser) agreed(name string) string {
	flavor, image := p.spec(name), p.prop(name)
	if flavor != "" && image != "" && flavor != image {
		p.conflict(name, flavor, image)
	}
	return cmp.Or(flavor, image)
}

// exclusive returns a setting that only one of flavor and image may have.
func (p *parser) exclusive(name string) string {
	flavor, image := p.spec(name), p.prop(name)
	if flavor != "" && image != "" {
		p.fail("the image's hw_%[1]s must not override the flavor's hw:%[1]s", name)
	}
	return cmp.Or(flavor, image)
}
