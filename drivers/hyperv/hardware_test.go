package hyperv

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// withKeys gives a spec the keys in text, such as "hw_disk_bus=ide quota:cpu_shares=5".
func withKeys(spec *driver.InstanceSpec, text string) *driver.InstanceSpec {
	spec.ImageProperties, spec.ExtraSpecs = map[string]string{}, map[string]string{}
	for pair := range strings.FieldsSeq(text) {
		if key, value, _ := strings.Cut(pair, "="); strings.Contains(key, ":") {
			spec.ExtraSpecs[key] = value
		} else {
			spec.ImageProperties[key] = value
		}
	}
	return spec
}

func TestHardware(t *testing.T) {
	t.Parallel()
	const uefi = "hw_firmware_type=UEFI "
	secure := func(template string) func(*hardware) {
		return func(w *hardware) { w.Generation, w.SecureBoot = 2, template }
	}
	for keys, change := range map[string]func(*hardware){
		"os_distro=debian hw_rng:allowed=True hw_qemu_guest_agent=no": func(*hardware) {},
		"os_secure_boot=optional":                                     func(*hardware) {},
		"hw_machine_type=hyperv-gen2":                                 func(w *hardware) { w.Generation = 2 },
		uefi + "os:secure_boot=optional os_secure_boot=disabled":      func(w *hardware) { w.Generation = 2 },
		uefi + "os_secure_boot=required":                              secure(templateUEFI),
		uefi + "os:secure_boot=optional os_type=Windows":              secure(templateWindows),
		"quota:cpu_shares=200":                                        func(w *hardware) { w.Weight = 200 },
		"quota:disk_total_iops_sec=9":                                 func(w *hardware) { w.IOPS = 9 },
		"quota:disk_total_iops_sec=9 quota:disk_total_bytes_sec=8193": func(w *hardware) { w.IOPS = 2 },
	} {
		want := hardware{Generation: 1, VCPUs: 2, Weight: 100, MemoryMiB: 514, StartMiB: 514}
		change(&want)
		got, err := hardwareOf(&Config{DefaultGeneration: 1, DynamicMemoryRatio: 1},
			withKeys(&driver.InstanceSpec{VCPUs: 2, MemoryMiB: 513}, keys), "")
		require.NoError(t, err, keys)
		require.Equal(t, want, got, keys)
	}
}

func TestRefusedSpecsLeaveNothing(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	keys := func(text string) func(*driver.InstanceSpec) {
		return func(s *driver.InstanceSpec) { withKeys(s, text) }
	}
	volume := func(change func(*driver.Volume)) func(*driver.InstanceSpec) {
		return func(s *driver.InstanceSpec) {
			s.Volumes = []driver.Volume{l.storage.smb(t)}
			change(&s.Volumes[0])
		}
	}
	for want, change := range map[string]func(*driver.InstanceSpec){
		"want ide or scsi":            keys("hw_disk_bus=virtio"),
		"cannot provide hw_vif_model": keys("hw_vif_model=virtio"),
		"hw:pmu=true, hw_x=1":         keys("hw:pmu=true hw_x=1"),
		"want hyperv-gen1 or":         keys("hw_machine_type=q35"),
		"does not fit hw_machine":     keys("hw_machine_type=hyperv-gen1 hw_firmware_type=uefi"),
		"hw_firmware_type=uefi":       keys("os_secure_boot=required"),
		"disagree":                    keys("hw_firmware_type=uefi os_secure_boot=required os:secure_boot=disabled"),
		"has no IDE":                  keys("hw_firmware_type=uefi hw_disk_bus=ide"),
		"want a number":               keys("quota:cpu_shares=-1"),
		"at most 10000":               keys("quota:cpu_shares=4294967396"),
		"separate kernel":             func(s *driver.InstanceSpec) { s.Kernel = s.Image },
		"neither an image":            func(s *driver.InstanceSpec) { s.Image = nil },
		"at most 64":                  func(s *driver.InstanceSpec) { s.Interfaces = make([]driver.Interface, 65) },
		"does not fit into":           func(s *driver.InstanceSpec) { s.Image = &driver.Image{VirtualSize: 2 << 30} },
		"cannot format": func(s *driver.InstanceSpec) {
			s.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1, FileSystem: "xfs"}}
		},
		"at most two":       func(s *driver.InstanceSpec) { s.EphemeralDisks = make([]driver.EphemeralDisk, 3) },
		"read-only":         volume(func(v *driver.Volume) { v.ReadOnly = true }),
		"several instances": volume(func(v *driver.Volume) { v.Shared = true }),
		"encrypted":         volume(func(v *driver.Volume) { v.Encryption = &driver.VolumeEncryption{} }),
		"want total limits": volume(func(v *driver.Volume) { v.Limits = &driver.VolumeLimits{ReadIOPS: 1} }),
		"format qcow2":      volume(func(v *driver.Volume) { v.SMB.Format = "qcow2" }),
	} {
		spec := l.spec()
		change(spec)
		_, err := l.d.Create(l.ctx(), spec)
		require.ErrorIs(t, err, driver.ErrInvalid, want)
		require.ErrorContains(t, err, want)
		l.requireEmpty()
	}
}

