package domain

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// EncryptionTrait begins the traits of encrypted local disks.
const EncryptionTrait = "COMPUTE_EPHEMERAL_ENCRYPTION"

// traitRequests maps each trait to the image properties of a guest that needs it.
func traitRequests() map[string]string {
	const uefi, sev = "hw_firmware_type=uefi ", "hw_firmware_type=uefi hw_mem_encryption=true "
	requests := map[string]string{
		"COMPUTE_ADDRESS_SPACE_EMULATED":            "hw_maxphysaddr_mode=emulate hw_maxphysaddr_bits=40",
		"COMPUTE_ADDRESS_SPACE_PASSTHROUGH":         "hw_maxphysaddr_mode=passthrough",
		EncryptionTrait:                             "hw_ephemeral_encryption=true",
		EncryptionTrait + "_LUKS":                   "hw_ephemeral_encryption=true hw_ephemeral_encryption_format=luks",
		"COMPUTE_FIRMWARE_BIOS":                     "hw_firmware_type=bios",
		"COMPUTE_FIRMWARE_UEFI":                     uefi,
		"COMPUTE_NET_VIRTIO_PACKED":                 "hw_virtio_packed_ring=true",
		"COMPUTE_SECURITY_STATELESS_FIRMWARE":       uefi + "hw_firmware_stateless=true",
		"COMPUTE_SECURITY_TPM_1_2":                  "hw_tpm_version=1.2",
		"COMPUTE_SECURITY_TPM_2_0":                  "hw_tpm_version=2.0",
		"COMPUTE_SECURITY_TPM_CRB":                  "hw_tpm_version=2.0 hw_tpm_model=tpm-crb",
		"COMPUTE_SECURITY_TPM_SECRET_SECURITY_HOST": "hw_tpm_version=2.0",
		"COMPUTE_SECURITY_TPM_TIS":                  "hw_tpm_version=2.0 hw_tpm_model=tpm-tis",
		"COMPUTE_SECURITY_UEFI_SECURE_BOOT":         uefi + "os_secure_boot=required",
		"COMPUTE_USB_MODEL_NEC_XHCI":                "hw_usb_model=nec-xhci",
		"COMPUTE_USB_MODEL_QEMU_XHCI":               "hw_usb_model=qemu-xhci",
		"HW_CPU_X86_AMD_SEV":                        sev,
		"HW_CPU_X86_AMD_SEV_ES":                     sev + "hw_mem_encryption_model=amd-sev-es",
		"HW_CPU_X86_AMD_SEV_SNP": sev + "hw_mem_encryption_model=amd-sev-snp " +
			"hw_firmware_stateless=true",
	}
	requests["COMPUTE_SECURITY_TPM_SECRET_SECURITY_DEPLOYMENT"] = "hw_tpm_version=2.0"
	family := func(prefix, property string, models map[string]string) {
		for model := range models {
			requests[prefix+strings.ToUpper(model)] = property + "=" + model
		}
	}
	family("COMPUTE_GRAPHICS_MODEL_", "hw_video_model", videoModels)
	family("COMPUTE_NET_VIF_MODEL_", "hw_vif_model", nicModels)
	family("COMPUTE_SOUND_MODEL_", "hw_sound_model", soundModels)
	family("COMPUTE_STORAGE_BUS_", "hw_disk_bus", diskBuses)
	family("COMPUTE_VIOMMU_MODEL_", "hw_viommu_model", iommuModels)
	return requests
}

// Traits returns Nova's traits for the virtual hardware of a host, sorted. A host has a trait if Build
// accepts a guest that needs it, so the scheduler and the driver cannot disagree.
func Traits(host *Host, settings *Settings) []string {
	var traits []string
	for trait, request := range traitRequests() {
		spec := &driver.InstanceSpec{VCPUs: 1, MemoryMiB: 1, ImageProperties: map[string]string{}, Key: []byte{0}}
		for pair := range strings.FieldsSeq(request) {
			key, text, _ := strings.Cut(pair, "=")
			spec.ImageProperties[key] = text
		}
		if _, err := (&Plan{Settings: settings, Host: host, Spec: spec}).Build(); err == nil {
			traits = append(traits, trait)
		}
	}
	slices.Sort(traits)
	return traits
}
