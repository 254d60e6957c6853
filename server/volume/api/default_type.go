package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) defaultTypeRoutes() []httpapi.Route {
	const one = "/default-types/{id}"
	return from(62, []httpapi.Route{
		{Method: http.MethodGet, Path: "/default-types", Rule: volume.RuleListDefaultTypes, Handler: s.listDefaults},
		{Method: http.MethodGet, Path: one, Rule: volume.RuleShowDefaultType, Handler: s.showDefault},
		{Method: http.MethodPut, Path: one, Rule: volume.RuleSetDefaultType,
			Body: fields{"volume_type!": aText}.in("default_type"), Handler: withBody("default_type", s.setDefault)},
		{Method: http.MethodDelete, Path: one, Rule: volume.RuleUnsetDefaultType, Status: http.StatusNoContent,
			Handler: byID(s.UnsetProjectDefault)},
	})
}

func viewDefault(d *volumes.ProjectDefault) object {
	return object{"project_id": d.ProjectID, "volume_type_id": d.TypeID}
}

func answerDefault(d *volumes.ProjectDefault, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return object{"default_type": viewDefault(d)}, nil
}

func (s service) listDefaults(r *httpapi.Request) (any, error) {
	all, err := s.ProjectDefaults(r.Context(), r.Caller)
	return object{"default_types": viewAll(all, viewDefault)}, err
}

func (s service) showDefault(r *httpapi.Request) (any, error) {
	return answerDefault(s.ProjectDefault(r.Context(), r.Caller, pathID[structs.ProjectID](r)))
}

func (s service) setDefault(r *httpapi.Request, b map[string]string) (any, error) {
	return answerDefault(s.SetProjectDefault(r.Context(), r.Caller, pathID[structs.ProjectID](r), b["volume_type"]))
}
