package command

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

// hostOrder compares two hosts for the list.
type hostOrder func(a, b api.Host) int

var hostOrders = map[string]hostOrder{
	"name": func(a, b api.Host) int { return compareText(a.Name, b.Name) },
	"zone": func(a, b api.Host) int { return compareText(a.Zone, b.Zone) },
	"status": func(a, b api.Host) int {
		return compareText(yesNo(a.Schedulable)+hostState(&a), yesNo(b.Schedulable)+hostState(&b))
	},
	"instances": func(a, b api.Host) int { return cmp.Compare(b.Instances, a.Instances) },
	"vcpus":     fullestFirst(func(r api.Resources) int64 { return r.VCPUs }),
	"memory":    fullestFirst(func(r api.Resources) int64 { return r.MemoryMiB }),
	"disk":      fullestFirst(func(r api.Resources) int64 { return r.DiskGiB }),
}

// fullestFirst orders hosts by the used share of a resource.
func fullestFirst(amount func(api.Resources) int64) hostOrder {
	share := func(h api.Host) float64 { return float64(amount(h.Used)) / float64(max(1, amount(h.Capacity))) }
	return func(a, b api.Host) int { return cmp.Compare(share(b), share(a)) }
}

func (o *hostOrder) set(key string) error {
	if *o = hostOrders[key]; *o == nil {
		return fmt.Errorf("want one of %s", joined(slices.Sorted(maps.Keys(hostOrders))))
	}
	return nil
}

func (o *hostOrder) sort(hosts []api.Host) {
	slices.SortFunc(hosts, func(a, b api.Host) int { return cmp.Or((*o)(a, b), compareText(a.Name, b.Name)) })
}

// printHostTotals prints the sums over all hosts, and over those that take new instances.
func printHostTotals(w io.Writer, hosts []api.Host) {
	open := slices.DeleteFunc(slices.Clone(hosts), func(h api.Host) bool { return !h.Schedulable })
	_, _ = fmt.Fprintln(w)
	table(w, [][]string{{"Total", "Hosts", "Instances", "VCPUs", "Memory MiB", "Disk GiB"},
		hostTotalRow("all", hosts), hostTotalRow("schedulable", open)})
}

func hostTotalRow(name string, hosts []api.Host) []string {
	var sum api.Host
	for _, h := range hosts {
		sum.Instances += h.Instances
		addResources(&sum.Used, h.Used)
		addResources(&sum.Capacity, h.Capacity)
	}
	return []string{name, fmt.Sprint(len(hosts)), fmt.Sprint(sum.Instances), used(sum.Used.VCPUs, sum.Capacity.VCPUs),
		used(sum.Used.MemoryMiB, sum.Capacity.MemoryMiB), used(sum.Used.DiskGiB, sum.Capacity.DiskGiB)}
}

func addResources(sum *api.Resources, r api.Resources) {
	sum.VCPUs += r.VCPUs
	sum.MemoryMiB += r.MemoryMiB
	sum.DiskGiB += r.DiskGiB
}