func TestSettingsReachHyperV(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{})
	l.config["dynamic_memory_ratio"], l.config["limit_cpu_features"] = 3, true
	spec := withKeys(l.spec(), "hw_firmware_type=uefi os_secure_boot=required quota:cpu_shares=7 "+
		"quota:disk_total_iops_sec=50")
	spec.Name += "\x00\n"
	st := l.inspect(l.start().create(spec))
	require.Equal(t, "hyperv-gen2", st.MachineType)
	require.EqualValues(t, 128, st.MemoryMiB)
	type values = map[string]any
	vm := l.values(spec, settingsClass)[0]
	require.Subset(t, vm, values{"SecureBootEnabled": true, "SecureBootTemplateId": templateUEFI,
		"Notes": []any{awkward + "  "}, "AutomaticStartupAction": uint64(2), "ChassisAssetTag": "OpenStack Nova",
		"ConfigurationDataRoot": l.guest(spec).folder(spec.InstanceID)})
	require.Subset(t, l.values(spec, memoryClass)[0], values{"DynamicMemoryEnabled": true,
		"VirtualQuantity": uint64(42), "Reservation": uint64(42), "Limit": uint64(128)})
	require.Subset(t, l.values(spec, processorClass)[0], values{"Weight": uint64(7), "LimitProcessorFeatures": true})
	s, err := l.guest(spec).readStorage(l.ctx())
	require.NoError(t, err)
	require.EqualValues(t, 50, s.bays[place{}].medium.Values["IOPSLimit"])

	// A changed setting applies at the next start, and the generation stays.
	l.config["dynamic_memory_ratio"], spec.ImageProperties = 1, nil
	require.NoError(t, l.d.Configure(l.ctx(), &driver.Configuration{Settings: l.settings(), DataDir: l.dataDir}))
	require.NoError(t, l.d.Redefine(l.ctx(), spec))
	require.NoError(t, l.reboot(spec))
	require.Equal(t, false, l.values(spec, memoryClass)[0]["DynamicMemoryEnabled"])
	require.Equal(t, "hyperv-gen2", l.inspect(spec).MachineType)
}

func TestWrongSettings(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"instances_dir": "vms"}`: "instances_dir", `{"state_dir": "s"}`: "state_dir", `{"switch": "a"}`: "keys are",
		`{"default_generation": 0}`: "1 or 2", `{"dynamic_memory_ratio": 0.5}`: "1 or more",
		`{"console_log_kib": 1}`: "64", `{"call_timeout": 5}`: "duration", `{"instances_dir": "/"}`: "instances_dir",
	} {
		_, err := parseConfig(&driver.Configuration{Settings: []byte(text), DataDir: t.TempDir()})
		require.ErrorIs(t, err, driver.ErrInvalid, text)
		require.ErrorContains(t, err, want)
	}
}
