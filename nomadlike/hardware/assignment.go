package hardware

// Assignment is what Fit has chosen for an instance on a host. It is constant.
type Assignment struct {
	Cells []GuestCell `codec:"c,omitempty"`
	// Idle are the host's processors that stay unused, because they share a core with isolated ones.
	Idle           []int            `codec:"i,omitempty"`
	EmulatorCPUs   []int            `codec:"e,omitempty"`  // dedicated to the hypervisor's own threads
	SharedEmulator bool             `codec:"es,omitempty"` // those threads run on the shared processors
	Realtime       []int            `codec:"rt,omitempty"` // the guest's numbers
	ThreadsPerCore int              `codec:"t,omitempty"`  // consecutive processors that share a core; 0 for none
	PageSizeKiB    int64            `codec:"p,omitempty"`  // 0 if none was asked for
	HugePages      bool             `codec:"h,omitempty"`  // PageSizeKiB is not the host's smallest
	Devices        []AssignedDevice `codec:"d,omitempty"`
}

// GuestCell is a NUMA cell of a guest.
type GuestCell struct {
	HostCell  int   `codec:"h"`
	CPUs      []int `codec:"c"` // the guest's numbers
	Pins      []int `codec:"p"` // for each of CPUs the host's processor, or Floating
	MemoryMiB int64 `codec:"m"`
}

// Floating is the pin of a processor that runs on the shared processors of its host cell.
const Floating = -1

// AssignedDevice is a device of the host, or one virtual device on it.
type AssignedDevice struct {
	Address      string `codec:"a"`
	Parent       string `codec:"p,omitempty"`
	MediatedType string `codec:"m,omitempty"`
	PortID       string `codec:"port,omitempty"` // of the network port that a virtual function serves
}

// FunctionOf returns the address of the virtual function of a port, or "". a may be nil.
func (a *Assignment) FunctionOf(portID string) string {
	for i := 0; a != nil && i < len(a.Devices); i++ {
		if a.Devices[i].PortID == portID {
			return a.Devices[i].Address
		}
	}
	return ""
}

// SharedCPUs returns how many processors of the guest float, and whether any is pinned.
func (a *Assignment) SharedCPUs() (n int, pinned bool) {
	for _, c := range a.Cells {
		for _, pin := range c.Pins {
			if pin == Floating {
				n++
			} else {
				pinned = true
			}
		}
	}
	return n, pinned
}

// Usage is what assignments hold of a host. The zero value holds nothing.
type Usage struct {
	held map[item]int64
}

// item is something that an assignment can hold an amount of.
type item struct {
	kind    itemKind
	number  int // of a processor or cell
	sizeKiB int64
	address string
}

type itemKind byte

const (
	dedicatedCPU itemKind = iota // by processor
	sharedCPUs                   // by cell
	memoryMiB                    // by cell and page size, which is 0 for the smallest
	wholeDevice                  // by address
	slots                        // by address
	functions                    // by the address of their physical function
)

func (a *Assignment) items() map[item]int64 {
	all := map[item]int64{}
	var size int64
	if a.HugePages {
		size = a.PageSizeKiB
	}
	for _, c := range a.Cells {
		all[item{kind: memoryMiB, number: c.HostCell, sizeKiB: size}] += c.MemoryMiB
		for _, pin := range c.Pins {
			if pin == Floating {
				all[item{kind: sharedCPUs, number: c.HostCell}]++
			} else {
				all[item{kind: dedicatedCPU, number: pin}]++
			}
		}
	}
	for _, cpus := range [][]int{a.Idle, a.EmulatorCPUs} {
		for _, cpu := range cpus {
			all[item{kind: dedicatedCPU, number: cpu}]++
		}
	}
	for _, d := range a.Devices {
		if d.MediatedType == "" {
			all[item{kind: wholeDevice, address: d.Address}]++
		} else {
			all[item{kind: slots, address: d.Address}]++
		}
		if d.Parent != "" {
			all[item{kind: functions, address: d.Parent}]++
		}
	}
	return all
}

// Add adds what one guest holds. Several assignments are alternatives of which it uses one at a
// time, as during a resize on its host: it holds the larger amount of everything.
func (u *Usage) Add(alternatives ...*Assignment) {
	most := map[item]int64{}
	for _, a := range alternatives {
		// order-free: each item has its own maximum
		for it, n := range a.items() {
			most[it] = max(most[it], n)
		}
	}
	if u.held == nil {
		u.held = most
		return
	}
	// order-free: each item has its own sum
	for it, n := range most {
		u.held[it] += n
	}
}

// Totals returns the numbers of dedicated processors and of mediated devices that are held.
func (u *Usage) Totals() (pcpus, vgpus int) {
	// order-free: it adds whole numbers
	for it, n := range u.held {
		switch it.kind {
		case dedicatedCPU:
			pcpus += int(n)
		case slots:
			vgpus += int(n)
		}
	}
	return pcpus, vgpus
}

// FreeCPUs returns those of the host's processors that are not held.
func (u *Usage) FreeCPUs(cpus []int) (free []int) {
	for _, cpu := range cpus {
		if u.held[item{kind: dedicatedCPU, number: cpu}] == 0 {
			free = append(free, cpu)
		}
	}
	return free
}

// MemoryMiB returns the memory that is held in pages of a cell. sizeKiB is 0 for the smallest.
func (u *Usage) MemoryMiB(cell int, sizeKiB int64) int64 {
	return u.held[item{kind: memoryMiB, number: cell, sizeKiB: sizeKiB}]
}

// Free returns how many more guests can have a device. A physical function and its virtual
// functions exclude each other.
func (u *Usage) Free(d *Device) int {
	held := func(kind itemKind, address string) int { return int(u.held[item{kind: kind, address: address}]) }
	switch {
	case held(wholeDevice, d.Address) > 0 || held(wholeDevice, d.Parent) > 0:
		return 0
	case d.MediatedType != "":
		return max(0, d.Slots-held(slots, d.Address))
	case held(functions, d.Address) > 0 || held(slots, d.Address) > 0:
		return 0
	}
	return 1
}
