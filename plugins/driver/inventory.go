package driver

// Inventory is what the host has in all, before reservations and ratios.
type Inventory struct {
	VCPUs     int
	MemoryMiB int64
	DiskGiB   int64
	Cells     []NUMACell   // nil: not known
	Devices   []HostDevice // that guests can be given
}

// CPUInfo describes the host's processor.
type CPUInfo struct {
	Arch, Model, Vendor     string
	Sockets, Cores, Threads int
	Features                []string
}

// NUMACell is a group of processors and the memory that is close to them. A host without NUMA has
// one.
type NUMACell struct {
	ID        int
	CPUs      []int   // the host's numbers
	Siblings  [][]int // processors that share a core, one group for each core; nil: each has its own
	MemoryMiB int64
	Pages     []MemoryPages // one for each page size, smallest first
}

// MemoryPages counts the pages of one size. Free is 0 for the smallest size, whose free pages
// change all the time.
type MemoryPages struct {
	SizeKiB, Total, Free int64
}

// HostDeviceType tells the parts of an SR-IOV device apart.
type HostDeviceType string

const (
	HostDevicePCI HostDeviceType = "pci" // no SR-IOV
	HostDevicePF  HostDeviceType = "pf"  // physical function
	HostDeviceVF  HostDeviceType = "vf"  // virtual function
)

// HostDevice is a PCI device of the host.
type HostDevice struct {
	Address       string // such as 0000:03:00.0
	Vendor        string // four hexadecimal digits, such as 10de
	Product       string // four hexadecimal digits
	Type          HostDeviceType
	Parent        string // of a virtual function: the address of its physical function
	Cell          int    // NUMA cell; -1: not known
	MediatedTypes []MediatedType
}

// MediatedType is a kind of virtual device that a device can be split into, such as a vGPU type.
type MediatedType struct {
	Name      string // such as nvidia-35
	Available int    // how many more can be made now
}

// Placement is what the scheduler chose for a guest on its host. A driver that cannot follow a part
// of it refuses the spec with ErrNotSupported.
type Placement struct {
	CPUs        [][]int // for each processor of the guest, the host's that it may run on; nil: any
	Cells       []GuestCell
	PageSizeKiB int64 // 0: the host's smallest
	Devices     []PlacedDevice

	EmulatorCPUs   []int // the host's processors for the hypervisor's own threads; nil: all in CPUs
	RealtimeCPUs   []int // the guest's processors that run with real-time priority
	ThreadsPerCore int   // consecutive processors of the guest that share a core of the host; 0: no matter
}

// GuestCell is a NUMA cell of the guest.
type GuestCell struct {
	HostCell  int   // whose memory it gets
	CPUs      []int // the guest's numbers
	MemoryMiB int64
}

// PlacedDevice is a device of the host that the guest is given.
type PlacedDevice struct {
	Address      string // of a HostDevice
	MediatedType string // "" for the whole device, else the type of the virtual device to make on it
}
