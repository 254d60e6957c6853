package api

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

// sharesSince is the first microversion with shares.
const sharesSince = 97

func (s *service) shareRoutes() []httpapi.Route {
	const all, one, policy = "/servers/{server_id}/shares", "/servers/{server_id}/shares/{id}",
		"os_compute_api:os-server-shares:"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Min: sharesSince, Rule: httpapi.ReaderOrAdmin(policy + "index"),
			Query: closedQuery, Handler: s.listShares},
		{Method: http.MethodPost, Path: all, Min: sharesSince, Rule: httpapi.MemberOrAdmin(policy + "create"),
			Body: shareSchema, Status: http.StatusCreated, Handler: s.attachShare},
		{Method: http.MethodGet, Path: one, Min: sharesSince, Rule: httpapi.ReaderOrAdmin(policy + "show"),
			Query: closedQuery, Handler: s.showShare},
		{Method: http.MethodDelete, Path: one, Min: sharesSince, Rule: httpapi.MemberOrAdmin(policy + "delete"),
			Handler: s.detachShare},
	}
}

var (
	closedQuery = request.Schema(`{"type": "object", "additionalProperties": false, "properties": {}}`)

	shareSchema = request.Schema(
		`{"type": "object", "additionalProperties": false, "required": ["share"], "properties": {
		"share": {"type": "object", "additionalProperties": false, "required": ["share_id"], "properties": {
			"share_id": @uuid, "tag": {"type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[a-zA-Z0-9-]*$"}}}}}`)
)

// shareView returns a share as a list shows it.
func shareView(f *compute.Share) map[string]any {
	return map[string]any{"share_id": f.ID, "status": f.Status, "tag": f.Tag}
}

// shareAnswer returns the response for a single share. Administrators also see its export location
// and UUID.
func shareAnswer(r *httpapi.Request, f *compute.Share) any {
	v := shareView(f)
	if r.Caller.IsAdmin() {
		v["export_location"], v["uuid"] = f.Export, f.MappingID
	}
	return map[string]any{"share": v}
}

func (s *service) listShares(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	found, err := s.Shares.Shares(r.Context(), r.Caller, ins)
	if err != nil {
		return nil, err
	}
	list := make([]map[string]any, len(found))
	for i := range found {
		list[i] = shareView(&found[i])
	}
	return map[string]any{"shares": list}, nil
}

func (s *service) showShare(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	found, err := s.Shares.Shares(r.Context(), r.Caller, ins)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(found, func(f compute.Share) bool { return f.ID == r.Vars["id"] })
	if i < 0 {
		return nil, compute.NoShare(r.Vars["id"])
	}
	return shareAnswer(r, &found[i]), nil
}

// shareable returns the instance in the path if it is in one of the states. A lock does not matter.
func (s *service) shareable(r *httpapi.Request, action string,
	states ...instances.VMState) (*instances.Instance, error) {
	_, ins, err := s.instance(r)
	if err == nil && !slices.Contains(states, ins.VM) {
		err = httpapi.Conflict("Cannot '%s' instance %s while it is in vm_state %s", action, ins.ID, ins.VM)
	}
	return ins, err
}

func (s *service) attachShare(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Share struct {
			ID  string `json:"share_id"`
			Tag string `json:"tag"`
		} `json:"share"`
	}](r)
	if err != nil {
		return nil, err
	}
	ins, err := s.shareable(r, "create share", instances.VMStopped)
	if err != nil {
		return nil, err
	}
	made, err := s.Shares.AttachShare(r.Context(), r.Caller, ins, body.Share.ID, cmp.Or(body.Share.Tag, body.Share.ID))
	if err != nil {
		return nil, err
	}
	return shareAnswer(r, made), nil
}

func (s *service) detachShare(r *httpapi.Request) (any, error) {
	ins, err := s.shareable(r, "delete share", instances.VMStopped, instances.VMError)
	if err != nil {
		return nil, err
	}
	return nil, s.Shares.DetachShare(r.Context(), r.Caller, ins, r.Vars["id"])
}
