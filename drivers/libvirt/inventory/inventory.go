// Package inventory reads the processors, memory and PCI devices of a Linux host, and what its QEMU
// offers.
package inventory

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Take counts what the machine has, from the kernel: libvirt would say the same, and only
// while it answers. root is the root of the file system.
func Take(root fs.FS) (driver.Inventory, error) {
	var inventory driver.Inventory
	online, err := readLine(root, "sys/devices/system/cpu/online")
	if err != nil {
		return inventory, fmt.Errorf("the processors cannot be counted: %w", err)
	}
	cpus, err := parseCPUs(online)
	if err != nil {
		return inventory, err
	}
	inventory.VCPUs = len(cpus)
	memory, err := fs.ReadFile(root, "proc/meminfo")
	if err != nil {
		return inventory, fmt.Errorf("the memory cannot be measured: %w", err)
	}
	if inventory.MemoryMiB, err = totalMemory(string(memory)); err != nil {
		return inventory, err
	}
	if inventory.Cells, err = readCells(root); err != nil {
		return inventory, fmt.Errorf("the NUMA cells cannot be read: %w", err)
	}
	if inventory.Devices, err = readDevices(root); err != nil {
		return inventory, fmt.Errorf("the PCI devices cannot be read: %w", err)
	}
	return inventory, nil
}

func readLine(root fs.FS, name string) (string, error) {
	raw, err := fs.ReadFile(root, name)
	return strings.TrimSpace(string(raw)), err
}

func readNumber(root fs.FS, name string) (int64, error) {
	text, err := readLine(root, name)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(text, 10, 64)
}

// parseCPUs reads a list such as "0-3,8,10-11". An empty list is a cell without processors.
func parseCPUs(list string) ([]int, error) {
	var cpus []int
	if list == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(list, ",") {
		first, last, isRange := strings.Cut(part, "-")
		if !isRange {
			last = first
		}
		from, err1 := strconv.Atoi(first)
		to, err2 := strconv.Atoi(last)
		if err1 != nil || err2 != nil || to < from {
			return nil, fmt.Errorf("the kernel's list of processors %q is not understood", list)
		}
		for cpu := from; cpu <= to; cpu++ {
			cpus = append(cpus, cpu)
		}
	}
	return cpus, nil
}

// totalMemory reads MemTotal, in MiB, of the host or of one cell.
func totalMemory(meminfo string) (int64, error) {
	for line := range strings.Lines(meminfo) {
		fields := strings.Fields(line)
		if n := len(fields); n >= 3 && fields[n-3] == "MemTotal:" && fields[n-1] == "kB" {
			kib, err := strconv.ParseInt(fields[n-2], 10, 64)
			return kib / 1024, err
		}
	}
	return 0, errors.New("/proc/meminfo has no MemTotal")
}

// readCells returns the NUMA cells in order, or none on a kernel that does not know of NUMA.
func readCells(root fs.FS) ([]driver.NUMACell, error) {
	const nodes = "sys/devices/system/node"
	dirs, err := fs.Glob(root, nodes+"/node[0-9]*")
	if err != nil {
		return nil, err
	}
	var cells []driver.NUMACell
	for _, dir := range dirs {
		id, err := strconv.Atoi(strings.TrimPrefix(path.Base(dir), "node"))
		if err != nil {
			continue
		}
		cell := driver.NUMACell{ID: id}
		list, err := readLine(root, dir+"/cpulist")
		if err != nil {
			return nil, err
		}
		if cell.CPUs, err = parseCPUs(list); err != nil {
			return nil, err
		}
		meminfo, err := fs.ReadFile(root, dir+"/meminfo")
		if err != nil {
			return nil, err
		}
		if cell.MemoryMiB, err = totalMemory(string(meminfo)); err != nil {
			return nil, err
		}
		if cell.Pages, err = readPages(root, dir, cell.MemoryMiB); err != nil {
			return nil, err
		}
		if cell.Siblings, err = readSiblings(root, cell.CPUs); err != nil {
			return nil, err
		}
		cells = append(cells, cell)
	}
	slices.SortFunc(cells, func(a, b driver.NUMACell) int { return cmp.Compare(a.ID, b.ID) })
	return cells, nil
}

// smallPageKiB is the page size of x86_64 without huge pages.
const smallPageKiB = 4

