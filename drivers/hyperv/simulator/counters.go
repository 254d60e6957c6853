package simulator

import (
	"fmt"
	"strings"
	"time"
)

const (
	logicalProcessorCounters = "Win32_PerfRawData_HvStats_HyperVHypervisorLogicalProcessor"
	virtualProcessorCounters = "Win32_PerfRawData_HvStats_HyperVHypervisorVirtualProcessor"
	diskCounters             = "Win32_PerfRawData_Counters_HyperVVirtualStorageDevice"
	adapterCounters          = "Win32_PerfRawData_NvspNicStats_HyperVVirtualNetworkAdapter"

	millisecond = int(time.Millisecond / guessCounterUnit)
)

// counter returns an object whose values grow by their rates in each millisecond that has begun.
func (h *Host) counter(class, name string, since *time.Time, rates map[string]int) *object {
	o := h.newObject(class, props{"Name": name})
	o.live = func(p props) {
		for name, rate := range rates {
			p[name] = uint64(time.Since(*since).Milliseconds()+1) * uint64(rate)
		}
	}
	return o
}

func (h *Host) addHardware() {
	c := &h.config
	h.addFixed("Win32_OperatingSystem", props{
		"CSName": c.Name, "Caption": "Simulated Windows Server", "Version": c.Version,
		"BuildNumber":            c.Version[strings.LastIndex(c.Version, ".")+1:],
		"TotalVisibleMemorySize": uint64(c.MemoryMiB << 10),
	}).live = func(p props) {
		p.set(props{"FreePhysicalMemory": max(0, h.freeMiB(nil)) << 10, "LastBootUpTime": datetime(h.booted)})
	}
	h.addFixed("Win32_ComputerSystem", props{"Name": c.Name, "Domain": "example.org", "PartOfDomain": !c.Workgroup})
	sockets := 2 - c.VCPUs%2
	for i := range sockets {
		h.addFixed("Win32_Processor", props{
			"DeviceID": fmt.Sprint("CPU", i), "Name": "Simulated processor", "Manufacturer": c.Vendor,
			"Architecture": 9, "MaxClockSpeed": 2400,
			"NumberOfCores": c.VCPUs / sockets, "NumberOfLogicalProcessors": c.VCPUs / sockets,
		})
	}
	processors := func(name string, n int) {
		h.fixed = append(h.fixed, h.counter(logicalProcessorCounters, name, &h.booted, map[string]int{
			"PercentGuestRunTime": n * millisecond / 5, "PercentHypervisorRunTime": n * millisecond / 20,
			"PercentIdleTime": n * millisecond * 3 / 4,
		}))
	}
	for i := range c.VCPUs {
		processors(fmt.Sprint("Hv LP ", i), 1)
	}
	processors(guessTotalCounter, c.VCPUs)
}

var separators = strings.NewReplacer(`\`, guessPathSeparator, "/", guessPathSeparator)

func (h *Host) countersOf(v *vm) (all []*object) {
	add := func(class, name string, rates map[string]int) {
		all = append(all, h.counter(class, name, &v.started, rates))
	}
	name := v.system.name()
	for i := range v.config.quantity(processor) {
		add(virtualProcessorCounters, fmt.Sprint(name, ":Hv VP ", i), map[string]int{
			"PercentTotalRunTime": millisecond / 10,
		})
	}
	for _, disk := range v.config.all(hardDisk, dvd) {
		add(diskCounters, separators.Replace(disk.first("HostResource")), map[string]int{
			"ReadCount": 2, "ReadBytesPersec": 8192, "WriteCount": 1, "WriteBytesPersec": 4096, "ErrorCount": 0,
		})
	}
	for _, nic := range v.config.all(adapter) {
		_, guid, _ := strings.Cut(nic.id(), `\`)
		add(adapterCounters, fmt.Sprintf(guessAdapterCounter, name, nic.name(), v.id, guid), map[string]int{
			"PacketsReceivedPersec": 2, "BytesReceivedPersec": 2000, "PacketsSentPersec": 1, "BytesSentPersec": 1000,
			"DroppedPacketsIncomingPersec": 0, "DroppedPacketsOutgoingPersec": 0,
		})
	}
	return all
}
