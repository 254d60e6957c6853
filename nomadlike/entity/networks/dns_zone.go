package networks

import (
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AllProjects in DNSZone.Projects stands for every project.
const AllProjects structs.ProjectID = "*"

// Limits of zones.
const (
	maxDNSZones        = 10000
	maxZoneProjects    = 1000
	maxZoneNameServers = 8
)

// DNSZone is a domain in which the names of ports and floating IPs are published. A name belongs to the
// longest zone that contains it.
type DNSZone struct {
	structs.Meta
	Name        string              `codec:"id"` // in lower case, with a final dot
	Projects    []structs.ProjectID `codec:"p,omitempty"`
	NameServers []string            `codec:"ns,omitempty"` // for the NS records; outside of the zone
}

// DNSZoneRequest creates or replaces a zone, or with Delete removes the one with the name.
type DNSZoneRequest struct {
	Zone   DNSZone `codec:"z"`
	Delete bool    `codec:"del,omitempty"`
}

var dnsZoneTable = state.NewTable("dns_zones", func(z *DNSZone) []string { return []string{z.Name} })

// GetDNSZone returns a zone, or nil.
func GetDNSZone(r state.Reader, name string) *DNSZone { return dnsZoneTable.Get(r, name) }

// DNSZones iterates over all zones by name.
func DNSZones(r state.Reader) iter.Seq[*DNSZone] { return dnsZoneTable.All(r) }

// DNSZoneOf returns the zone that a name belongs to, or nil.
func DNSZoneOf(r state.Reader, name string) *DNSZone {
	for ; name != ""; _, name, _ = strings.Cut(name, ".") {
		if z := GetDNSZone(r, name); z != nil {
			return z
		}
	}
	return nil
}

// Admits reports whether a project may publish names in the zone.
func (z *DNSZone) Admits(p structs.ProjectID) bool {
	return slices.Contains(z.Projects, AllProjects) || slices.Contains(z.Projects, p)
}

// dropFromZones takes a deleted project out of the zones that name it, and withdraws its names there.
func dropFromZones(tx *state.Txn, id structs.ProjectID) {
	named := func(z *DNSZone) bool { return slices.Contains(z.Projects, id) }
	for _, old := range slices.Collect(state.Where(DNSZones(tx), named)) {
		z := *old
		z.Projects = slices.DeleteFunc(slices.Clone(z.Projects), func(p structs.ProjectID) bool { return p == id })
		dnsZoneTable.Put(tx, &z)
		settle(tx, slices.Collect(dnsRecordTable.Scan(tx, "tree", treeKey(z.Name)...)))
	}
}

func (z *DNSZone) check() error {
	switch {
	case !ValidDNSName(z.Name):
		return structs.Errorf(structs.KindInvalid, `invalid zone %q (want a domain, for example "example.org")`, z.Name)
	case len(z.Projects) > maxZoneProjects || len(z.NameServers) > maxZoneNameServers:
		return structs.Errorf(structs.KindInvalid, "zone %s is too large (want at most %d projects and %d name "+
			"servers)", z.Name, maxZoneProjects, maxZoneNameServers)
	}
	for _, ns := range z.NameServers {
		if !ValidDNSName(ns) || strings.HasSuffix("."+ns, "."+z.Name) { // a project could take its name
			return structs.Errorf(structs.KindInvalid, "invalid name server %q (want a host name outside of %s)", ns,
				z.Name)
		}
	}
	return nil
}

// DNSZoneSet creates, replaces or removes a zone, and publishes or withdraws the names in it.
var DNSZoneSet = fsm.RegisterOnce(660, "dns-zone-set", func(tx *state.Txn, r *DNSZoneRequest) (fsm.None, error) {
	z := &r.Zone
	if err := z.check(); err != nil {
		return fsm.None{}, err
	}
	switch exists := GetDNSZone(tx, z.Name) != nil; {
	case r.Delete && !exists:
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "zone %s does not exist", z.Name)
	case r.Delete:
		dnsZoneTable.Delete(tx, z.Name)
	case !exists && state.Len(dnsZoneTable, tx) >= maxDNSZones:
		return fsm.None{}, structs.Errorf(structs.KindConflict, "there are %d zones: delete one first", maxDNSZones)
	default:
		dnsZoneTable.Put(tx, z)
	}
	settle(tx, slices.Collect(dnsRecordTable.Scan(tx, "tree", treeKey(z.Name)...)))
	return fsm.None{}, nil
})
