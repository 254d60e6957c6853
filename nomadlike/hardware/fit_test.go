package hardware

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

var testRules = Rules{CPURatio: 2, MemoryRatio: 1, Aliases: map[string][]Selector{"any": {{}},
	"gpu": {{Vendor: "10de"}}, "pf": {{Type: "pf"}}, "vf": {{Type: "vf"}}}}

// host returns a topology whose first core in each cell is shared. Each cell has 4096 MiB in small
// and 1024 MiB in huge pages. The last cell has a GPU, and the first one the other devices.
func host(cells, cores, threads int) *Topology {
	t := &Topology{Devices: []Device{{Address: "gpu", Vendor: "10de", Type: "pci", Cell: cells - 1},
		{Address: "pf", Type: "pf"}, {Address: "vf0", Type: "vf", Parent: "pf"}, {Address: "vf1", Type: "vf", Parent: "pf"},
		{Address: "split", Type: "pci", MediatedType: "m", Slots: 2}}}
	for id := range cells {
		cpus := span(id*cores*threads, (id+1)*cores*threads)
		offer := Offer{Dedicated: cpus[threads:]}
		t.Cells = append(t.Cells, offer.Cell(id, cpus, slices.Collect(slices.Chunk(cpus, threads)),
			[]Pages{{4, 1 << 20}, {2048, 512}}))
	}
	return t
}

func request(t require.TestingT, settings string) *Request {
	r, err := Parse(input(settings))
	require.NoError(t, err)
	return r
}

func TestFit(t *testing.T) {
	t.Parallel()
	const pinned = "hw:cpu_policy=dedicated "
	fit := func(h *Topology, settings string) *Assignment {
		a, err := Fit(request(t, settings), h, &Usage{}, testRules)
		require.NoError(t, err, settings)
		return a
	}
	a := fit(host(1, 4, 2), pinned+"hw:emulator_threads_policy=isolate hw:mem_page_size=any")
	require.Equal(t, &Assignment{Cells: []GuestCell{{0, []int{0, 1, 2, 3}, []int{2, 3, 4, 5}, 1024}},
		EmulatorCPUs: []int{6}, ThreadsPerCore: 2, PageSizeKiB: 2048, HugePages: true}, a)

	a = fit(host(1, 5, 2), pinned+"hw:cpu_thread_policy=isolate")
	require.Equal(t, [][]int{{2, 4, 6, 8}, {3, 5, 7, 9}}, [][]int{a.Cells[0].Pins, a.Idle})

	require.Equal(t, 2, fit(host(3, 4, 2), pinned+"pci_passthrough:alias=gpu:1").Cells[0].HostCell)
	// The first alias must leave the GPU to the second.
	require.Len(t, fit(host(1, 2, 1), "pci_passthrough:alias=any:2,gpu:1").Devices, 3)
	fit(host(2, 4, 2), pinned+"pci_passthrough:alias=gpu:1,vf:1 hw:pci_numa_affinity_policy=preferred")

	for settings, want := range map[string]string{
		pinned + "hw:cpu_thread_policy=require":     "not on cores",
		pinned + "pci_passthrough:alias=gpu:1,vf:1": "no NUMA cells with room have the requested devices",
		"pci_passthrough:alias=pf:1,vf:1":           "too few free devices for pf:1, vf:1",
		"pci_passthrough:alias=other:1":             "PCI alias other is not defined",
		"resources:VGPU=3":                          "too few free devices for VGPU:3",
		"hw:numa_nodes=4":                           "needs 4 NUMA cells, the host reports 2",
		"hw:numa_nodes=1":                           "needs 4 shared CPUs",
		"hw:mem_page_size=1GB":                      "no memory pages",
	} {
		_, err := Fit(request(t, settings), host(2, 5, 1), &Usage{}, testRules)
		require.ErrorContains(t, err, want, settings)
	}
}

