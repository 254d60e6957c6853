package api

// HostHardware is what a host offers to instances that ask for more than amounts. Sets of
// processors have the form "0-3,8".
type HostHardware struct {
	Cells   []HostCell   `json:"cells"`
	Devices []HostDevice `json:"devices"`
}

// HostCell is a NUMA cell of a host.
type HostCell struct {
	ID            int         `json:"id"`
	SharedCPUs    string      `json:"shared_cpus"`
	DedicatedCPUs string      `json:"dedicated_cpus"`
	FreeCPUs      string      `json:"free_cpus"` // of the dedicated ones
	HugePages     []HugePages `json:"huge_pages"`
}

// HugePages counts the pages of one size in a cell.
type HugePages struct {
	SizeKiB int64 `json:"size_kib"`
	Total   int64 `json:"total"`
	Used    int64 `json:"used"`
}

// HostDevice is a PCI device that a host offers.
type HostDevice struct {
	Address      string `json:"address"`
	Vendor       string `json:"vendor_id"`
	Product      string `json:"product_id"`
	Cell         int    `json:"cell"` // -1 if unknown
	MediatedType string `json:"mediated_type"`
	Free         int    `json:"free"` // how many more instances can have it
}

// InstanceHardware is what an instance has inside its host.
type InstanceHardware struct {
	Cells        []InstanceCell `json:"cells"`
	EmulatorCPUs string         `json:"emulator_cpus"` // dedicated to the hypervisor's threads
	PageSizeKiB  int64          `json:"page_size_kib"` // 0 if none was asked for
	Devices      []string       `json:"devices"`       // addresses
}

// InstanceCell is a NUMA cell of a guest.
type InstanceCell struct {
	HostCell   int    `json:"host_cell"`
	VCPUs      string `json:"vcpus"`
	PinnedCPUs string `json:"pinned_cpus"` // of the host
	MemoryMiB  int64  `json:"memory_mib"`
}
