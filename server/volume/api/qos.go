package api

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) qosRoutes() []httpapi.Route {
	const one = "/qos-specs/{id}"
	specs := object{"type": "object", "additionalProperties": false, "required": []string{"name"},
		"patternProperties": object{
			"^.{1,255}$": json.RawMessage(`{"type": ["string", "number", "null"], "maxLength": 255}`)}}
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/qos-specs", Rule: volume.RuleListQoS,
			Handler: qosListing.handler(s.ListQoS, viewQoS)},
		{Method: http.MethodPost, Path: "/qos-specs", Rule: volume.RuleCreateQoS, Body: wrapped("qos_specs", specs),
			Handler: withBody("qos_specs", s.createQoS)},
		{Method: http.MethodGet, Path: one, Rule: volume.RuleShowQoS, Handler: s.showQoS},
		{Method: http.MethodPut, Path: one, Rule: volume.RuleUpdateQoS,
			Body: wrapped("qos_specs", json.RawMessage(looseSpecs)), Handler: withBody("qos_specs", s.updateQoS)},
		{Method: http.MethodDelete, Path: one, Rule: volume.RuleDeleteQoS, Status: http.StatusAccepted,
			Handler: s.deleteQoS},
		{Method: http.MethodPut, Path: one + "/delete_keys", Rule: volume.RuleDeleteQoS, Status: http.StatusAccepted,
			Body:    wrapped("keys", json.RawMessage(`{"type": "array", "uniqueItems": true, "items": `+aText+`}`)),
			Handler: withBody("keys", s.deleteQoSKeys)},
		{Method: http.MethodGet, Path: one + "/associations", Rule: volume.RuleListQoS, Handler: s.listQoSTypes},
		// These three change the state, although they are GETs.
		{Method: http.MethodGet, Path: one + "/associate", Rule: volume.RuleUpdateQoS, Status: http.StatusAccepted,
			Audited: true, Handler: withType(s.LinkQoS)},
		{Method: http.MethodGet, Path: one + "/disassociate", Rule: volume.RuleUpdateQoS, Status: http.StatusAccepted,
			Audited: true, Handler: withType(s.UnlinkQoS)},
		{Method: http.MethodGet, Path: one + "/disassociate_all", Rule: volume.RuleUpdateQoS,
			Status:  http.StatusAccepted,
			Audited: true, Handler: s.unlinkAllQoS},
	}
}

var qosListing = listing[volumes.QoS]{key: "qos_specs", filters: []string{"id", "name~", "consumer"},
	columns: map[string]column[volumes.QoS]{
		"id":         func(_ state.Reader, q *volumes.QoS) any { return q.ID },
		"name":       func(_ state.Reader, q *volumes.QoS) any { return q.Name },
		"consumer":   func(_ state.Reader, q *volumes.QoS) any { return q.Consumer },
		"created_at": func(_ state.Reader, q *volumes.QoS) any { return q.CreatedAt },
	}}

func viewQoS(_ *httpapi.Request, _ state.Reader, q *volumes.QoS) object {
	return object{"id": q.ID, "name": q.Name, "consumer": q.Consumer, "specs": orEmpty(q.Specs)}
}

func answerQoS(r *httpapi.Request, q *volumes.QoS, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return object{"qos_specs": viewQoS(r, nil, q), "links": r.Links("qos-specs", q.ID)}, nil
}

func (s service) showQoS(r *httpapi.Request) (any, error) {
	q, err := s.QoS(r.Context(), r.Caller, r.Vars["id"])
	return answerQoS(r, q, err)
}

// onlySpecs returns the keys of a body that are specs.
func onlySpecs[T ~string](b map[string]T) map[string]string {
	specs := map[string]string{}
	for key, value := range b {
		if key != "name" && key != "consumer" {
			specs[key] = string(value)
		}
	}
	return specs
}

func (s service) createQoS(r *httpapi.Request, b map[string]body.FlexText) (any, error) {
	name := strings.TrimSpace(string(b["name"]))
	if name == "" {
		return nil, httpapi.BadRequest("The name of QoS specs cannot be empty.")
	}
	q, err := s.CreateQoS(r.Context(), r.Caller, name, string(b["consumer"]), onlySpecs(b))
	return answerQoS(r, q, err)
}

func (s service) updateQoS(r *httpapi.Request, b map[string]string) (any, error) {
	return object{"qos_specs": b}, s.UpdateQoS(r.Context(), r.Caller, r.Vars["id"], b["consumer"], onlySpecs(b))
}

func (s service) deleteQoS(r *httpapi.Request) (any, error) {
	force, err := queryBool(r, "force")
	if err != nil {
		return nil, err
	}
	return nil, s.DeleteQoS(r.Context(), r.Caller, r.Vars["id"], force)
}

func (s service) deleteQoSKeys(r *httpapi.Request, keys []string) (any, error) {
	return nil, s.DeleteQoSKeys(r.Context(), r.Caller, r.Vars["id"], keys)
}

func (s service) listQoSTypes(r *httpapi.Request) (any, error) {
	types, err := s.QoSTypes(r.Context(), r.Caller, r.Vars["id"])
	return object{"qos_associations": viewAll(types, func(t *volumes.Type) object {
		return object{"association_type": "volume_type", "id": t.ID, "name": t.Name}
	})}, err
}

// withType returns a handler that calls link with the QoS specs of the path and the type of the
// query.
func withType(link func(context.Context, policy.Caller, string, structs.VolumeTypeID) error) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		t := r.Query().Get("vol_type_id")
		if t == "" {
			return nil, httpapi.BadRequest("The parameter vol_type_id is missing.")
		}
		return nil, link(r.Context(), r.Caller, r.Vars["id"], structs.VolumeTypeID(t))
	}
}

func (s service) unlinkAllQoS(r *httpapi.Request) (any, error) {
	return nil, s.UnlinkQoS(r.Context(), r.Caller, r.Vars["id"], "")
}
