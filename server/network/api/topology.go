package api

import (
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// topologies serves auto-allocated topologies.
type topologies struct{ *network.Service }

func (t topologies) routes() []httpapi.Route {
	const path = "/auto-allocated-topology/{project_id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: path, Rule: network.Rule("get_auto_allocated_topology"), Handler: t.show},
		{Method: http.MethodDelete, Path: path, Rule: network.Rule("delete_auto_allocated_topology"),
			Status: http.StatusNoContent, Handler: t.remove},
	}
}

func pathProject(r *httpapi.Request) (structs.ProjectID, error) {
	if r.Vars["project_id"] == "None" && r.Caller.ProjectID != "" { // from Python clients that name no project
		return r.Caller.ProjectID, nil
	}
	p, err := text(255)(r.Vars["project_id"])
	if err != nil {
		return "", invalidValue("project_id", err)
	}
	return structs.ProjectID(p), nil
}

// show creates the topology if there is none. With fields=dry-run it only checks that it could.
func (t topologies) show(r *httpapi.Request) (any, error) {
	p, err := pathProject(r)
	if err != nil {
		return nil, err
	}
	if err := t.CheckTopology(r.Context(), r.Caller, p); err != nil {
		return nil, err
	}
	id := structs.NetworkID("dry-run=pass")
	if !slices.Contains(fields(r.Query()), "dry-run") {
		id, err = t.EnsureTopology(r.Context(), r.Caller, p)
	}
	return map[string]any{"auto_allocated_topology": map[string]any{"id": id, "project_id": p, "tenant_id": p}}, err
}

func (t topologies) remove(r *httpapi.Request) (any, error) {
	p, err := pathProject(r)
	if err != nil {
		return nil, err
	}
	return nil, t.DeleteTopology(r.Context(), r.Caller, p)
}