func TestLikeKeepsTheShape(t *testing.T) {
	t.Parallel()
	r := request(t, "hw:cpu_policy=dedicated hw:mem_page_size=any")
	source, err := Fit(r, host(1, 3, 2), &Usage{}, testRules)
	require.NoError(t, err)

	a, err := Fit(r.Like(source), host(1, 2, 4), &Usage{}, testRules)
	require.NoError(t, err)
	require.Equal(t, 2, a.ThreadsPerCore)
	_, err = Fit(r.Like(source), host(1, 8, 1), &Usage{}, testRules)
	require.ErrorContains(t, err, "not on cores")

	var u Usage
	u.Add(source) // takes all huge pages
	_, err = Fit(r.Like(source), host(1, 8, 2), &u, testRules)
	require.ErrorContains(t, err, "in pages of 2048 KiB")
	_, err = Fit(r, host(1, 8, 2), &u, testRules)
	require.NoError(t, err)
}

func anyRequest(t *rapid.T) *Request {
	pick := func(from ...string) string { return rapid.SampledFrom(from).Draw(t, "setting") + " " }
	pinned := "hw:cpu_policy=dedicated "
	in := input(pick("", "hw:cpu_policy=mixed hw:cpu_dedicated_mask=^0", pinned, pinned+"hw:cpu_thread_policy=isolate",
		pinned+"hw:cpu_thread_policy=require", pinned+"hw:emulator_threads_policy=isolate") +
		pick("hw:numa_nodes=1", "hw:numa_nodes=2") + pick("", "hw:mem_page_size=large", "hw:mem_page_size=any") +
		pick("", "", "resources:VGPU=1", "pci_passthrough:alias=any:1", "pci_passthrough:alias=pf:1"))
	in.VCPUs, in.MemoryMiB = 2*rapid.IntRange(1, 3).Draw(t, "vcpus"), 256*rapid.Int64Range(1, 8).Draw(t, "memory")
	r, err := Parse(in)
	require.NoError(t, err)
	return r
}

// While guests come and go, each gets what it asked for, and nothing is given twice.
func TestNothingIsGivenTwice(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		cores, threads := rapid.IntRange(2, 8).Draw(t, "cores"), rapid.IntRange(1, 4).Draw(t, "threads")
		h := host(rapid.IntRange(1, 4).Draw(t, "cells"), cores, threads)
		var guests []*Assignment
		for range 20 {
			if i := rapid.IntRange(0, 20).Draw(t, "leaves"); i < len(guests) {
				guests = slices.Delete(guests, i, i+1)
			}
			var u Usage
			for _, a := range guests {
				u.Add(a)
			}
			r := anyRequest(t)
			a, err := Fit(r, h, &u, testRules)
			if err != nil {
				continue
			}
			checkAssignment(t, r, h, a)
			guests = append(guests, a)
			checkLimits(t, guests, threads)
		}
	})
}

func checkAssignment(t *rapid.T, r *Request, h *Topology, a *Assignment) {
	require.Len(t, a.Cells, len(r.Cells))
	require.Len(t, a.Devices, len(r.Devices)+r.VGPUs)
	require.Equal(t, r.Emulator == "isolate", len(a.EmulatorCPUs) == 1)
	require.True(t, len(a.Cells) == 1 || a.Cells[0].HostCell != a.Cells[1].HostCell)
	for g, c := range a.Cells {
		for i, cpu := range c.CPUs {
			require.Equal(t, slices.Contains(r.Cells[g].Dedicated, cpu),
				slices.Contains(h.Cells[c.HostCell].Dedicated(), c.Pins[i]))
		}
	}
}

// checkLimits counts what guests hold without the help of Usage.
func checkLimits(t *rapid.T, guests []*Assignment, threads int) {
	held := map[string]int{}
	take := func(n, limit int, what ...any) {
		name := fmt.Sprintln(what...)
		held[name] += n
		require.LessOrEqual(t, held[name], limit, name)
	}
	for _, a := range guests {
		for _, cpu := range slices.Concat(a.Idle, a.EmulatorCPUs) {
			take(1, 1, "cpu", cpu)
		}
		for _, c := range a.Cells {
			limit := map[bool]int{false: 4096, true: 1024}[a.HugePages]
			take(int(c.MemoryMiB), limit, "memory", c.HostCell, a.HugePages)
			for _, pin := range c.Pins {
				if pin == Floating {
					take(1, 2*threads, "shared", c.HostCell)
				} else {
					take(1, 1, "cpu", pin)
				}
			}
		}
		for _, d := range a.Devices {
			take(1, 1+len(d.MediatedType), d.Address)
			if d.Address == "pf" {
				take(1, 1, "vf0")
				take(1, 1, "vf1")
			}
		}
	}
}
