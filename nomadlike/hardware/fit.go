package hardware

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// Rules are the cluster's settings that Fit follows.
type Rules struct {
	CPURatio    float64 // overcommit of the shared processors of a cell
	MemoryRatio float64 // overcommit of a cell's memory by guests that ask for no page size
	Aliases     map[string][]Selector
}

// maxCellSets limits the sets of host cells that Fit tries for the affinity of devices. Hosts of up
// to 12 cells have fewer.
const maxCellSets = 1024

// Fit chooses processors, memory and devices of a host that u does not hold. Each cell of the guest
// gets another cell of the host, the emptiest first. The error says what the host lacks. t may be
// nil.
func Fit(r *Request, t *Topology, u *Usage, rules Rules) (*Assignment, error) {
	if t == nil {
		t = &Topology{}
	}
	f := &fitter{r, t, u, rules}
	if err := FitDevices(r, t, u, rules); err != nil {
		return nil, err
	}
	if r.Cells == nil {
		return &Assignment{Devices: f.devices(nil, false)}, nil
	}
	if len(r.Cells) > len(t.Cells) {
		return nil, fmt.Errorf("needs %d NUMA cells, the host reports %d", len(r.Cells), len(t.Cells))
	}
	err := errors.New("the host has no memory pages of the requested size")
	for _, size := range f.pageSizes() {
		var a *Assignment
		if a, err = f.withPages(size); err == nil {
			return a, nil
		}
	}
	return nil, err
}

type fitter struct {
	*Request
	host  *Topology
	usage *Usage
	rules Rules
}

// pageSizes returns the sizes to try, the largest first. 0 is the smallest without a wish.
func (f *fitter) pageSizes() (sizes []int64) {
	if f.PageSizeKiB == 0 {
		return []int64{0}
	}
	for _, c := range f.host.Cells {
		for i, p := range c.Pages {
			if want := f.PageSizeKiB; p.Total > 0 && (want == p.SizeKiB || want == pagesAny ||
				want == pagesSmall && i == 0 || want == pagesLarge && i > 0) {
				sizes = append(sizes, p.SizeKiB)
			}
		}
	}
	slices.Sort(sizes)
	slices.Reverse(sizes)
	return slices.Compact(sizes)
}

// withPages fits the request with one page size.
func (f *fitter) withPages(size int64) (*Assignment, error) {
	cells := f.emptiestFirst()
	choices := make([][]*pinning, len(f.Cells)) // by guest cell and host cell; nil if it does not fit
	why := errors.New("too few NUMA cells have room")
	for g := range f.Cells {
		var first error
		for _, c := range cells {
			p, err := f.inCell(g, c, size)
			if choices[g] = append(choices[g], p); first == nil && err != nil {
				first = fmt.Errorf("NUMA cell %d: %w", c.ID, err)
			}
		}
		why = cmp.Or(first, why)
	}
	among := func(set []int) []int {
		return match(len(f.Cells), set, func(g, h int) bool { return choices[g][h] != nil })
	}
	chosen := among(span(0, len(cells)))
	if chosen == nil {
		return nil, why
	}
	var devices []AssignedDevice
	if f.needsDevices() {
		if chosen, devices = f.nearDevices(cells, chosen, among); chosen == nil {
			return nil, errors.New("no NUMA cells with room have the requested devices")
		}
	}
	a := &Assignment{PageSizeKiB: size, HugePages: size > cells[chosen[0]].Pages[0].SizeKiB, Devices: devices,
		Realtime: f.Realtime, SharedEmulator: f.Emulator == "share"}
	for g, h := range chosen {
		want, p := f.Cells[g], choices[g][h]
		c := GuestCell{HostCell: cells[h].ID, CPUs: want.CPUs, MemoryMiB: want.MemoryMiB}
		for _, cpu := range want.CPUs {
			pin := Floating
			if i, ok := slices.BinarySearch(want.Dedicated, cpu); ok {
				pin = p.pins[i]
			}
			c.Pins = append(c.Pins, pin)
		}
		a.Cells, a.Idle = append(a.Cells, c), append(a.Idle, p.idle...)
		a.EmulatorCPUs = append(a.EmulatorCPUs, p.emulator...)
	}
	if f.keepThreads != 1 {
		a.ThreadsPerCore = cmp.Or(f.keepThreads, f.threadsPerCore(a))
	}
	return a, nil
}

// emptiestFirst returns the host's cells by their free dedicated processors, if the guest needs
// any, and then by the memory that guests hold.
func (f *fitter) emptiestFirst() []*Cell {
	_, pinned := f.SharedCPUs()
	var cells []*Cell
	load := map[*Cell][2]int64{}
	for i := range f.host.Cells {
		c := &f.host.Cells[i]
		l := [2]int64{0, f.usage.MemoryMiB(c.ID, 0)}
		if pinned {
			l[0] = -int64(len(f.usage.FreeCPUs(c.Dedicated())))
		}
		for _, p := range c.Pages {
			l[1] += f.usage.MemoryMiB(c.ID, p.SizeKiB)
		}
		cells, load[c] = append(cells, c), l
	}
	slices.SortStableFunc(cells, func(a, b *Cell) int {
		return cmp.Or(cmp.Compare(load[a][0], load[b][0]), cmp.Compare(load[a][1], load[b][1]))
	})
	return cells
}

// pinning has the dedicated processors for one cell of the guest.
type pinning struct{ pins, idle, emulator []int }

