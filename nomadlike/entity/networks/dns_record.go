package networks

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Reasons for refusing a name.
const (
	ReasonNameTaken   Reason = "DuplicateRecordSet"
	ReasonZoneRefuses Reason = "DNSZoneNotAllowed"
)

// DNSRecord has the addresses that a port or a floating IP wants under a name. It follows from its source,
// whether or not the name is in a zone. The published records of a name belong to one project.
type DNSRecord struct {
	structs.Meta
	SourceID  string            `codec:"id"`
	Name      string            `codec:"n"` // in lower case, with a final dot
	ProjectID structs.ProjectID `codec:"p"`
	Addresses []netip.Addr      `codec:"a"`
	Published bool              `codec:"pub,omitempty"`
}

var dnsRecordTable = state.NewTable("dns_records", func(v *DNSRecord) []string { return []string{v.SourceID} },
	state.NewIndex("tree", func(v *DNSRecord, keys *state.Keys) { keys.Add(nameKey(v.Name)...) }),
	state.NewIndex("project", func(v *DNSRecord, keys *state.Keys) { keys.Add(string(v.ProjectID), v.Name) }),
	state.NewIndex("published", func(v *DNSRecord, keys *state.Keys) {
		if v.Published {
			keys.Add(nameKey(v.Name)...)
		}
	}))

// treeKey is the prefix of the index keys of a name and of all names below it: its labels from the right.
func treeKey(name string) []string {
	labels := strings.Split(strings.TrimSuffix(name, "."), ".")
	slices.Reverse(labels)
	return labels
}

// nameKey is the index key of exactly one name.
func nameKey(name string) []string { return append(treeKey(name), ".") }

func init() {
	state.AfterPut(portTable, recordPort)
	state.AfterPut(floatingIPTable, recordFloatingIP)
	for _, table := range []string{"ports", "floating_ips"} {
		state.AfterDelete(table, func(tx *state.Txn, id []string) { setRecord(tx, &DNSRecord{SourceID: id[0]}) })
	}
}

// DNSRecords iterates over all records, also unpublished ones, with those of one domain in a row.
func DNSRecords(r state.Reader) iter.Seq[*DNSRecord] { return dnsRecordTable.Scan(r, "tree") }

// ProjectDNSRecords iterates over the records of a project by name.
func ProjectDNSRecords(r state.Reader, p structs.ProjectID) iter.Seq[*DNSRecord] {
	return dnsRecordTable.Scan(r, "project", string(p))
}

// PublishedRecords iterates over the published records of a valid name.
func PublishedRecords(r state.Reader, name string) iter.Seq[*DNSRecord] {
	return dnsRecordTable.Scan(r, "published", nameKey(name)...)
}

// PublishedBelow iterates over the published records of a valid name and of all names below it.
func PublishedBelow(r state.Reader, name string) iter.Seq[*DNSRecord] {
	return dnsRecordTable.Scan(r, "published", treeKey(name)...)
}

// recordName returns the name under which the addresses of the port are published, or "".
func (p *Port) recordName(r state.Reader) string {
	if host := p.HostName(); host != "" && !p.Managed() {
		if domain := p.Domain(r); domain != "" {
			return FullName(host, domain)
		}
	}
	return ""
}

// recordPort updates the records of a port and of its floating IPs. As in Neutron, a fixed IP is published
// if its subnet says so, or if it is on a physical network that is not external.
func recordPort(tx *state.Txn, p *Port) {
	v := &DNSRecord{SourceID: string(p.ID), Name: p.recordName(tx), ProjectID: p.ProjectID}
	if v.Name != "" {
		n := GetNetwork(tx, p.NetworkID)
		all := n != nil && n.PhysicalNetwork != "" && !n.External
		for _, ip := range p.FixedIPs {
			if s := GetSubnet(tx, ip.SubnetID); all || s != nil && s.PublishFixedIPs {
				v.Addresses = append(v.Addresses, ip.Address)
			}
		}
	}
	setRecord(tx, v)
	if v.Name != "" || state.Len(dnsRecordTable, tx) > 0 {
		for _, f := range slices.Collect(PortFloatingIPs(tx, p.ID)) {
			recordFloatingIP(tx, f)
		}
	}
}

