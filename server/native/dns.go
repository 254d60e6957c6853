package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var zoneSchema = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["projects"],
	"properties": {"name_servers": {"type": "array", "items": {"type": "string", "maxLength": 255}},
	"projects": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 255}}}}`)

func dnsRoutes() []httpapi.Route {
	list := httpapi.ReaderOrAdmin("kilonova:dns:list")
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/dns/zones", Rule: list, Query: noQuery, Handler: listZones,
			Doc: doc("listDNSZones", "List the zones in which the project may publish names", []api.DNSZone{})},
		{Method: http.MethodPut, Path: "/dns/zones/{name}", Rule: httpapi.Admin("kilonova:dns:set_zone"),
			Query: noQuery, Body: zoneSchema, Handler: setZone,
			Doc: doc("setDNSZone", "Create or replace a zone", api.DNSZone{})},
		{Method: http.MethodDelete, Path: "/dns/zones/{name}", Rule: httpapi.Admin("kilonova:dns:delete_zone"),
			Query: noQuery, Status: http.StatusNoContent, Handler: deleteZone,
			Doc: doc("deleteDNSZone", "Remove a zone, and withdraw its names", nil)},
		{Method: http.MethodGet, Path: "/dns/records", Rule: list, Query: noQuery, Handler: listRecords,
			Doc: doc("listDNSRecords", "List the published names", []api.DNSRecord{})},
	}
}

// viewZone describes a zone. Unless only is "", it names no other project.
func viewZone(z *networks.DNSZone, only structs.ProjectID) api.DNSZone {
	v := api.DNSZone{Name: z.Name, Projects: []string{}, NameServers: z.NameServers}
	for _, p := range z.Projects {
		if only == "" || p == only || p == networks.AllProjects {
			v.Projects = append(v.Projects, string(p))
		}
	}
	return v
}

func listZones(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	zones, all := []api.DNSZone{}, r.Caller.Can(ruleAllProjects, r.Caller.Own())
	for z := range networks.DNSZones(rd) {
		if all {
			zones = append(zones, viewZone(z, ""))
		} else if own := r.Caller.ProjectID; own != "" && z.Admits(own) {
			zones = append(zones, viewZone(z, own))
		}
	}
	return zones, nil
}

func setZone(r *httpapi.Request) (any, error) {
	var in api.DNSZone
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, httpapi.BadRequest("invalid body (want projects and name_servers)")
	}
	z := networks.DNSZone{Name: networks.CanonicalName(r.Vars["name"])}
	for _, p := range in.Projects {
		z.Projects = append(z.Projects, structs.ProjectID(p))
	}
	for _, ns := range in.NameServers {
		z.NameServers = append(z.NameServers, networks.CanonicalName(ns))
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	if err := network.CheckZoneProjects(rd, r.Caller, &z); err != nil {
		return nil, err
	}
	_, err = networks.DNSZoneSet.Propose(r.Context(), r.Core, &networks.DNSZoneRequest{Zone: z})
	return viewZone(&z, ""), err
}

func deleteZone(r *httpapi.Request) (any, error) {
	_, err := networks.DNSZoneSet.Propose(r.Context(), r.Core, &networks.DNSZoneRequest{Delete: true,
		Zone: networks.DNSZone{Name: networks.CanonicalName(r.Vars["name"])}})
	return nil, err
}

func listRecords(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	found := networks.ProjectDNSRecords(rd, r.Caller.ProjectID)
	if r.Caller.Can(ruleAllProjects, r.Caller.Own()) {
		found = networks.DNSRecords(rd)
	}
	records := []api.DNSRecord{}
	for v := range state.Until(r.Context(), found) {
		one := api.DNSRecord{Name: v.Name, SourceID: v.SourceID, ProjectID: string(v.ProjectID)}
		for _, a := range v.Addresses {
			one.Addresses = append(one.Addresses, a.String())
		}
		if err := v.Refusal(rd); err != nil {
			one.Problem = err.Error()
		}
		records = append(records, one)
	}
	return records, state.Interrupted(r.Context())
}
