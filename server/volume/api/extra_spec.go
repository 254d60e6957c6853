package api

import (
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// someSpecs is the schema of extra specs and group specs. A null is stored as "".
const someSpecs = `{"type": "object", "additionalProperties": false,
	"patternProperties": {"^[a-zA-Z0-9_:.-]{1,255}$": ` + aTextOrNull + `}}`

// looseSpecs also allows spaces and slashes in keys, as Cinder does for new types and for QoS specs.
const looseSpecs = `{"type": "object", "additionalProperties": false,
	"patternProperties": {"^[a-zA-Z0-9_:. /-]{1,255}$": ` + aTextOrNull + `}}`

func (s service) extraSpecRoutes() []httpapi.Route {
	const all, one = "/types/{id}/extra_specs", "/types/{id}/extra_specs/{key}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: volume.RuleListSpecs, Handler: s.listSpecs},
		{Method: http.MethodPost, Path: all, Rule: volume.RuleCreateSpecs,
			Body: wrapped("extra_specs", json.RawMessage(someSpecs)), Handler: withBody("extra_specs", s.addSpecs)},
		{Method: http.MethodGet, Path: one, Rule: volume.RuleShowSpec, Handler: s.showSpec},
		{Method: http.MethodPut, Path: one, Rule: volume.RuleUpdateSpec, Body: schema.Must(someSpecs),
			Handler: s.setSpec},
		{Method: http.MethodDelete, Path: one, Rule: volume.RuleDeleteSpec, Status: http.StatusAccepted,
			Handler: s.deleteSpec},
	}
}

func (s service) listSpecs(r *httpapi.Request) (any, error) {
	specs, err := s.ExtraSpecs(r.Context(), r.Caller, typeID(r))
	return object{"extra_specs": specs}, err
}

func (s service) addSpecs(r *httpapi.Request, specs map[string]string) (any, error) {
	return object{"extra_specs": specs}, s.AddExtraSpecs(r.Context(), r.Caller, typeID(r), specs)
}

func (s service) showSpec(r *httpapi.Request) (any, error) {
	value, err := s.ExtraSpec(r.Context(), r.Caller, typeID(r), r.Vars["key"])
	return object{r.Vars["key"]: value}, err
}

func (s service) setSpec(r *httpapi.Request) (any, error) {
	specs, err := body.Decode[map[string]string](r)
	if err != nil {
		return nil, err
	}
	if err := checkOnlyKey(r, *specs); err != nil {
		return nil, err
	}
	key := r.Vars["key"]
	return specs, s.SetExtraSpec(r.Context(), r.Caller, typeID(r), key, (*specs)[key])
}

func (s service) deleteSpec(r *httpapi.Request) (any, error) {
	return nil, s.DeleteExtraSpec(r.Context(), r.Caller, typeID(r), r.Vars["key"])
}
