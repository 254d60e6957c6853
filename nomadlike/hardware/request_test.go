package hardware

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// input returns an instance of 4 VCPUs and 1024 MiB. Keys with a colon are extra specs.
func input(settings string) Input {
	in := Input{VCPUs: 4, MemoryMiB: 1024, Specs: map[string]string{}, Props: map[string]string{}}
	for s := range strings.FieldsSeq(settings) {
		if key, value, _ := strings.Cut(s, "="); strings.Contains(key, ":") {
			in.Specs[key] = value
		} else {
			in.Props[key] = value
		}
	}
	return in
}

func TestCPUSets(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"": "", "3,1,2,2": "1-3", "^2, 0-4": "0-1,3-4", "0-9,^1-8": "0,9"} {
		cpus, err := ParseCPUs(text)
		require.NoError(t, err)
		require.Equal(t, want, FormatCPUs(cpus))
	}
	for _, text := range []string{"x", "3-1", "-1", "1-", "0-99999999"} {
		_, err := ParseCPUs(text)
		require.Error(t, err, text)
	}
}

func TestParse(t *testing.T) {
	t.Parallel()
	all := []int{0, 1, 2, 3}
	one := func(dedicated ...int) []CellRequest { return []CellRequest{{all, dedicated, 1024}} }
	for settings, want := range map[string]*Request{
		"hw:cpu_policy=shared hw_disk_bus=scsi":        nil,
		"resources:VCPU=2":                             nil,
		"hw_cpu_policy=dedicated":                      {Cells: one(all...)},
		"resources:PCPU=4":                             {Cells: one(all...)},
		"hw:cpu_policy=dedicated hw_cpu_policy=shared": {Cells: one(all...)},
		"hw:cpu_policy=mixed hw:cpu_dedicated_mask=^0": {Cells: one(1, 2, 3)},
		"hw:mem_page_size=any hw_mem_page_size=1GB":    {Cells: one(), PageSizeKiB: 1 << 20},
		"hw:mem_page_size=2048 hw:locked_memory=yes":   {Cells: one(), PageSizeKiB: 2048},
		"pci_passthrough:alias=a:1,b:2 resources1:VGPU=1": {
			Devices: []DeviceRequest{{"a", 1}, {"b", 2}}, VGPUs: 1},
		"hw:cpu_policy=mixed hw:cpu_realtime=1 hw_cpu_realtime_mask=2-3": {Cells: one(2, 3), Realtime: []int{2, 3}},
		"hw:numa_nodes=2 resources:VCPU=2 resources:PCPU=2": {Cells: []CellRequest{{all[:2], []int{1}, 512},
			{all[2:], []int{3}, 512}}},
		"hw:numa_nodes=2 hw:numa_cpus.0=3 hw:numa_cpus.1=0-2 hw:numa_mem.0=24 hw:numa_mem.1=1000": {
			Cells: []CellRequest{{all[3:], nil, 24}, {all[:3], nil, 1000}}},
	} {
		require.NoError(t, Check(input(settings)), settings)
		got, _ := Parse(input(settings))
		require.Equal(t, want, got, settings)
	}
}

