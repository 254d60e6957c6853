package compute

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Rules that Nova had for the domains of floating IPs.
var (
	RuleUpdateDomain = policy.Define("os_compute_api:os-floating-ip-dns:domain:update", policy.Admin)
	RuleDeleteDomain = policy.Define("os_compute_api:os-floating-ip-dns:domain:delete", policy.Admin)
)

// DNSEntries shows the names of floating IPs as Nova's entries. Domains have no final dot.
type DNSEntries struct{ *clusterNetworks }

// DNSEntry is the name of a floating IP.
type DNSEntry struct{ Name, Address string }

// DNSEntries returns the names of floating IPs. It is KindNotSupported with an external Neutron.
func (s *Service) DNSEntries() (DNSEntries, error) {
	c, ok := s.Services.FloatingIPs.(*clusterNetworks)
	if !ok {
		return DNSEntries{}, errNotSupported
	}
	return DNSEntries{c}, nil
}

// SetDomain creates a zone, or replaces its projects. It admits one project, or all for "".
func (d DNSEntries) SetDomain(ctx context.Context, caller policy.Caller, domain string,
	project structs.ProjectID) (*networks.DNSZone, error) {
	if err := caller.Authorize(RuleUpdateDomain, caller.Own()); err != nil {
		return nil, err
	}
	rd, err := d.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	z := networks.DNSZone{Name: networks.CanonicalName(domain),
		Projects: []structs.ProjectID{cmp.Or(project, networks.AllProjects)}}
	if err := network.CheckZoneProjects(rd, caller, &z); err != nil {
		return nil, err
	}
	if old := networks.GetDNSZone(rd, z.Name); old != nil {
		z.NameServers = old.NameServers
	}
	_, err = networks.DNSZoneSet.Propose(ctx, d.core, &networks.DNSZoneRequest{Zone: z})
	return &z, err
}

// DeleteDomain removes a zone.
func (d DNSEntries) DeleteDomain(ctx context.Context, caller policy.Caller, domain string) error {
	if err := caller.Authorize(RuleDeleteDomain, caller.Own()); err != nil {
		return err
	}
	_, err := networks.DNSZoneSet.Propose(ctx, d.core, &networks.DNSZoneRequest{Delete: true,
		Zone: networks.DNSZone{Name: networks.CanonicalName(domain)}})
	return err
}

// inProject returns the floating IPs of the caller's project that match.
func (d DNSEntries) inProject(ctx context.Context, caller policy.Caller,
	match func(*networks.FloatingIP) bool) (state.Reader, []*networks.FloatingIP, error) {
	return d.Service.FloatingIPs.List(ctx, caller, network.Query[networks.FloatingIP]{
		Equal: map[string][]string{"project_id": {string(caller.ProjectID)}},
		Match: func(_ state.Reader, f *networks.FloatingIP) bool { return match(f) }})
}

func hasName(f *networks.FloatingIP, domain, name string) bool {
	return f.DNSDomain == networks.CanonicalName(domain) && strings.EqualFold(f.DNSName, name)
}

// Find returns the entries of a domain with a name or an address. It returns at least one.
func (d DNSEntries) Find(ctx context.Context, caller policy.Caller, domain, key string) ([]DNSEntry, error) {
	_, found, err := d.inProject(ctx, caller, func(f *networks.FloatingIP) bool {
		return hasName(f, domain, key) || hasName(f, domain, f.DNSName) && f.Address.String() == key
	})
	if err == nil && len(found) == 0 {
		err = notFound("DNS entries not found.")
	}
	var all []DNSEntry
	for _, f := range found {
		all = append(all, DNSEntry{f.DNSName, f.Address.String()})
	}
	return all, err
}

// Set gives a name to a floating IP of the caller's project, and takes it from the others.
func (d DNSEntries) Set(ctx context.Context, caller policy.Caller, domain, name string, address netip.Addr) error {
	rd, found, err := d.inProject(ctx, caller, func(f *networks.FloatingIP) bool {
		return f.Address == address || hasName(f, domain, name)
	})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(found, func(f *networks.FloatingIP) bool { return f.Address == address })
	switch {
	case networks.GetDNSZone(rd, networks.CanonicalName(domain)) == nil:
		return notFound("Domain %s could not be found.", domain)
	case i < 0:
		return notFound("Floating IP not found for address %s.", address)
	case found[i].DNSName != "" && !hasName(found[i], domain, name):
		return conflict("Floating IP %s has the name %s.%s Delete that entry first.", address, found[i].DNSName,
			found[i].DNSDomain)
	}
	return d.rename(ctx, caller, rd, found, func(f *networks.FloatingIP) {
		if f.DNSName, f.DNSDomain = "", ""; f.Address == address {
			f.DNSName, f.DNSDomain = strings.ToLower(name), networks.CanonicalName(domain)
		}
	}, i)
}

// Delete takes a name from the floating IPs of the caller's project.
func (d DNSEntries) Delete(ctx context.Context, caller policy.Caller, domain, name string) error {
	rd, found, err := d.inProject(ctx, caller, func(f *networks.FloatingIP) bool { return hasName(f, domain, name) })
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return notFound("DNS entries not found.")
	}
	return d.rename(ctx, caller, rd, found, func(f *networks.FloatingIP) { f.DNSName, f.DNSDomain = "", "" }, 0)
}

// rename changes all the floating IPs or none. It begins with list[first], so that a name that moves is never
// free for another project.
func (d DNSEntries) rename(ctx context.Context, caller policy.Caller, rd state.Reader, list []*networks.FloatingIP,
	change func(*networks.FloatingIP), first int) error {
	list[0], list[first] = list[first], list[0]
	inBatch, batch := fsm.Begin(ctx, rd)
	for _, f := range list {
		if _, err := d.Service.FloatingIPs.Update(inBatch, caller, f.ID, network.Change[networks.FloatingIPSpec]{
			Apply: func(s *networks.FloatingIPSpec) { change(&s.FloatingIP) }}); err != nil {
			return err
		}
	}
	return batch.Commit(ctx, d.core)
}
