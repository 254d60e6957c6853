package libvirt

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/settings"
)

func TestConfigDefaults(t *testing.T) {
	t.Parallel()
	for _, raw := range []string{"", "{}", `{"uri": "", "vnc": ""}`} {
		c, err := ParseConfig(&driver.Configuration{Settings: []byte(raw), DataDir: "/data"})
		require.NoError(t, err)
		require.Equal(t, "qemu:///system", c.URI)
		require.Equal(t, []string{"/run/libvirt/libvirt-sock", "/run/libvirt/virtqemud-sock"}, c.sockets())
		require.Equal(t, VirtAuto, c.VirtType)
		require.Equal(t, "pc", c.MachineType)
		require.Equal(t, "/data/instances", c.InstancesDir)
		require.Equal(t, "/data/state", c.StateDir)
		require.Equal(t, "socket", c.VNC)
		require.Equal(t, 64, *c.TBCacheMiB)
		require.Equal(t, 10*time.Second, time.Duration(c.ShutdownRetry))
		require.Equal(t, 60*time.Second, time.Duration(c.SoftRebootTimeout))
	}
}

// A host whose guests were made before drivers had a data directory finds them where they are.
func TestConfigKeepsEarlierDirectories(t *testing.T) {
	t.Parallel()
	agent, err := os.MkdirTemp("", "k") // short, for the paths of unix sockets
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(agent) })
	for _, dir := range []string{"instances", "libvirt", "drivers/libvirt"} {
		require.NoError(t, os.MkdirAll(filepath.Join(agent, dir), 0o700))
	}
	c, err := ParseConfig(&driver.Configuration{Settings: []byte(`{"vnc": "none"}`),
		DataDir: filepath.Join(agent, "drivers", "libvirt")})
	require.NoError(t, err)
	require.Equal(t, filepath.Join(agent, "instances"), c.InstancesDir)
	require.Equal(t, filepath.Join(agent, "libvirt"), c.StateDir)
}

// Every key is set to something else than its default, so that a forgotten one fails here. max_processes
// excludes most others, and TestContainers sets it.
func TestConfigEveryKey(t *testing.T) {
	t.Parallel()
	raw := `{
		"uri": "qemu:///session", "socket": "/s/sock", "virt_type": "qemu", "cpu_mode": "custom", "cpu_model": "EPYC",
		"machine_type": "q35", "emulator": "/usr/bin/qemu", "qemu_img": "/usr/bin/qi", "instances_dir": "/i/", "state_dir": "/d",
		"emulated_architectures": ["aarch64"],
		"disk_cache": "writeback", "tb_cache_mib": 0, "vnc": "127.0.0.1", "console_log_kib": 128,
		"soft_reboot_timeout": "5s", "shutdown_retry": "1s", "call_timeout": "2s", "kvm_probe_timeout": "4s",
		"volume_use_multipath": true, "inject_partition": 0, "inject_key": true, "inject_password": true,
		"inject_by_agent": true, "max_processes": 0, "guests_per_sample": 0,
		"images_rbd_pool": "vms", "images_rbd_ceph_conf": "/c", "rbd_user": "nova", "rbd_key_file": "/k",
		"cpu_model_extra_flags": ["+pcid"], "spare_pcie_ports": 4, "disk_io": "io_uring", "disk_io_thread": false,
		"spice": true, "images_type": "raw", "images_volume_group": "vg", "shared_storage": true,
		"min_free_disk_mib": 1, "tpm_state_dir": "/t", "live_migration_uri": "qemu+ssh://%s/system",
		"live_migration_inbound_addr": "10.0.0.1", "live_migration_with_native_tls": true,
		"live_migration_bandwidth": 9, "live_migration_downtime": "1s", "live_migration_parallel_connections": 1,
		"live_migration_completion_timeout": "3s", "live_migration_timeout_action": "force_complete",
		"live_migration_permit_auto_converge": false, "live_migration_permit_post_copy": true
	}`
	for _, key := range settings.Keys[Config]() {
		require.Contains(t, raw, `"`+key+`"`)
	}
	c, err := ParseConfig(&driver.Configuration{Settings: []byte(raw)})
	require.NoError(t, err)
	zero := 0
	require.Equal(t, &Config{
		URI: "qemu:///session", Socket: "/s/sock", VirtType: VirtQEMU, KVMProbeTimeout: Duration(4 * time.Second),
		Settings: domain.Settings{CPUMode: "custom", CPUModel: "EPYC", MachineType: "q35", TBCacheMiB: &zero,
			VNC: "127.0.0.1", CPUModelExtraFlags: []string{"+pcid"}, SparePCIePorts: new(4), DiskIO: "io_uring",
			DiskIOThread: new(false), SPICE: true},
		Emulator: "/usr/bin/qemu", QemuImg: "/usr/bin/qi", InstancesDir: "/i", StateDir: "/d",
		DiskCache: "writeback", EmulatedArchitectures: []string{"aarch64"},
		ConsoleLogKiB: 128, SoftRebootTimeout: Duration(5 * time.Second),
		ShutdownRetry: Duration(time.Second), CallTimeout: Duration(2 * time.Second), Multipath: true,
		InjectConfig: InjectConfig{InjectPartition: new(0), InjectKey: true, InjectPassword: true, InjectByAgent: true},
		StorageConfig: StorageConfig{ImagesType: "raw", VolumeGroup: "vg", SharedStorage: true, MinFreeMiB: 1,
			TPMStateDir: "/t", RBDPool: "vms", CephConf: "/c", RBDUser: "nova", RBDKeyFile: "/k"},
		MigrationConfig: MigrationConfig{MigrationURI: "qemu+ssh://%s/system", MigrationAddress: "10.0.0.1",
			MigrationTLS: new(true), MigrationBandwidth: 9, MigrationDowntime: Duration(time.Second),
			MigrationConnections: 1, MigrationTimeout: Duration(3 * time.Second),
			MigrationTimeoutAction: "force_complete", AutoConverge: new(false), PostCopy: true},
	}, c)
}

