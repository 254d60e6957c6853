package legacy

import (
	"net/http"
	"net/netip"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func init() { revivals = append(revivals, dnsRoutes) }

// Changes of entries also need the rule update_floatingip.
var ruleDNS = httpapi.ReaderOrAdmin("os_compute_api:os-floating-ip-dns")

// A private domain, which had the instances of an availability zone, is the dns_domain of a network.
var domainSchema = request.Action("domain_entry", `{"type": "object", "additionalProperties": false,
	"required": ["scope"], "properties": {"scope": {"type": "string", "enum": ["public"]},
	"project": {"type": "string", "minLength": 1, "maxLength": 255}}}`)

var entrySchema = request.Action("dns_entry", `{"type": "object", "additionalProperties": false,
	"required": ["ip", "dns_type"], "properties": {"ip": {"type": "string"},
	"dns_type": {"type": "string", "enum": ["a", "A"]}}}`)

func dnsRoutes(s *service) []httpapi.Route {
	const domain, entry = "/os-floating-ip-dns/{id}", "/os-floating-ip-dns/{domain_id}/entries/{id}"
	with := func(h func(*httpapi.Request, compute.DNSEntries) (any, error)) httpapi.Handler {
		return func(r *httpapi.Request) (any, error) {
			entries, err := s.DNSEntries()
			if err != nil {
				return nil, err
			}
			return h(r, entries)
		}
	}
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/os-floating-ip-dns", Rule: ruleDNS, Query: request.NoQuery,
			Handler: with(listDomains)},
		{Method: http.MethodPut, Path: domain, Rule: compute.RuleUpdateDomain, Body: domainSchema,
			Handler: with(setDomain)},
		{Method: http.MethodDelete, Path: domain, Rule: compute.RuleDeleteDomain, Status: http.StatusAccepted,
			Handler: with(deleteDomain)},
		{Method: http.MethodGet, Path: entry, Rule: ruleDNS, Query: request.NoQuery, Handler: with(showEntry)},
		{Method: http.MethodPut, Path: entry, Rule: ruleDNS, Body: entrySchema, Handler: with(setEntry)},
		{Method: http.MethodDelete, Path: entry, Rule: ruleDNS, Status: http.StatusAccepted,
			Handler: with(deleteEntry)},
	}
}

// domainView describes a zone. It has a project if it admits only one.
func domainView(z *networks.DNSZone) map[string]any {
	var project any
	if len(z.Projects) == 1 && z.Projects[0] != networks.AllProjects {
		project = z.Projects[0]
	}
	return map[string]any{"domain": strings.TrimSuffix(z.Name, "."), "scope": "public", "project": project,
		"availability_zone": nil}
}

func listDomains(r *httpapi.Request, _ compute.DNSEntries) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	list := []any{}
	for z := range networks.DNSZones(rd) {
		if z.Admits(r.Caller.ProjectID) || r.Caller.IsAdmin() {
			list = append(list, domainView(z))
		}
	}
	return map[string]any{"domain_entries": list}, nil
}

func setDomain(r *httpapi.Request, entries compute.DNSEntries) (any, error) {
	in, err := body.Decode[struct {
		Entry struct {
			Project structs.ProjectID `json:"project"`
		} `json:"domain_entry"`
	}](r)
	if err != nil {
		return nil, err
	}
	z, err := entries.SetDomain(r.Context(), r.Caller, r.Vars["id"], in.Entry.Project)
	if err != nil {
		return nil, err
	}
	return map[string]any{"domain_entry": domainView(z)}, nil
}

func deleteDomain(r *httpapi.Request, entries compute.DNSEntries) (any, error) {
	return nil, entries.DeleteDomain(r.Context(), r.Caller, r.Vars["id"])
}

func entryView(r *httpapi.Request, e compute.DNSEntry, kind any) map[string]any {
	return map[string]any{"id": nil, "domain": r.Vars["domain_id"], "name": e.Name, "ip": e.Address, "type": kind}
}

// showEntry answers with a list if the path has an address, and with one entry if it has a name.
func showEntry(r *httpapi.Request, entries compute.DNSEntries) (any, error) {
	found, err := entries.Find(r.Context(), r.Caller, r.Vars["domain_id"], r.Vars["id"])
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(r.Vars["id"]); err != nil {
		return map[string]any{"dns_entry": entryView(r, found[0], nil)}, nil
	}
	var list []any
	for _, e := range found {
		list = append(list, entryView(r, e, nil))
	}
	return map[string]any{"dns_entries": list}, nil
}

func setEntry(r *httpapi.Request, entries compute.DNSEntries) (any, error) {
	in, err := body.Decode[struct {
		Entry struct {
			IP string `json:"ip"`
		} `json:"dns_entry"`
	}](r)
	if err != nil {
		return nil, err
	}
	address, err := netip.ParseAddr(in.Entry.IP)
	if err != nil {
		return nil, httpapi.BadRequest("Invalid ip %q (want the address of a floating IP).", in.Entry.IP)
	}
	return map[string]any{"dns_entry": entryView(r, compute.DNSEntry{Name: r.Vars["id"], Address: in.Entry.IP}, "A")},
		entries.Set(r.Context(), r.Caller, r.Vars["domain_id"], r.Vars["id"], address)
}

func deleteEntry(r *httpapi.Request, entries compute.DNSEntries) (any, error) {
	return nil, entries.Delete(r.Context(), r.Caller, r.Vars["domain_id"], r.Vars["id"])
}
