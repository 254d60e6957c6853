package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const instancePolicy = "os_compute_api:servers:"

func (s *service) instanceRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/servers", Rule: compute.RuleList, Query: instanceListQuery,
			Handler: s.listInstances},
		{Method: http.MethodGet, Path: "/servers/detail", Rule: compute.RuleListDetail, Query: instanceListQuery,
			Handler: s.listInstances},
		{Method: http.MethodPost, Path: "/servers", Rule: compute.RuleCreate, Body: instanceCreateSchema,
			Status: http.StatusAccepted, Handler: s.createInstances},
		{Method: http.MethodGet, Path: "/servers/{id}", Rule: compute.RuleShow, Query: request.NoQuery,
			Handler: s.showInstance},
		{Method: http.MethodPut, Path: "/servers/{id}", Rule: compute.RuleUpdate, Body: instanceUpdateSchema,
			Handler: s.updateInstance},
		{Method: http.MethodDelete, Path: "/servers/{id}", Rule: compute.RuleDelete, Status: http.StatusNoContent,
			Handler: do(s.Delete)},
	}
}

// instanceID returns the id of the instance in the path.
func instanceID(r *httpapi.Request) structs.InstanceID {
	return structs.InstanceID(cmp.Or(r.Vars["server_id"], r.Vars["id"]))
}

// instance returns the instance in the path if the route's rule allows it, and the state that it
// was read from.
func (s *service) instance(r *httpapi.Request) (state.Reader, *instances.Instance, error) {
	return s.Instance(r.Context(), r.Caller, r.Route.Rule, instanceID(r))
}

// do returns the handler of a route that calls a method without arguments for the instance in the
// path.
func do(method func(context.Context, policy.Caller, structs.InstanceID) error) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) { return nil, method(r.Context(), r.Caller, instanceID(r)) }
}

func (s *service) showInstance(r *httpapi.Request) (any, error) {
	return s.answerInstance(r, shapeShow)
}

// answerInstance returns the view of the instance in the path.
func (s *service) answerInstance(r *httpapi.Request, shape shape) (any, error) {
	rd, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	b := append(make([]byte, 0, 4096), `{"server":`...)
	return json.RawMessage(append(newViewer(r, rd).appendDetail(b, ins, shape), '}')), nil
}

// changed returns the change that a key of a body makes.
func changed[T any](key body.Optional[T]) compute.Change[T] {
	c := compute.Change[T]{Set: key.Set}
	if key.Value != nil {
		c.Value = *key.Value
	}
	return c
}

type instanceUpdateBody struct {
	Server struct {
		Name        *string               `json:"name"`
		DiskConfig  *string               `json:"OS-DCF:diskConfig"`
		AccessIPv4  *string               `json:"accessIPv4"`
		AccessIPv6  *string               `json:"accessIPv6"`
		Hostname    *string               `json:"hostname"`
		Description body.Optional[string] `json:"description"`
		PinnedZone  body.Optional[string] `json:"pinned_availability_zone"`
	} `json:"server"`
}

func (s *service) updateInstance(r *httpapi.Request) (any, error) {
	body, err := body.Decode[instanceUpdateBody](r)
	if err != nil {
		return nil, err
	}
	in := &body.Server
	spec := compute.UpdateSpec{Name: in.Name, Hostname: in.Hostname, AccessIPv4: in.AccessIPv4,
		AccessIPv6: in.AccessIPv6, DiskConfig: in.DiskConfig,
		Description: compute.Change[*string]{Set: in.Description.Set, Value: in.Description.Value}}
	if zone := changed(in.PinnedZone); zone.Set {
		spec.PinnedZone = &zone.Value
	}
	if err := s.Update(r.Context(), r.Caller, instanceID(r), spec); err != nil {
		return nil, err
	}
	return s.answerInstance(r, shapeUpdate)
}
