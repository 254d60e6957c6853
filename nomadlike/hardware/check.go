package hardware

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Check returns an error for the user if a setting of the flavor or the image is invalid,
// contradicts another, or promises what no driver offers. It includes the errors of Parse. Unknown
// names and hints for other hypervisors pass.
func Check(in Input) error {
	if !hasSetting(in.Specs) && !hasSetting(in.Props) {
		_, err := Parse(in)
		return err
	}
	p := &parser{Input: in}
	for _, m := range []map[string]string{in.Specs, in.Props} {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if p.err == nil && isSetting(key) && p.value(m, key) != "" && unsupported(key) != "" {
				p.fail("%s is not supported: no driver %s", key, unsupported(key))
			}
		}
	}
	if p.err == nil {
		p.checkTwins()
		p.checkTopology()
		p.checkSecurity()
		p.checkDevices()
		p.checkMachine()
		p.checkQuotas()
	}
	if p.err != nil {
		return p.err
	}
	_, err := Parse(in)
	return err
}

// isSetting reports whether a key may be a setting of virtual hardware.
func isSetting(key string) bool {
	for _, prefix := range [...]string{"hw:", "hw_", "quota:", "accel:"} {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return key == "hide_hypervisor_id" || key == "vm_mode" ||
		(strings.HasPrefix(key, "os") || strings.HasPrefix(key, "img_")) && rules[key] != nil
}

func hasSetting(m map[string]string) bool {
	// order-free: it looks for any match
	for key := range m {
		if isSetting(key) {
			return true
		}
	}
	return false
}

// unsupported returns what a driver would have to do for a setting that none offers, or "".
func unsupported(key string) string {
	switch {
	case key == "hw:pmem":
		return "offers persistent memory"
	case key == "accel:device_profile":
		return "attaches accelerators; use " + aliasSpec + " or resources:VGPU"
	case key == "hw_emulation_architecture":
		return "reads it; name the guest's architecture in hw_architecture"
	case key == "hw_ephemeral_encryption_secret_uuid":
		return "reads encrypted images"
	}
	return ""
}

// number returns a setting that has passed its rule, or 0 if it is not set.
func number(s string) int {
	n, _ := strconv.Atoi(s)
	return n
}

// checkTwins compares the settings that both flavor and image have.
func (p *parser) checkTwins() {
	for _, name := range []string{"pmu", "vif_multiqueue_enabled", "virtio_packed_ring", "viommu_model", "sound_model"} {
		p.agreed(name)
	}
	for _, name := range []string{"cpu_max_sockets", "cpu_max_cores", "cpu_max_threads", "serial_port_count"} {
		if flavor, image := p.spec(name), p.prop(name); flavor != "" && number(image) > number(flavor) {
			p.fail("the image's hw_%[1]s=%[2]s exceeds the flavor's hw:%[1]s=%[3]s", name, image, flavor)
		}
	}
	ram, limit := p.prop("video_ram"), p.value(p.Specs, "hw_video:ram_max_mb")
	if number(ram) > number(limit) && limit != "" {
		p.fail("the image's hw_video_ram=%s exceeds the flavor's hw_video:ram_max_mb=%s", ram, limit)
	}
}

// checkTopology checks that sockets, cores and threads can make up the guest's processors. As in
// Nova, the preferred numbers need not fit.
func (p *parser) checkTopology() {
	var most [3]int
	for i, part := range []string{"sockets", "cores", "threads"} {
		most[i] = cmp.Or(number(p.prop("cpu_max_"+part)), number(p.spec("cpu_max_"+part)), 65536)
		if n := cmp.Or(number(p.prop("cpu_"+part)), number(p.spec("cpu_"+part))); n > most[i] {
			p.fail("%d CPU %s are preferred, but at most %d are allowed", n, part, most[i])
		}
	}
	if p.VCPUs <= max(most[0], most[1], most[2]) || p.VCPUs > maxCPU {
		return
	}
	for sockets := 1; sockets <= most[0]; sockets++ {
		for cores := 1; cores <= most[1] && sockets*cores <= p.VCPUs; cores++ {
			if p.VCPUs%(sockets*cores) == 0 && p.VCPUs/(sockets*cores) <= most[2] {
				return
			}
		}
	}
	p.fail("%d VCPUs cannot be arranged in at most %d sockets, %d cores and %d threads", p.VCPUs, most[0], most[1],
		most[2])
}

func (p *parser) secureBoot() bool {
	flavor, image := p.value(p.Specs, "os:secure_boot"), p.value(p.Props, "os_secure_boot")
	if flavor != "" && image != "" && image != "optional" && flavor != image {
		p.fail("the flavor's os:secure_boot=%s conflicts with the image's os_secure_boot=%s", flavor, image)
	}
	return flavor == "required" || image == "required"
}

func (p *parser) checkSecurity() {
	uefi := p.prop("firmware_type") == "uefi"
	if p.secureBoot() && !uefi {
		p.fail("secure boot needs an image with hw_firmware_type=uefi")
	}
	if p.agreed("mem_encryption_model") == "amd-sev-snp" && p.prop("firmware_stateless") != "true" {
		p.fail("amd-sev-snp needs an image with hw_firmware_stateless=true")
	}
	if p.prop("firmware_stateless") == "true" && !uefi {
		p.fail("hw_firmware_stateless needs hw_firmware_type=uefi")
	}
	encrypted, machine := p.agreed("mem_encryption") == "true", p.prop("machine_type")
	if encrypted && (!uefi || machine != "" && !strings.Contains(machine, "q35")) {
		p.fail("memory encryption needs an image with hw_firmware_type=uefi and the machine type q35")
	}
	if p.agreed("mem_encryption_model") != "" && !encrypted {
		p.fail("a model of memory encryption needs hw:mem_encryption=true")
	}
	if encrypted := p.agreed("ephemeral_encryption"); p.agreed("ephemeral_encryption_format") != "" &&
		encrypted != "true" {
		p.fail("a format of ephemeral encryption needs hw:ephemeral_encryption=true")
	}
	version, model := p.agreed("tpm_version"), p.agreed("tpm_model")
	if version == "" && (model != "" || p.spec("tpm_secret_security") != "") {
		p.fail("a TPM model or secret security needs hw:tpm_version")
	}
	if model == "tpm-crb" && version != "2.0" {
		p.fail("the TPM model tpm-crb needs the TPM version 2.0")
	}
}

func (p *parser) checkDevices() {
	mode, bits := p.agreed("maxphysaddr_mode"), p.agreed("maxphysaddr_bits")
	if (mode == "emulate") != (bits != "") {
		p.fail("maxphysaddr_mode=emulate needs maxphysaddr_bits, and no other mode allows it")
	}
	if usb := p.agreed("usb_model"); number(p.agreed("redirected_usb_ports")) > 0 && (usb == "" || usb == "none") {
		p.fail("redirected USB ports need hw:usb_model nec-xhci or qemu-xhci")
	}
	if model := p.agreed("sound_model"); model == "pcspk" || model == "usb" || model == "virtio" {
		p.fail("the sound model %s is not supported: no driver can start, suspend and migrate a guest with it "+
			"(want ich9, ich6, ac97, es1370 or sb16)", model)
	}
	onUSB := p.prop("pointer_model") == "usbtablet" || p.prop("input_bus") == "usb" || p.prop("disk_bus") == "usb" ||
		p.prop("cdrom_bus") == "usb"
	if onUSB && p.agreed("usb_model") == "none" {
		p.fail("the USB model none conflicts with the image's disk or input device on USB")
	}
	if p.prop("video_model") == "virtio" && number(p.prop("video_ram")) > 0 {
		p.fail("hw_video_ram cannot be set for the video model virtio")
	}
}

// checkMachine refuses settings that need different machine types.
func (p *parser) checkMachine() {
	machine := p.prop("machine_type")
	pc := machine == "pc" || strings.HasPrefix(machine, "pc-i440fx") || p.prop("disk_bus") == "ide"
	if pc && (strings.Contains(machine, "q35") || p.secureBoot() || p.agreed("viommu_model") == "intel") {
		p.fail("the machine type pc and IDE disks conflict with the machine type q35, which secure boot and " +
			"the IOMMU intel need")
	}
}

func (p *parser) checkQuotas() {
	for _, way := range []string{"quota:vif_inbound", "quota:vif_outbound"} {
		limit := func(name string) int { return number(p.value(p.Specs, way+name)) }
		if limit("_average") == 0 && limit("_peak")+limit("_burst") > 0 {
			p.fail("%[1]s_peak and %[1]s_burst need %[1]s_average", way)
		}
	}
	for _, unit := range []string{"bytes", "iops"} {
		limit := func(way string) int { return number(p.value(p.Specs, "quota:disk_"+way+"_"+unit+"_sec")) }
		if limit("total") > 0 && (limit("read") > 0 || limit("write") > 0) {
			p.fail("quota:disk_total_%s_sec cannot be combined with limits for reading or writing", unit)
		}
	}
}

// HasTPM reports whether the guest has an emulated TPM.
func (in Input) HasTPM() bool { return (&parser{Input: in}).agreed("tpm_version") != "" }

// EncryptsMemory reports whether the guest's memory is encrypted.
func (in Input) EncryptsMemory() bool { return (&parser{Input: in}).agreed("mem_encryption") == "true" }

// maxQueues is the most queues that Linux gives a tap device.
const maxQueues = 256

// InterfaceLimits reports in which directions the flavor limits the bandwidth of each network interface.
func (in Input) InterfaceLimits() (inbound, outbound bool) {
	p := &parser{Input: in}
	limits := func(way string) bool { return number(p.value(p.Specs, "quota:vif_"+way+"_average")) > 0 }
	return limits("inbound"), limits("outbound")
}

// InterfaceQueues returns the number of queues of each network interface, or 0 without multiqueue.
func (in Input) InterfaceQueues() int {
	p := &parser{Input: in}
	if in.VCPUs < 2 || p.agreed("vif_multiqueue_enabled") != "true" ||
		cmp.Or(p.prop("vif_model"), "virtio") != "virtio" {
		return 0
	}
	return min(in.VCPUs, maxQueues)
}

// Trait is a trait that a host needs for a device of the guest.
type Trait struct {
	Name    string
	Setting string // that asks for it, for messages
	// Family, if not "", is a prefix. Only hosts that report a trait with it need this one.
	Family string
}

// MetBy reports whether a host with these traits can offer the device.
func (t Trait) MetBy(traits []string) bool {
	return slices.Contains(traits, t.Name) || t.Family != "" &&
		!slices.ContainsFunc(traits, func(s string) bool { return strings.HasPrefix(s, t.Family) })
}

// ReadForTraits reports whether Traits may read an extra spec or image property.
func ReadForTraits(key string) bool {
	return strings.HasPrefix(key, "hw:") || strings.HasPrefix(key, "hw_") || key == "os:secure_boot" ||
		key == "os_secure_boot"
}

// Traits returns the traits that the devices of a guest need. It skips invalid values.
func Traits(specs, props map[string]string) (all []Trait) {
	if !hasSetting(specs) && !hasSetting(props) {
		return nil
	}
	p := &parser{Input: Input{Specs: specs, Props: props}}
	if p.secureBoot() {
		all = append(all, Trait{Name: "COMPUTE_SECURITY_UEFI_SECURE_BOOT", Setting: "secure_boot=required"})
	}
	for _, t := range traitSettings {
		value := p.agreed(t.setting)
		name := t.fixed[value]
		if t.prefix != "" && value != "" && (t.setting != "usb_model" || value != "none") {
			name = t.prefix + strings.ToUpper(traitLetters.Replace(strings.TrimPrefix(value, "tpm-")))
		}
		if name == "" {
			continue
		}
		all = append(all, Trait{Name: name, Setting: p.keyOf(t.setting) + "=" + value})
		if t.family {
			all[len(all)-1].Family = t.prefix
		}
	}
	return all
}

// keyOf returns the key by which the flavor or else the image has a setting.
func (p *parser) keyOf(name string) string {
	if p.spec(name) != "" {
		return "hw:" + name
	}
	return "hw_" + name
}

var traitLetters = strings.NewReplacer("-", "_", ".", "_")

// traitSettings are the settings that need a trait: a prefix and the value, or one for each value.
var traitSettings = []struct {
	setting, prefix string
	family          bool
	fixed           map[string]string
}{
	{setting: "firmware_type", fixed: map[string]string{"uefi": "COMPUTE_FIRMWARE_UEFI"}},
	{setting: "firmware_stateless", fixed: map[string]string{"true": "COMPUTE_SECURITY_STATELESS_FIRMWARE"}},
	{setting: "tpm_version", prefix: "COMPUTE_SECURITY_TPM_"},
	{setting: "tpm_model", prefix: "COMPUTE_SECURITY_TPM_"},
	{setting: "tpm_secret_security", prefix: "COMPUTE_SECURITY_TPM_SECRET_SECURITY_"},
	{setting: "mem_encryption", fixed: map[string]string{"true": "HW_CPU_X86_AMD_SEV"}},
	{setting: "mem_encryption_model", prefix: "HW_CPU_X86_"},
	{setting: "ephemeral_encryption", fixed: map[string]string{"true": "COMPUTE_EPHEMERAL_ENCRYPTION"}},
	{setting: "ephemeral_encryption_format", prefix: "COMPUTE_EPHEMERAL_ENCRYPTION_"},
	{setting: "maxphysaddr_mode", fixed: map[string]string{"emulate": "COMPUTE_ADDRESS_SPACE_EMULATED",
		"passthrough": "COMPUTE_ADDRESS_SPACE_PASSTHROUGH"}},
	{setting: "virtio_packed_ring", fixed: map[string]string{"true": "COMPUTE_NET_VIRTIO_PACKED"}},
	{setting: "viommu_model", prefix: "COMPUTE_VIOMMU_MODEL_"},
	{setting: "disk_bus", prefix: "COMPUTE_STORAGE_BUS_", family: true},
	{setting: "cdrom_bus", prefix: "COMPUTE_STORAGE_BUS_", family: true},
	{setting: "video_model", prefix: "COMPUTE_GRAPHICS_MODEL_", family: true},
	{setting: "vif_model", prefix: "COMPUTE_NET_VIF_MODEL_", family: true},
	{setting: "sound_model", prefix: "COMPUTE_SOUND_MODEL_", family: true},
	{setting: "usb_model", prefix: "COMPUTE_USB_MODEL_", family: true},
}
