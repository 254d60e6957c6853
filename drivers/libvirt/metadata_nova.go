package libvirt

import (
	"cmp"
	"encoding/xml"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// novaNamespace is the namespace under which Ceilometer and exporters ask libvirt for Nova's element.
const novaNamespace = "http://openstack.org/xmlns/libvirt/nova/1.1"

// novaInstance is the element that Nova keeps in the metadata of a domain. The driver never reads it. The
// prefix is part of each name, because encoding/xml cannot choose one, and scripts search for it.
type novaInstance struct {
	XMLName   xml.Name `xml:"nova:instance"`
	Namespace string   `xml:"xmlns:nova,attr"`
	Package   struct {
		Version string `xml:"version,attr"`
	} `xml:"nova:package"`
	Name    string     `xml:"nova:name"`
	Created string     `xml:"nova:creationTime"`
	Flavor  novaFlavor `xml:"nova:flavor"`
	User    novaOwner  `xml:"nova:owner>nova:user"`
	Project novaOwner  `xml:"nova:owner>nova:project"`
	Root    *novaRoot  `xml:"nova:root"` // nil with a root volume
	Ports   []novaPort `xml:"nova:ports>nova:port"`
}

type novaFlavor struct {
	Name         string          `xml:"name,attr"`
	ID           string          `xml:"id,attr"`
	MemoryMiB    int64           `xml:"nova:memory"`
	RootGiB      int64           `xml:"nova:disk"`
	SwapMiB      int64           `xml:"nova:swap"`
	EphemeralGiB int64           `xml:"nova:ephemeral"`
	VCPUs        int             `xml:"nova:vcpus"`
	ExtraSpecs   []novaExtraSpec `xml:"nova:extraSpecs>nova:extraSpec"`
}

type novaExtraSpec struct {
	Name  string `xml:"name,attr"`
	Value string `xml:",chardata"`
}

type novaOwner struct {
	ID   string `xml:"uuid,attr"`
	Name string `xml:",chardata"`
}

type novaRoot struct {
	Type string `xml:"type,attr"`
	ID   string `xml:"uuid,attr"`
}

type novaPort struct {
	ID  string   `xml:"uuid,attr"`
	IPs []novaIP `xml:"nova:ip"`
}

type novaIP struct {
	Type    string `xml:"type,attr"`
	Address string `xml:"address,attr"`
	Version int    `xml:"ipVersion,attr"`
}

// novaMetadata returns Nova's element for a guest. image is the id of the image of its root disk, or "".
func novaMetadata(spec *driver.InstanceSpec, image string) (string, error) {
	const unknown = "N/A" // as in Nova
	labels := &spec.Labels
	n := novaInstance{Namespace: novaNamespace, Name: spec.Name,
		Created: cmp.Or(labels.CreatedAt, time.Now()).UTC().Format(time.DateTime),
		User:    novaOwner{spec.UserID, cmp.Or(labels.UserName, unknown)},
		Project: novaOwner{spec.ProjectID, cmp.Or(labels.ProjectName, unknown)},
		Flavor: novaFlavor{Name: labels.FlavorName, ID: labels.FlavorID, MemoryMiB: spec.MemoryMiB,
			RootGiB: spec.RootGiB, SwapMiB: spec.SwapMiB, EphemeralGiB: spec.EphemeralGiB, VCPUs: spec.VCPUs}}
	n.Package.Version = Version
	for _, key := range slices.Sorted(maps.Keys(spec.ExtraSpecs)) {
		n.Flavor.ExtraSpecs = append(n.Flavor.ExtraSpecs, novaExtraSpec{key, spec.ExtraSpecs[key]})
	}
	if image != "" && spec.RootVolume() == nil {
		n.Root = &novaRoot{"image", image}
	}
	for _, nic := range spec.Interfaces {
		n.Ports = append(n.Ports, novaPortOf(nic.ID, labels.FixedIPs))
	}
	raw, err := xml.Marshal(n)
	return string(raw), err
}

func novaPortOf(id string, all []driver.FixedIP) novaPort {
	port := novaPort{ID: id}
	for _, ip := range all {
		version := 4
		if strings.Contains(ip.Address, ":") {
			version = 6
		}
		if ip.InterfaceID == id {
			port.IPs = append(port.IPs, novaIP{"fixed", ip.Address, version})
		}
	}
	return port
}