func TestConfigErrorsNameTheKey(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string][]string{
		`{"socked": "/x"}`:                          {"socked", "the keys are uri, socket,"},
		`{"uri": 3}`:                                {"uri must be of type string, not number"},
		`{"inject_key": "yes"}`:                     {"configuration: inject_key must be of type bool"},
		`{"uri": "xen:///"}`:                        {"uri", "qemu:///system"},
		`{"virt_type": "fast"}`:                     {"virt_type", "auto, kvm, qemu"},
		`{"cpu_mode": "fast"}`:                      {"cpu_mode", "may be custom, host-model"},
		`{"cpu_mode": "maximum", "cpu_model": "x"}`: {"cpu_model", "custom"},
		`{"cpu_mode": "host-passthrough", "virt_type": "qemu"}`: {"cpu_mode", "kvm"},
		`{"machine_type": "virt"}`:                              {"machine_type", "q35"},
		`{"disk_io": "fast"}`:                                   {"disk_io", "io_uring"},
		`{"spare_pcie_ports": 33}`:                              {"spare_pcie_ports", "0 to 32"},
		`{"cpu_model_extra_flags": ["pcid", "-pcid"]}`:          {"cpu_model_extra_flags", "once"},
		`{"emulated_architectures": ["mips"]}`:                  {"mips", "aarch64"},
		`{"tb_cache_mib": -1}`:                                  {"tb_cache_mib"},
		`{"max_processes": 100}`:                                {"max_processes"},
		`{"max_processes": -1, "virt_type": "lxc"}`:             {"max_processes"},
		`{"guests_per_sample": -1}`:                             {"guests_per_sample"},
		`{"console_log_kib": 1}`:                                {"console_log_kib"},
		`{"disk_cache": "lots"}`:                                {"disk_cache", "writeback"},
		`{"shutdown_retry": 3}`:                                 {"duration", `"90s"`},
		`{"shutdown_retry": "-3s"}`:                             {"duration", `"90s"`},
		`{"vnc": "somewhere"}`:                                  {"vnc", "IP address"},
		`{"instances_dir": "relative"}`:                         {"instances_dir", "absolute"},
		`{} {}`:                                                 {"more than one"},
		`[]`:                                                    {"driver configuration"},
	} {
		_, err := ParseConfig(&driver.Configuration{Settings: []byte(raw)})
		require.ErrorIs(t, err, driver.ErrInvalid, raw)
		for _, part := range want {
			require.ErrorContains(t, err, part, raw)
		}
	}
}
