package ec2

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func flavorByName(c *call, name string) (*instances.Flavor, error) {
	if f := instances.FlavorByName(c.state(), name); f != nil && f.Grants(c.project) {
		return f, nil
	}
	return nil, invalid("Invalid value '%s' for InstanceType (want the name of a flavor).", name)
}

func projectFlavors(c *call) []*instances.Flavor {
	return slices.DeleteFunc(slices.Collect(instances.Flavors(c.state())),
		func(f *instances.Flavor) bool { return !f.Grants(c.project) })
}

// describedFlavor is flavorByName that also finds a deleted flavor while an instance has it, or returns nil.
// Terraform cannot read the instance otherwise.
func describedFlavor(c *call, name string) *instances.Flavor {
	if f, err := flavorByName(c, name); err == nil {
		return f
	}
	for ins := range instances.Instances(c.state(), c.project) {
		if ins.Flavor.Name == name {
			return &ins.Flavor
		}
	}
	return nil
}

type instanceTypeView struct {
	Name           string   `xml:"instanceType" filter:"instance-type"`
	Current        bool     `xml:"currentGeneration" filter:"current-generation"`
	FreeTier       bool     `xml:"freeTierEligible" filter:"free-tier-eligible"`
	BareMetal      bool     `xml:"bareMetal" filter:"bare-metal"`
	Burstable      bool     `xml:"burstablePerformanceSupported" filter:"burstable-performance-supported"`
	Hibernation    bool     `xml:"hibernationSupported" filter:"hibernation-supported"`
	DedicatedHosts bool     `xml:"dedicatedHostsSupported" filter:"dedicated-hosts-supported"`
	UsageClass     string   `xml:"supportedUsageClasses>item" filter:"supported-usage-class"`
	RootDevices    []string `xml:"supportedRootDeviceTypes>item" filter:"supported-root-device-type"`
	Virtualization string   `xml:"supportedVirtualizationTypes>item" filter:"supported-virtualization-type"`
	BootModes      []string `xml:"supportedBootModes>item" filter:"supported-boot-mode"`
	Processor      struct {
		Architectures []string `xml:"supportedArchitectures>item" filter:"processor-info.supported-architecture"`
	} `xml:"processorInfo"`
	VCPUs      int   `xml:"vCpuInfo>defaultVCpus" filter:"vcpu-info.default-vcpus"`
	Cores      int   `xml:"vCpuInfo>defaultCores" filter:"vcpu-info.default-cores,vcpu-info.valid-cores"`
	Threads    int   `xml:"vCpuInfo>defaultThreadsPerCore" filter:"vcpu-info.default-threads-per-core"`
	MemoryMiB  int64 `xml:"memoryInfo>sizeInMiB" filter:"memory-info.size-in-mib"`
	HasStorage bool  `xml:"instanceStorageSupported" filter:"instance-storage-supported"`

	Storage      *instanceStorage `xml:"instanceStorageInfo"`
	EBSOptimized string           `xml:"ebsInfo>ebsOptimizedSupport" filter:"ebs-info.ebs-optimized-support"`
	ENA          string           `xml:"networkInfo>enaSupport" filter:"network-info.ena-support"`
	Strategies   []string         `xml:"placementGroupInfo>supportedStrategies>item"`
}

type instanceTypeList struct {
	Types []instanceTypeView `xml:"instanceTypeSet>item"`
	paged
}

func describeInstanceTypes(c *call, in *struct {
	listing
	InstanceType               []string
	IncludeUnsupportedInRegion bool // there are none
}) (out instanceTypeList, err error) {
	var all []*instances.Flavor
	for _, name := range slices.Compact(slices.Sorted(slices.Values(in.InstanceType))) {
		f := describedFlavor(c, name)
		if f == nil {
			return out, refuse("InvalidInstanceType", "The following supplied instance types do not exist: [%s]", name)
		}
		all = append(all, f)
	}
	if all == nil {
		all = projectFlavors(c)
	}
	found := map[string]bool{}
	for h := range instances.Hosts(c.state()) {
		for _, name := range h.Architectures {
			found[ec2s.ArchitectureName(name)] = true
		}
	}
	out.Types, out.paged, err = page(in.listing, all, func(f *instances.Flavor) string { return f.Name },
		func(f *instances.Flavor) instanceTypeView {
			v := instanceTypeView{Name: f.Name, Current: true, UsageClass: "on-demand", Virtualization: "hvm",
				RootDevices: []string{"ebs", "instance-store"}, VCPUs: f.VCPUs, Cores: f.VCPUs,
				Threads: 1, MemoryMiB: f.MemoryMiB, HasStorage: f.EphemeralGiB > 0,
				BootModes:    []string{"legacy-bios", "uefi"},
				EBSOptimized: "unsupported", ENA: "unsupported", Strategies: []string{"cluster", "spread"}}
			if v.Processor.Architectures = slices.Sorted(maps.Keys(found)); v.HasStorage {
				v.Storage = &instanceStorage{f.EphemeralGiB}
			}
			return v
		})
	return out, err
}

type instanceStorage struct {
	GB int64 `xml:"totalSizeInGB" filter:"instance-storage-info.total-size-in-gb"`
}

type offeringView struct {
	Type         string `xml:"instanceType" filter:"instance-type"`
	LocationType string `xml:"locationType"`
	Location     string `xml:"location" filter:"location"`
}

type offeringList struct {
	Offerings []offeringView `xml:"instanceTypeOfferingSet>item"`
	paged
}

func describeOfferings(c *call, in *struct {
	listing
	LocationType string
}) (out offeringList, err error) {
	locations := []string{c.Region}
	switch in.LocationType = cmp.Or(in.LocationType, "region"); in.LocationType {
	case "region":
	case "outpost":
		locations = nil
	case "availability-zone", "availability-zone-id":
		locations = slices.Collect(maps.Keys(zones(c)))
	default:
		return out, invalid("Invalid LocationType %q (want region, availability-zone or availability-zone-id).",
			in.LocationType)
	}
	var all []offeringView
	for _, f := range projectFlavors(c) {
		for _, location := range locations {
			all = append(all, offeringView{f.Name, in.LocationType, location})
		}
	}
	out.Offerings, out.paged, err = page(in.listing, all,
		func(v offeringView) string { return v.Type + "\n" + v.Location },
		func(v offeringView) offeringView { return v })
	return out, err
}

func init() {
	rule := httpapi.Authenticated("os_compute_api:flavors")
	read("DescribeInstanceTypes", rule, describeInstanceTypes).
		differs("Instance types are the flavors, by their names.")
	read("DescribeInstanceTypeOfferings", rule, describeOfferings).differs("Each zone offers every type.")
}
