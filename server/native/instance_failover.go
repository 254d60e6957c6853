package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

var partitionBody = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["on_partition"],
	"properties": {"on_partition": {"type": "string", "enum": ["keep", "stop"]}}}`)

func (s *service) failoverRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/instances/{id}/failover", Rule: compute.RuleRestarts, Query: noQuery,
			Handler: s.showRestart,
			Doc:     doc("getInstanceFailover", "Simulate the loss of an instance's host", api.Restart{})},
		{Method: http.MethodPut, Path: "/instances/{id}/on-partition", Rule: compute.RuleSetPartition, Query: noQuery,
			Body: partitionBody, Status: http.StatusNoContent, Handler: s.setPartitionPolicy,
			Doc: doc("setOnPartition", "Set what a guest does when its host is cut off", nil)},
	}
}

func (s *service) showRestart(r *httpapi.Request) (any, error) {
	f, err := s.opts.Compute.FateOf(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]))
	if err != nil {
		return nil, err
	}
	return s.viewRestart(r.Core.Stale(), &f), nil
}

// viewRestart adds this server's settings to a fate. They are the same on every server.
func (s *service) viewRestart(rd state.Reader, f *whatif.Fate) api.Restart {
	h := instances.GetHost(rd, f.Instance.HostID)
	switch {
	case f.NoRestart != "":
		return api.Restart{Reason: f.NoRestart}
	case s.opts.ManualEvacuation:
		return api.Restart{Reason: "the operator has set auto_evacuate = false"}
	}
	automatic := h != nil && s.opts.Fences[h.Name].Automatic
	return api.Restart{Restarts: true, NeedsOperator: f.NeedsFencing && !automatic,
		LosesDisks: f.LosesDisks && (h == nil || !h.KeepsDisksOf(f.Instance))}
}

func (s *service) setPartitionPolicy(r *httpapi.Request) (any, error) {
	var req struct {
		Policy instances.PartitionPolicy `json:"on_partition"`
	}
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid body (want on_partition)")
	}
	return nil, s.opts.Compute.SetPartitionPolicy(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]), req.Policy)
}