// recordNetwork updates the records of all ports of a network.
func recordNetwork(tx *state.Txn, id structs.NetworkID) {
	for _, p := range slices.Collect(NetworkPorts(tx, id)) {
		recordPort(tx, p)
	}
}

// recordFloatingIP updates the record of a floating IP. One without a name has that of its port.
func recordFloatingIP(tx *state.Txn, f *FloatingIP) {
	v := &DNSRecord{SourceID: string(f.ID), ProjectID: f.ProjectID, Addresses: []netip.Addr{f.Address}}
	if f.DNSName != "" {
		v.Name = f.DNSName + "." + f.DNSDomain
	} else if p := GetPort(tx, f.PortID); p != nil {
		v.Name, v.ProjectID = p.recordName(tx), p.ProjectID
	}
	setRecord(tx, v)
}

// setRecord stores a record, or removes it if it has no valid name or no address.
func setRecord(tx *state.Txn, v *DNSRecord) {
	old := dnsRecordTable.Get(tx, v.SourceID)
	switch {
	case len(v.Addresses) == 0 || !ValidDNSName(v.Name):
		if old != nil {
			dnsRecordTable.Delete(tx, v.SourceID)
		}
	case old == nil || old.Name != v.Name || old.ProjectID != v.ProjectID || !slices.Equal(old.Addresses, v.Addresses):
		v.Published = v.Refusal(tx) == nil
		dnsRecordTable.Put(tx, v)
	}
	if old != nil && old.Published && dnsRecordTable.First(tx, "published", nameKey(old.Name)...) == nil {
		settle(tx, slices.Collect(dnsRecordTable.Scan(tx, "tree", nameKey(old.Name)...)))
	}
}

// Refusal returns why the record cannot be published, or nil. A name in no zone is KindNotFound.
func (v *DNSRecord) Refusal(r state.Reader) error {
	z := DNSZoneOf(r, v.Name)
	if z == nil {
		return structs.Errorf(structs.KindNotFound, "The name %s is in no zone.", v.Name)
	}
	if z.Name == v.Name || !z.Admits(v.ProjectID) {
		// The name of the zone ends with a dot.
		e := structs.Errorf(structs.KindForbidden, "Project %s may not use the name %s in zone %s", v.ProjectID,
			v.Name, z.Name)
		e.Reason = string(ReasonZoneRefuses)
		return e
	}
	if held := dnsRecordTable.First(r, "published", nameKey(v.Name)...); held != nil && held.ProjectID != v.ProjectID {
		return errorf(ReasonNameTaken, "Name %s is duplicated in the external DNS service: another project has it.",
			v.Name)
	}
	return nil
}

// settle decides anew which of the records are published. A project keeps its names for as long as their
// zone admits it. A free name goes to the record that has waited longest.
func settle(tx *state.Txn, records []*DNSRecord) {
	slices.SortStableFunc(records, func(a, b *DNSRecord) int { return cmp.Compare(a.ModifyIndex, b.ModifyIndex) })
	for _, published := range []bool{true, false} {
		for _, old := range records {
			if old.Published == published && (old.Refusal(tx) == nil) != published {
				v := *old
				v.Published = !published
				dnsRecordTable.Put(tx, &v)
			}
		}
	}
}

// checkRecord refuses a name that a request has chosen, if its zone does not publish it for the project. Names
// that follow from others, such as that of an instance, only stay unpublished.
func checkRecord(r state.Reader, name string, project structs.ProjectID) error {
	if !ValidDNSName(name) || DNSZoneOf(r, name) == nil {
		return nil
	}
	return (&DNSRecord{Name: name, ProjectID: project}).Refusal(r)
}

// checkPortRecord is checkRecord for a port whose name or domain differs from that of old.
func checkPortRecord(r state.Reader, old, p *Port) error {
	if p.DNSName == old.DNSName && p.DNSDomain == old.DNSDomain || p.DNSName == "" {
		return nil
	}
	return checkRecord(r, p.recordName(r), p.ProjectID)
}

// checkFloatingRecord is checkRecord for a floating IP whose name differs from that of old.
func checkFloatingRecord(r state.Reader, old, f *FloatingIP) error {
	if f.DNSName == old.DNSName && f.DNSDomain == old.DNSDomain {
		return nil
	}
	return checkRecord(r, f.DNSName+"."+f.DNSDomain, f.ProjectID)
}
