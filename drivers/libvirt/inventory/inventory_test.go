package inventory

import (
	"io/fs"
	"os"
	"runtime"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// TestInventoryOfTwoSockets reads the files of a machine with two cells, two threads in each core,
// huge pages, an SR-IOV network card and a vGPU.
func TestInventoryOfTwoSockets(t *testing.T) {
	t.Parallel()
	root := fstest.MapFS{}
	for name, text := range map[string]string{
		"sys/devices/system/cpu/online":                                                        "0-3",
		"proc/meminfo":                                                                         "MemTotal: 8388608 kB",
		"sys/devices/system/node/online":                                                       "0-1",
		"sys/devices/system/node/node0/cpulist":                                                "0,2",
		"sys/devices/system/node/node0/meminfo":                                                "Node 0 MemTotal:       4194304 kB\nNode 0 MemFree: 1 kB",
		"sys/devices/system/node/node0/hugepages/hugepages-2048kB/nr_hugepages":                "512",
		"sys/devices/system/node/node0/hugepages/hugepages-2048kB/free_hugepages":              "500",
		"sys/devices/system/node/node0/hugepages/hugepages-1048576kB/nr_hugepages":             "1",
		"sys/devices/system/node/node0/hugepages/hugepages-1048576kB/free_hugepages":           "1",
		"sys/devices/system/node/node1/cpulist":                                                "1,3",
		"sys/devices/system/node/node1/meminfo":                                                "Node 1 MemTotal:       4194304 kB",
		"sys/devices/system/cpu/cpu0/topology/thread_siblings_list":                            "0,2",
		"sys/devices/system/cpu/cpu2/topology/thread_siblings_list":                            "0,2",
		"sys/devices/system/cpu/cpu1/topology/thread_siblings_list":                            "1",
		"sys/devices/system/cpu/cpu3/topology/thread_siblings_list":                            "3",
		"sys/bus/pci/devices/0000:00:00.0/class":                                               "0x060000",
		"sys/bus/pci/devices/0000:03:00.0/class":                                               "0x020000",
		"sys/bus/pci/devices/0000:03:00.0/vendor":                                              "0x8086",
		"sys/bus/pci/devices/0000:03:00.0/device":                                              "0x1572",
		"sys/bus/pci/devices/0000:03:00.0/numa_node":                                           "1",
		"sys/bus/pci/devices/0000:03:00.0/sriov_totalvfs":                                      "64",
		"sys/bus/pci/devices/0000:03:10.1/class":                                               "0x020000",
		"sys/bus/pci/devices/0000:03:10.1/vendor":                                              "0x8086",
		"sys/bus/pci/devices/0000:03:10.1/device":                                              "0x154c",
		"sys/bus/pci/devices/0000:03:10.1/numa_node":                                           "1",
		"sys/bus/pci/devices/0000:41:00.0/class":                                               "0x030200",
		"sys/bus/pci/devices/0000:41:00.0/vendor":                                              "0x10de",
		"sys/bus/pci/devices/0000:41:00.0/device":                                              "0x1eb8",
		"sys/bus/pci/devices/0000:41:00.0/mdev_supported_types/nvidia-222/available_instances": "16",
	} {
		root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	root["sys/bus/pci/devices/0000:03:10.1/physfn"] = &fstest.MapFile{
		Data: []byte("../0000:03:00.0"), Mode: fs.ModeSymlink}

	cells, err := readCells(root)
	require.NoError(t, err)
	require.Equal(t, []driver.NUMACell{
		{ID: 0, CPUs: []int{0, 2}, Siblings: [][]int{{0, 2}}, MemoryMiB: 4096, Pages: []driver.MemoryPages{
			{SizeKiB: 4, Total: 524288}, {SizeKiB: 2048, Total: 512, Free: 500}, {SizeKiB: 1048576, Total: 1, Free: 1},
		}},
		{ID: 1, CPUs: []int{1, 3}, MemoryMiB: 4096, Pages: []driver.MemoryPages{{SizeKiB: 4, Total: 1048576}}},
	}, cells)

	devices, err := readDevices(root)
	require.NoError(t, err)
	require.Equal(t, []driver.HostDevice{
		{Address: "0000:03:00.0", Vendor: "8086", Product: "1572", Type: driver.HostDevicePF, Cell: 1},
		{Address: "0000:03:10.1", Vendor: "8086", Product: "154c", Type: driver.HostDeviceVF, Parent: "0000:03:00.0",
			Cell: 1},
		{Address: "0000:41:00.0", Vendor: "10de", Product: "1eb8", Type: driver.HostDevicePCI, Cell: -1,
			MediatedTypes: []driver.MediatedType{{Name: "nvidia-222", Available: 16}}},
	}, devices)
}

// TestInventoryOfThisMachine: the cells hold all processors that are online, and their pages are
// their memory.
func TestInventoryOfThisMachine(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the inventory is read from Linux")
	}
	inventory, err := Take(os.DirFS("/"))
	require.NoError(t, err)
	if len(inventory.Cells) == 0 {
		t.Skip("this kernel does not know of NUMA")
	}
	var cpus []int
	for _, cell := range inventory.Cells {
		cpus = append(cpus, cell.CPUs...)
		pages := int64(0)
		for _, p := range cell.Pages {
			pages += p.SizeKiB * p.Total
		}
		require.InDelta(t, cell.MemoryMiB, pages/1024, 1)
	}
	slices.Sort(cpus)
	require.Len(t, slices.Compact(cpus), inventory.VCPUs)
}

func TestCountCPUsAndMemory(t *testing.T) {
	t.Parallel()
	for list, want := range map[string]int{"0": 1, "0-1": 2, "0-3,8,10-11": 7} {
		got, err := parseCPUs(list)
		require.NoError(t, err)
		require.Len(t, got, want)
	}
	for _, wrong := range []string{"x", "3-1", "1,"} {
		_, err := parseCPUs(wrong)
		require.Error(t, err, wrong)
	}
	memory, err := totalMemory("MemFree: 1 kB\nMemTotal:       24684084 kB\n")
	require.NoError(t, err)
	require.EqualValues(t, 24105, memory)
	_, err = totalMemory("")
	require.Error(t, err)
}

func TestFirmwareFeatures(t *testing.T) {
	t.Parallel()
	descriptor := func(arch, rest string) *fstest.MapFile {
		return &fstest.MapFile{
			Data: []byte(`{"interface-types": ["uefi"], "targets": [{"architecture": "` + arch + `"}], ` + rest + `}`)}
	}
	root := fstest.MapFS{
		"usr/share/qemu/firmware/40.json": descriptor("x86_64", `"features": ["enrolled-keys"]`),
		"usr/share/qemu/firmware/50.json": descriptor("aarch64", `"mapping": {"mode": "stateless"}`),
	}
	require.True(t, FirmwareFeatures(root)["enrolled-keys"])
	require.False(t, FirmwareFeatures(root)["stateless"])
	root["etc/qemu/firmware/40.json"] = &fstest.MapFile{}
	root["etc/qemu/firmware/60.json"] = descriptor("x86_64", `"mapping": {"mode": "stateless"}`)
	require.False(t, FirmwareFeatures(root)["enrolled-keys"], "an empty file hides a descriptor")
	require.True(t, FirmwareFeatures(root)["stateless"])
}
