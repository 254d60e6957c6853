package ec2

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// zones returns for each availability zone whether one of its hosts is enabled.
func zones(c *call) map[string]bool {
	all := map[string]bool{}
	for h := range instances.Hosts(c.state()) {
		all[h.Zone] = all[h.Zone] || !h.Disabled
	}
	return all
}

type regionView struct {
	Name     string `xml:"regionName" filter:"region-name"`
	Endpoint string `xml:"regionEndpoint" filter:"endpoint"`
	OptIn    string `xml:"optInStatus" filter:"opt-in-status"`
}

type regionList struct {
	Regions []regionView `xml:"regionInfo>item"`
}

func describeRegions(c *call, in *struct {
	listing
	RegionName []string
	AllRegions bool // there are no others
}) (out regionList, err error) {
	for _, name := range in.RegionName {
		if name != c.Region {
			return out, invalid("Invalid region: [%s]", name)
		}
	}
	out.Regions, _, err = page(in.listing, []string{c.Region}, itself, func(name string) regionView {
		return regionView{name, c.request.Host, "opt-in-not-required"}
	})
	return out, err
}

func itself(s string) string { return s }

type zoneView struct {
	Name        string   `xml:"zoneName" filter:"zone-name"`
	ID          string   `xml:"zoneId" filter:"zone-id"`
	State       string   `xml:"zoneState" filter:"state"`
	Type        string   `xml:"zoneType" filter:"zone-type"`
	Region      string   `xml:"regionName" filter:"region-name"`
	Group       string   `xml:"groupName" filter:"group-name,group-long-name"`
	BorderGroup string   `xml:"networkBorderGroup" filter:"network-border-group"`
	OptIn       string   `xml:"optInStatus" filter:"opt-in-status"`
	Messages    []string `xml:"messageSet>item"`
}

type zoneList struct {
	Zones []zoneView `xml:"availabilityZoneInfo>item"`
	paged
}

func describeZones(c *call, in *struct {
	listing
	ZoneName, ZoneID     []string
	AllAvailabilityZones bool // there are no others
}) (out zoneList, err error) {
	all, names := zones(c), slices.Compact(slices.Sorted(slices.Values(append(in.ZoneName, in.ZoneID...))))
	for _, name := range names {
		if _, ok := all[name]; !ok {
			return out, invalid("Invalid availability zone: [%s]", name)
		}
	}
	if len(names) == 0 {
		names = slices.Collect(maps.Keys(all))
	}
	out.Zones, out.paged, err = page(in.listing, names, itself, func(name string) zoneView {
		state := map[bool]string{true: "available", false: "unavailable"}[all[name]]
		return zoneView{name, name, state, "availability-zone", c.Region, c.Region, c.Region, "opt-in-not-required",
			nil}
	})
	return out, err
}

// namedZone returns the zone that a request gives by its name or by its id, which is the same text.
func namedZone(name, id string) (string, error) {
	if name != "" && id != "" && name != id {
		return "", combination("AvailabilityZone and AvailabilityZoneId name different zones.")
	}
	return cmp.Or(name, id), nil
}

func init() {
	rule := httpapi.Authenticated("os_compute_api:os-availability-zone:list")
	read("DescribeRegions", rule, describeRegions)
	read("DescribeAvailabilityZones", rule, describeZones).
		differs("Zones have Compute's names, which are also their ids.")
}

func checkZone(c *call, name string) error {
	if _, ok := zones(c)[name]; !ok {
		return invalid("Invalid availability zone: [%s] (want %s)", name, strings.Join(zoneNames(c), " or "))
	}
	return nil
}

// zoneNames returns the zones, those with an enabled host first.
func zoneNames(c *call) []string {
	all := zones(c)
	rank := map[bool]int{false: 1}
	return slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(rank[all[a]]-rank[all[b]], strings.Compare(a, b))
	})
}
