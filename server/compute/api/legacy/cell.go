package legacy

import (
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

var (
	cellCreateSchema = request.Schema(`{"type": "object", "additionalProperties": false, "required": ["cell"],
		"properties": {"cell": {"type": "object", "additionalProperties": false, "required": ["name"], "properties": {
		"name": {"type": "string"}, "type": {"type": "string", "enum": ["child"]}}}}}`)
	cellUpdateSchema = request.Schema(`{"type": "object", "additionalProperties": false, "required": ["cell"],
		"properties": {"cell": {"type": "object", "additionalProperties": false, "properties": {
		"name": {"type": "string"}, "type": {"type": "string", "enum": ["parent", "child"]},
		"url": {"type": "string", "minLength": 1},
		"rpc_host": {"type": ["string", "null"], "maxLength": 253, "pattern": "^[a-zA-Z0-9._:-]*$"},
		"rpc_port": {"type": ["integer", "string"], "pattern": "^[0-9]{1,5}$", "minimum": 1, "maximum": 65535}}}}}`)
	// Nova's updated_since and deleted limit the work. The check of all pointers includes theirs.
	cellSyncSchema = request.Schema(`{"type": "object", "additionalProperties": false, "properties": {
		"project_id": {"type": "string", "minLength": 1, "maxLength": 255},
		"updated_since": {"type": "string", "format": "date-time"}, "deleted": {"type": ["boolean", "string"]}}}`)
)

func init() { revivals = append(revivals, (*service).cellRoutes) }

func (s *service) cellRoutes() []httpapi.Route {
	const all, one = "/os-cells", "/os-cells/{id}"
	get := func(path string, h httpapi.Handler) httpapi.Route {
		return httpapi.Route{Method: http.MethodGet, Path: path, Rule: compute.RuleCells, Handler: h}
	}
	return []httpapi.Route{get(all, s.listCells), get(all+"/detail", s.listCells), get(all+"/info", s.showOwnCell),
		get(one, s.showCell), get(all+"/capacities", s.showCapacities), get(one+"/capacities", s.showCapacities),
		{Method: http.MethodPost, Path: all, Rule: compute.RuleCreateCell, Body: cellCreateSchema,
			Handler: s.createCell},
		{Method: http.MethodPut, Path: one, Rule: compute.RuleUpdateCell, Body: cellUpdateSchema,
			Handler: s.updateCell},
		{Method: http.MethodDelete, Path: one, Rule: compute.RuleDeleteCell,
			Handler: func(r *httpapi.Request) (any, error) {
				return nil, s.DeleteCell(r.Context(), r.Caller, r.Vars["id"])
			}},
		{Method: http.MethodPost, Path: all + "/sync_instances", Rule: compute.RuleSyncCells, Body: cellSyncSchema,
			Handler: s.syncCells}}
}

func cellView(c compute.Cell) map[string]any {
	v := map[string]any{"name": c.Name, "type": c.Type, "rpc_host": nil, "rpc_port": nil, "username": nil}
	if c.Host != "" {
		v["rpc_host"], v["rpc_port"] = c.Host, c.Port
	}
	return v
}

func (s *service) listCells(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	cells, err := s.Cells(r.Context(), r.Caller)
	views := []any{}
	for _, c := range httpapi.Slice(r, cells, p) {
		views = append(views, cellView(c))
	}
	return map[string]any{"cells": views}, err
}

func (s *service) showCell(r *httpapi.Request) (any, error) {
	cells, err := s.Cells(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	for _, c := range cells {
		if c.Name == r.Vars["id"] {
			return map[string]any{"cell": cellView(c)}, nil
		}
	}
	return nil, compute.NoCell(r.Vars["id"])
}

func (s *service) showOwnCell(r *httpapi.Request) (any, error) {
	c, hypervisors, err := s.OwnCell(r.Context(), r.Caller)
	v := cellView(c)
	v["capabilities"] = map[string]any{"hypervisor": hypervisors}
	return map[string]any{"cell": v}, err
}

func (s *service) showCapacities(r *httpapi.Request) (any, error) {
	c, err := s.CellCapacities(r.Context(), r.Caller, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	view := func(f compute.Free) any {
		if f.Units == nil {
			f.Units = map[string]int64{}
		}
		return map[string]any{"total_mb": f.TotalMiB, "units_by_mb": f.Units}
	}
	return map[string]any{"cell": map[string]any{"capacities": map[string]any{"ram_free": view(c.Memory),
		"disk_free": view(c.Disk)}}}, nil
}

type cellBody struct {
	Cell struct {
		Name string          `json:"name"`
		Type string          `json:"type"`
		URL  string          `json:"url"`
		Host json.RawMessage `json:"rpc_host"`
		Port *body.FlexInt   `json:"rpc_port"`
	} `json:"cell"`
}

func (s *service) createCell(r *httpapi.Request) (any, error) {
	in, err := body.Decode[cellBody](r)
	if err != nil {
		return nil, err
	}
	v := cellView(compute.Cell{Name: in.Cell.Name, Type: "child"})
	v["join_token"], err = s.CreateCell(r.Context(), r.Caller, in.Cell.Name, r.RootURL())
	return map[string]any{"cell": v}, err
}

func (s *service) updateCell(r *httpapi.Request) (any, error) {
	in, err := body.Decode[cellBody](r)
	if err != nil {
		return nil, err
	}
	to := compute.Cell{Name: r.Vars["id"], Type: in.Cell.Type}
	forget := json.Unmarshal(in.Cell.Host, &to.Host) == nil && to.Host == "" // an absent one is no JSON
	if in.Cell.Name != "" && in.Cell.Name != to.Name {
		return nil, httpapi.BadRequest("A cell cannot be renamed.")
	}
	if port := in.Cell.Port; port != nil {
		if to.Port = int(*port); to.Port < 1 || to.Port > 65535 {
			return nil, httpapi.BadRequest("Invalid rpc_port (want 1 to 65535).")
		}
	}
	c, err := s.UpdateCell(r.Context(), r.Caller, to, in.Cell.URL, forget)
	return map[string]any{"cell": cellView(c)}, err
}

func (s *service) syncCells(r *httpapi.Request) (any, error) {
	in, err := body.Decode[struct {
		ProjectID structs.ProjectID `json:"project_id"`
	}](r)
	if err != nil {
		return nil, err
	}
	return nil, s.SyncCells(r.Context(), r.Caller, in.ProjectID)
}
