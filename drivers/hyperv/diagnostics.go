package hyperv

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// counters returns the raw performance counters of a class whose names have the id of the instance.
// Raw counters are totals since the start of the guest, whatever their names say.
func counters[T any](ctx context.Context, g *guest, class string) ([]T, error) {
	return query[T](ctx, g.host, wmi.CIMV2, "SELECT * FROM Win32_PerfRawData_"+class+" WHERE Name LIKE "+
		wmi.Contains(g.id))
}

// Diagnostics implements driver.Driver.
func (d *Driver) Diagnostics(ctx context.Context, ref *driver.InstanceRef) (*driver.Diagnostics, error) {
	g, err := d.inspect(ctx, ref.InstanceID)
	if err != nil {
		return nil, err
	}
	st, err := g.status(ctx)
	if err = cmp.Or(g.isOn(), err); err != nil {
		return nil, err
	}
	out := &driver.Diagnostics{State: "running", UptimeSeconds: int64(g.vm.OnTimeInMilliseconds / 1000),
		MemoryMaxMiB: st.MemoryMiB, CPUs: make([]driver.CPUTime, st.VCPUs)}
	if g.vm.EnabledState == paused {
		out.State = "paused"
	}
	cpus, err := counters[struct {
		Name                string
		PercentTotalRunTime uint64 // in 100 ns
	}](ctx, g, "HvStats_HyperVHypervisorVirtualProcessor")
	for i := range out.CPUs {
		out.CPUs[i].ID = i
		for _, c := range cpus {
			if strings.HasSuffix(c.Name, fmt.Sprintf(":Hv VP %d", i)) {
				out.CPUs[i].Nanoseconds = int64(c.PercentTotalRunTime) * 100
			}
		}
	}
	if err != nil || g.record == nil {
		return out, err
	}
	if w := g.record.Hardware; w.StartMiB == w.MemoryMiB { // static memory is taken whole
		out.MemoryUsedMiB = st.MemoryMiB
	}
	return out, cmp.Or(g.countDisks(ctx, out), g.countInterfaces(ctx, out))
}

func (g *guest) countDisks(ctx context.Context, out *driver.Diagnostics) error {
	all, err := counters[struct {
		Name                                                                 string // made of the file's path
		ReadBytesPersec, WriteBytesPersec, ReadCount, WriteCount, ErrorCount uint64
	}](ctx, g, "Counters_HyperVVirtualStorageDevice")
	for _, d := range g.record.layout() {
		for _, c := range all {
			if d.File != "" && strings.HasSuffix(strings.ToLower(c.Name), d.File) {
				out.Disks = append(out.Disks, driver.DiskStats{Device: d.Role, ErrorsCount: int64(c.ErrorCount),
					ReadBytes: int64(c.ReadBytesPersec), ReadRequests: int64(c.ReadCount),
					WriteBytes: int64(c.WriteBytesPersec), WriteRequests: int64(c.WriteCount)})
			}
		}
	}
	return err
}

func (g *guest) countInterfaces(ctx context.Context, out *driver.Diagnostics) error {
	all, err := counters[struct {
		Name                                                                     string // has the adapter's
		BytesReceivedPersec, PacketsReceivedPersec, DroppedPacketsIncomingPersec uint64
		BytesSentPersec, PacketsSentPersec                                       uint64
	}](ctx, g, "NvspNicStats_HyperVVirtualNetworkAdapter")
	for _, i := range g.record.Interfaces {
		stats := driver.NICStats{MAC: i.MAC}
		for _, c := range all {
			if strings.Contains(c.Name, i.ID) {
				stats.RxBytes, stats.RxPackets = int64(c.BytesReceivedPersec), int64(c.PacketsReceivedPersec)
				stats.TxBytes, stats.TxPackets = int64(c.BytesSentPersec), int64(c.PacketsSentPersec)
				stats.RxDrops = int64(c.DroppedPacketsIncomingPersec)
			}
		}
		out.NICs = append(out.NICs, stats)
	}
	return err
}
