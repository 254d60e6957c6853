package native

import (
	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

func viewFence(f *instances.Fence) *api.Fence {
	if f == nil {
		return nil
	}
	return &api.Fence{Method: f.Method, UserID: string(f.UserID), Reason: f.Reason, At: stamp(f.At)}
}

var fenceSchema = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
	"confirm_off": {"type": "boolean"}, "reason": {"type": "string", "maxLength": 255}}}`)

// fenceHost powers a host off, or records the caller's statement that it is off.
func (s *service) fenceHost(r *httpapi.Request) (any, error) {
	var req struct {
		ConfirmOff bool   `json:"confirm_off"`
		Reason     string `json:"reason"`
	}
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid body (want confirm_off and reason)")
	}
	st, h, err := hostOfPath(r)
	if err != nil {
		return nil, err
	}
	proof := instances.Fence{UserID: r.Caller.UserID, Reason: req.Reason}
	if req.ConfirmOff {
		proof.Method = instances.FenceStatement
	}
	if h, err = s.opts.Fences.Fence(r.Context(), r.Core, h, proof); err != nil {
		return nil, err
	}
	return viewHost(h).withUsage(st, h).withNetwork(st), nil
}