func TestCheckRefuses(t *testing.T) {
	t.Parallel()
	for _, line := range strings.Split(strings.TrimSpace(`
		hw:cpu_policy=pinned | invalid value "pinned" of hw:cpu_policy (want one of shared
		hw_disk_bus=nvme | invalid value "nvme" of hw_disk_bus
		hw_rng:allowed=maybe | want true or false
		hw:mem_page_size=huge | want small, large
		hw:cpu_policy=shared hw_cpu_policy=dedicated | is not allowed with
		hw:cpu_policy=mixed hw_cpu_policy=dedicated | is not allowed with
		hw:cpu_policy=dedicated resources:PCPU=4 | cannot be combined
		resources:PCPU=3 | add up to 3
		hw:cpu_thread_policy=require | needs the CPU policy
		hw:cpu_policy=dedicated hw:cpu_thread_policy=isolate hw_cpu_thread_policy=require | conflicts
		hw:emulator_threads_policy=isolate | needs the CPU policy
		hw:cpu_dedicated_mask=1 | needs hw:cpu_policy=mixed
		hw:cpu_policy=mixed | needs either
		hw:cpu_policy=mixed hw:cpu_dedicated_mask=0-3 | both shared and dedicated
		hw:cpu_policy=mixed hw:cpu_dedicated_mask=4 | must select some
		hw:cpu_realtime=yes | needs the CPU policy
		hw:cpu_policy=dedicated hw:cpu_realtime=yes | leaves out a VCPU
		hw:numa_nodes=2 hw_numa_nodes=2 | must not override
		hw:numa_nodes=3 | divided evenly
		hw:numa_nodes=5 | cannot be placed
		hw:numa_cpus.0=0-3 | need hw:numa_nodes
		hw:numa_nodes=1 hw:numa_cpus.0=0-3 | needs both
		hw:numa_nodes=1 hw:numa_cpus.0=0-2 hw:numa_mem.0=1024 | each of the VCPUs
		hw:numa_nodes=1 hw:numa_cpus.0=0-3 hw:numa_mem.0=512 | add up to 512
		hw_mem_page_size=large | needs a flavor with
		hw:numa_nodes=2 hw:mem_page_size=1GB | divided into pages
		hw:locked_memory=true | locked memory needs
		hw:pci_numa_affinity_policy=required hw_pci_numa_affinity_policy=legacy | conflicts
		pci_passthrough:alias=gpu | want NAME:COUNT
		hw:pmu=on hw_pmu=off | conflicts
		hw:serial_port_count=1 hw_serial_port_count=2 | exceeds
		hw_video:ram_max_mb=8 hw_video_ram=16 | exceeds
		hw:cpu_max_cores=2 hw_cpu_cores=4 | at most 2
		hw:cpu_max_sockets=1 hw:cpu_max_cores=3 hw:cpu_max_threads=1 | cannot be arranged
		os:secure_boot=required | hw_firmware_type=uefi
		os:secure_boot=disabled os_secure_boot=required | conflicts
		hw:mem_encryption=true hw_firmware_type=uefi hw_machine_type=pc | q35
		hw:tpm_model=tpm-tis | needs hw:tpm_version
		hw:tpm_version=1.2 hw_tpm_model=tpm-crb | version 2.0
		hw_sound_model=pcspk | want ich9
		hw:maxphysaddr_mode=emulate | needs maxphysaddr_bits
		hw:redirected_usb_ports=1 | need hw:usb_model
		quota:disk_total_iops_sec=5 quota:disk_read_iops_sec=5 | cannot be combined
		hw:pmem=a | not supported
		accel:device_profile=a | not supported
		quota:vif_inbound_peak=1 | need quota:vif_inbound_average
		quota:cpu_period=10 | from 1000
		hw:serial_port_count=5 | from 0 to 4
		hw_cdrom_bus=virtio | one of ide
		hw_maxphysaddr_bits=42 | no other mode
		hw_disk_bus=ide hw_machine_type=q35 | conflict with the machine type q35
		hw:usb_model=none hw_pointer_model=usbtablet | on USB
		hw_video_model=virtio hw_video_ram=64 | cannot be set
		hw_emulation_architecture=aarch64 | not supported`), "\n") {
		settings, want, _ := strings.Cut(line, " | ")
		require.ErrorContains(t, Check(input(settings)), want, settings)
	}
	require.NoError(t, Check(input("vmware:hw_version=x quota:cpu_shares_level=high hw_foo=1 os_type=Windows")))
}

func TestInterfaceQueues(t *testing.T) {
	t.Parallel()
	queues := func(vcpus int, settings string) int {
		in := input(settings)
		in.VCPUs = vcpus
		return in.InterfaceQueues()
	}
	require.Equal(t, 4, queues(4, "hw:vif_multiqueue_enabled=True"))
	require.Equal(t, 256, queues(300, "hw_vif_multiqueue_enabled=yes hw_vif_model=virtio"))
	require.Zero(t, queues(1, "hw:vif_multiqueue_enabled=true"))
	require.Zero(t, queues(4, "hw:vif_multiqueue_enabled=true hw_vif_model=e1000"))
	require.Zero(t, queues(4, "hw:vif_multiqueue_enabled=false"))
}

func TestInterfaceLimits(t *testing.T) {
	t.Parallel()
	inbound, outbound := Input{Specs: map[string]string{"quota:vif_inbound_average": "0",
		"quota:vif_outbound_average": "128"}}.InterfaceLimits()
	require.False(t, inbound)
	require.True(t, outbound)
}

func TestTraits(t *testing.T) {
	t.Parallel()
	in := input(`os:secure_boot=required hw_firmware_type=uefi hw:tpm_version=2.0 hw_tpm_model=tpm-crb hw:usb_model=none
		hw:mem_encryption=true hw:mem_encryption_model=amd-sev-es hw_vif_model=ne2k_pci`)
	var names []string
	traits := Traits(in.Specs, in.Props)
	for _, trait := range traits {
		names = append(names, trait.Name)
	}
	require.Equal(t, strings.Fields(`COMPUTE_SECURITY_UEFI_SECURE_BOOT COMPUTE_FIRMWARE_UEFI COMPUTE_SECURITY_TPM_2_0
		COMPUTE_SECURITY_TPM_CRB HW_CPU_X86_AMD_SEV HW_CPU_X86_AMD_SEV_ES COMPUTE_NET_VIF_MODEL_NE2K_PCI`), names)
	require.False(t, traits[0].MetBy(nil))
	model := traits[len(traits)-1]
	require.True(t, model.MetBy(nil), "the host reports no models")
	require.False(t, model.MetBy([]string{"COMPUTE_NET_VIF_MODEL_VIRTIO"}))
}

// FuzzCheck checks that settings which pass can be fitted without a panic.
func FuzzCheck(f *testing.F) {
	f.Add("hw:cpu_policy=mixed hw:cpu_dedicated_mask=^0 hw:mem_page_size=2MB pci_passthrough:alias=any:1")
	f.Add("hw:numa_nodes=1 hw:numa_cpus.0=0-3 hw:numa_mem.0=1024 resources:PCPU=5 hw:emulator_threads_policy=isolate")
	f.Fuzz(func(_ *testing.T, settings string) {
		if in := input(settings); Check(in) == nil {
			if r, _ := Parse(in); r != nil {
				_, _ = Fit(r, host(2, 4, 2), &Usage{}, testRules)
			}
		}
	})
}
