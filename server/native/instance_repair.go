package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

var imagePropertiesBody = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["changes"],
	"properties": {"changes": {"type": "object", "minProperties": 1,
	"additionalProperties": {"type": "string", "maxLength": 255}}}}`)

func (s *service) repairRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodPut, Path: "/instances/{id}/image-properties", Rule: compute.RuleRepair, Query: noQuery,
			Body: imagePropertiesBody, Status: http.StatusNoContent, Handler: s.changeImageProperties,
			Doc: doc("changeImageProperties", "Set image properties for the next start of an instance", nil)},
		{Method: http.MethodPut, Path: "/instances/{id}/volumes/{volume}/refresh", Rule: compute.RuleRepair,
			Query: noQuery, Status: http.StatusNoContent, Handler: s.refreshVolume,
			Doc: doc("refreshVolume", "Attach a volume of an external Cinder anew at the next start", nil)},
		{Method: http.MethodDelete, Path: "/instances/{id}/protection", Query: noQuery,
			Rule: httpapi.MemberOrAdmin("kilonova:instances:unprotect"), Status: http.StatusNoContent,
			Handler: s.unprotect,
			Doc:     doc("unprotectInstance", "Lift EC2's protection against stops and deletion", nil)},
	}
}

func (s *service) changeImageProperties(r *httpapi.Request) (any, error) {
	var req struct {
		Changes map[string]string `json:"changes"`
	}
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid body (want changes)")
	}
	return nil, s.opts.Compute.ChangeImageProperties(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]),
		req.Changes)
}

func (s *service) refreshVolume(r *httpapi.Request) (any, error) {
	return nil, s.opts.Compute.RefreshVolume(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]),
		structs.VolumeID(r.Vars["volume"]))
}

func (s *service) unprotect(r *httpapi.Request) (any, error) {
	return nil, s.opts.Compute.SetLifecycle(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]),
		instances.NoDelete|instances.NoStop, 0)
}
