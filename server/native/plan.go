package native

import (
	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

var planSchema = schema.Must(`{"type": "object", "additionalProperties": false,
	"required": ["flavor_id", "image_id"], "properties": {
	"flavor_id": {"type": "string", "minLength": 1}, "image_id": {"type": "string", "minLength": 1},
	"zone": {"type": "string"}, "key_name": {"type": "string"}, "auto_network": {"type": "boolean"},
	"network_ids": {"type": "array", "maxItems": 100, "items": {"type": "string", "minLength": 1}},
	"security_groups": {"type": "array", "maxItems": 100, "items": {"type": "string", "minLength": 1}}}}`)

// planView is the result of a dry run. Only administrators see the names of hosts.
type planView struct {
	api.Plan
	Host string `json:"host,omitempty"`
}

func (s *service) plan(r *httpapi.Request) (any, error) {
	var req api.PlanRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	if req.AutoNetwork && len(req.NetworkIDs) > 0 {
		return nil, httpapi.BadRequest("auto_network conflicts with network_ids (want only one of them)")
	}
	spec := compute.CreateSpec{FlavorID: req.FlavorID, ImageID: req.ImageID, Zone: req.Zone, KeyName: req.KeyName,
		SecurityGroups: req.SecurityGroups}
	if req.AutoNetwork {
		spec.NetworkChoice = compute.NetworksAuto
	}
	for _, id := range req.NetworkIDs {
		spec.Networks = append(spec.Networks, compute.NetworkRequest{NetworkID: id})
	}
	host, explanation, err := s.opts.Compute.Plan(r.Context(), r.Caller, spec)
	if err != nil {
		return nil, err
	}
	admin := r.Caller.IsAdmin()
	v := planView{Plan: api.Plan{Fits: host != nil, Explanation: *viewExplanation(explanation, admin)}}
	if admin && host != nil {
		v.Host = host.Name
	}
	return v, nil
}