// readPages counts a cell's huge pages; the memory that is not set aside for them is small pages.
func readPages(root fs.FS, dir string, memoryMiB int64) ([]driver.MemoryPages, error) {
	dirs, err := fs.Glob(root, dir+"/hugepages/hugepages-*kB")
	if err != nil {
		return nil, err
	}
	small := memoryMiB * 1024
	var pages []driver.MemoryPages
	for _, dir := range dirs {
		size, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimPrefix(path.Base(dir), "hugepages-"), "kB"), 10,
			64)
		if err != nil {
			return nil, err
		}
		p := driver.MemoryPages{SizeKiB: size}
		if p.Total, err = readNumber(root, dir+"/nr_hugepages"); err != nil {
			return nil, err
		}
		if p.Free, err = readNumber(root, dir+"/free_hugepages"); err != nil {
			return nil, err
		}
		small -= size * p.Total
		pages = append(pages, p)
	}
	pages = append(pages, driver.MemoryPages{SizeKiB: smallPageKiB, Total: max(small, 0) / smallPageKiB})
	slices.SortFunc(pages, func(a, b driver.MemoryPages) int { return cmp.Compare(a.SizeKiB, b.SizeKiB) })
	return pages, nil
}

// readSiblings groups the processors of a cell by core. It returns nil when no core has two.
func readSiblings(root fs.FS, cpus []int) ([][]int, error) {
	var groups [][]int
	shared := false
	for _, cpu := range cpus {
		list, err := readLine(root, fmt.Sprintf("sys/devices/system/cpu/cpu%d/topology/thread_siblings_list", cpu))
		if errors.Is(err, fs.ErrNotExist) {
			continue // it went offline
		}
		if err != nil {
			return nil, err
		}
		group, err := parseCPUs(list)
		if err != nil {
			return nil, err
		}
		if len(group) > 0 && group[0] == cpu { // one group for each core, not one for each processor
			groups = append(groups, group)
			shared = shared || len(group) > 1
		}
	}
	if !shared {
		return nil, nil
	}
	return groups, nil
}

// systemClasses are the PCI classes of bridges and of the board's own parts, which no guest can be
// given.
var systemClasses = []string{"0x05", "0x06", "0x08", "0x0b"}

// readDevices lists the PCI devices in order of their addresses.
func readDevices(root fs.FS) ([]driver.HostDevice, error) {
	dirs, err := fs.Glob(root, "sys/bus/pci/devices/*")
	if err != nil {
		return nil, err
	}
	var devices []driver.HostDevice
	for _, dir := range dirs {
		class, err := readLine(root, dir+"/class")
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was unplugged
		}
		if err != nil {
			return nil, err
		}
		if len(class) < 4 || slices.Contains(systemClasses, class[:4]) {
			continue
		}
		device, err := readDevice(root, dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		devices = append(devices, *device)
	}
	return devices, nil
}

func readDevice(root fs.FS, dir string) (*driver.HostDevice, error) {
	d := &driver.HostDevice{Address: path.Base(dir), Type: driver.HostDevicePCI, Cell: -1}
	var err error
	if d.Vendor, err = readLine(root, dir+"/vendor"); err != nil {
		return nil, err
	}
	if d.Product, err = readLine(root, dir+"/device"); err != nil {
		return nil, err
	}
	d.Vendor, d.Product = strings.TrimPrefix(d.Vendor, "0x"), strings.TrimPrefix(d.Product, "0x")
	if cell, err := readNumber(root, dir+"/numa_node"); err == nil {
		d.Cell = int(cell)
	}
	if parent, err := fs.ReadLink(root, dir+"/physfn"); err == nil {
		d.Type, d.Parent = driver.HostDeviceVF, path.Base(parent)
	} else if functions, err := readNumber(root, dir+"/sriov_totalvfs"); err == nil && functions > 0 {
		d.Type = driver.HostDevicePF
	}
	types, err := fs.Glob(root, dir+"/mdev_supported_types/*")
	if err != nil {
		return nil, err
	}
	for _, dir := range types {
		available, err := readNumber(root, dir+"/available_instances")
		if err != nil {
			return nil, err
		}
		d.MediatedTypes = append(d.MediatedTypes, driver.MediatedType{Name: path.Base(dir), Available: int(available)})
	}
	return d, nil
}