// inCell fits the guest's cell g into a cell of the host.
func (f *fitter) inCell(g int, c *Cell, size int64) (*pinning, error) {
	want := f.Cells[g]
	if err := f.memoryFits(want.MemoryMiB, c, size); err != nil {
		return nil, err
	}
	shared, held := len(want.CPUs)-len(want.Dedicated), f.usage.held[item{kind: sharedCPUs, number: c.ID}]
	if shared > c.SharedCount || shared > 0 && float64(held+int64(shared)) > float64(c.SharedCount)*f.rules.CPURatio {
		return nil, fmt.Errorf("needs %d shared CPUs, it has %d for %d VCPUs", shared, c.SharedCount, held)
	}
	p := f.pin(len(want.Dedicated), c)
	free, need := f.usage.FreeCPUs(c.Dedicated()), len(want.Dedicated)
	if g == 0 && f.Emulator == "isolate" {
		need++
		if p != nil {
			rest := without(without(free, p.pins), p.idle)
			p.emulator = rest[:min(1, len(rest))]
		}
	}
	if p != nil && len(p.pins)+len(p.emulator) == need {
		return p, nil
	}
	if len(free) < need {
		return nil, fmt.Errorf("needs %d dedicated CPUs, %d are free", need, len(free))
	}
	return nil, fmt.Errorf("the %d free dedicated CPUs are not on cores as the guest's threads need them", len(free))
}

func (f *fitter) memoryFits(want int64, c *Cell, size int64) error {
	i := slices.IndexFunc(c.Pages, func(p Pages) bool { return size == 0 || p.SizeKiB == size })
	if i < 0 || size > 0 && want<<10%size != 0 {
		return fmt.Errorf("%d MiB cannot be made of its pages of %d KiB", want, size)
	}
	total, held := c.Pages[i].Total*c.Pages[i].SizeKiB>>10, f.usage.MemoryMiB(c.ID, 0)
	if i > 0 {
		held = f.usage.MemoryMiB(c.ID, size)
	}
	ratio := 1.0
	if size == 0 {
		ratio = f.rules.MemoryRatio
	}
	if want > total || float64(held+want) > float64(total)*ratio {
		return fmt.Errorf("needs %d MiB in pages of %d KiB, %d of %d MiB are in use", want, c.Pages[i].SizeKiB, held,
			total)
	}
	return nil
}

// pin chooses n dedicated processors of a cell by the thread policy, or returns nil.
func (f *fitter) pin(n int, c *Cell) *pinning {
	p := &pinning{}
	var cores [][]int // the free processors of each core
	for _, core := range c.Cores {
		free := f.usage.FreeCPUs(core.CPUs)
		whole := !core.Partial && len(free) > 0 && len(free) == len(core.CPUs)
		if f.ThreadPolicy == "isolate" && whole && len(p.pins) < n {
			p.pins, p.idle = append(p.pins, free[0]), append(p.idle, free[1:]...)
		} else if f.ThreadPolicy != "isolate" && (len(free) > 1 || len(free) == 1 && f.ThreadPolicy != "require") {
			cores = append(cores, free)
		}
	}
	if len(cores) > 0 && n > 0 {
		p.pins = f.pack(n, cores)
	}
	if len(p.pins) < n {
		return nil
	}
	return p
}

// pack takes n processors, the same number from each core if it can. It returns fewer if it fails.
func (f *fitter) pack(n int, cores [][]int) []int {
	// Cores that are partly in use come first, so that whole ones remain.
	slices.SortStableFunc(cores, func(a, b []int) int { return len(a) - len(b) })
	inGroups := func(threads int) (pins []int) {
		for _, free := range cores {
			for ; len(free) >= threads && len(pins)+threads <= n; free = free[threads:] {
				pins = append(pins, free[:threads]...)
			}
		}
		return pins
	}
	if f.keepThreads > 0 {
		return inGroups(f.keepThreads)
	}
	for threads := len(cores[len(cores)-1]); ; threads-- {
		if pins := inGroups(threads); len(pins) == n || threads == 1 {
			return pins
		}
	}
}

// threadsPerCore returns the largest number of consecutive processors that share a core throughout
// the guest, or 0 if it is below 2.
func (f *fitter) threadsPerCore(a *Assignment) int {
	hostCore, guestCore := map[int]int{}, map[int]int{} // a core is named by its first processor
	for _, c := range f.host.Cells {
		for _, core := range c.Cores {
			for _, cpu := range core.CPUs {
				hostCore[cpu] = core.CPUs[0]
			}
		}
	}
	for _, c := range a.Cells {
		for i, pin := range c.Pins {
			if pin == Floating {
				return 0
			}
			guestCore[c.CPUs[i]] = hostCore[pin]
		}
	}
	threads := len(guestCore)
	for cpu := 1; cpu < len(guestCore); cpu++ {
		if guestCore[cpu] != guestCore[cpu-1] {
			threads = gcd(threads, cpu)
		}
	}
	if threads < 2 {
		return 0
	}
	return threads
}

func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// match gives each of n takers another one of the offers that suits it, and returns them by taker.
// It returns nil only if there is no way. Earlier offers are preferred.
func match(n int, offers []int, suits func(taker, offer int) bool) []int {
	chosen, owner := make([]int, n), map[int]int{}
	var take func(taker int, tried map[int]bool) bool
	take = func(taker int, tried map[int]bool) bool {
		for _, displace := range []bool{false, true} {
			for _, o := range offers {
				other, taken := owner[o]
				if taken != displace || tried[o] || !suits(taker, o) {
					continue
				}
				if tried[o] = true; !taken || take(other, tried) {
					chosen[taker], owner[o] = o, taker
					return true
				}
			}
		}
		return false
	}
	for taker := range n {
		if !take(taker, map[int]bool{}) {
			return nil
		}
	}
	return chosen
}
