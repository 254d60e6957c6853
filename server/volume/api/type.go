package api

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

const publicKey = "os-volume-type-access:is_public"

func (s service) typeRoutes() []httpapi.Route {
	project := fields{"project!": aText}
	return append([]httpapi.Route{
		{Method: http.MethodGet, Path: "/types", Rule: volume.RuleListTypes, Handler: s.listTypes},
		{Method: http.MethodPost, Path: "/types", Rule: volume.RuleCreateType,
			Body: fields{"name!": aName, "description": aTextOrNull, "extra_specs": looseSpecs,
				publicKey: aBool}.in("volume_type"), Handler: withBody("volume_type", s.createType)},
		{Method: http.MethodGet, Path: "/types/{id}", Rule: volume.RuleShowType, Handler: s.showType},
		{Method: http.MethodPut, Path: "/types/{id}", Rule: volume.RuleUpdateType,
			Body:    fields{"name": orNull(aName), "description": aTextOrNull, "is_public": aBool}.in("volume_type"),
			Handler: withBody("volume_type", s.updateType)},
		{Method: http.MethodDelete, Path: "/types/{id}", Rule: volume.RuleDeleteType, Status: http.StatusAccepted,
			Handler: byID(s.DeleteType)},
		{Method: http.MethodGet, Path: "/types/{id}/os-volume-type-access", Rule: volume.RuleListAccess,
			Handler: s.listTypeAccess},
	}, actions("/types",
		action{name: "addProjectAccess", rule: volume.RuleAddAccess, fields: project, handle: s.setTypeAccess(true)},
		action{name: "removeProjectAccess", rule: volume.RuleRemoveAccess, fields: project,
			handle: s.setTypeAccess(false)},
	)...)
}

func typeID(r *httpapi.Request) structs.VolumeTypeID { return pathID[structs.VolumeTypeID](r) }

// typeListing needs types that have only the extra specs that the caller may see.
var typeListing = listing[volumes.Type]{key: "volume_types", linksKey: "volume_type_links", lenient: true,
	filters: []string{"name~", "is_public", "extra_specs"}, since: map[string]httpapi.Microversion{"extra_specs": 52},
	columns: map[string]column[volumes.Type]{
		"id":          func(_ state.Reader, t *volumes.Type) any { return string(t.ID) },
		"name":        func(_ state.Reader, t *volumes.Type) any { return t.Name },
		"description": func(_ state.Reader, t *volumes.Type) any { return text(t.Description) },
		"extra_specs": func(_ state.Reader, t *volumes.Type) any { return t.ExtraSpecs },
		"created_at":  func(_ state.Reader, t *volumes.Type) any { return t.CreatedAt },
	},
	handled: []string{"is_public"}}

// publicFilter returns the filter is_public, by default true. Only administrators have one.
func publicFilter(r *httpapi.Request) (public, filtered bool, err error) {
	want := cmp.Or(body.Last(r.Query()["is_public"]), "true")
	public, ok := oslo.ParseBool(want)
	if !ok && !strings.EqualFold(want, "none") {
		return false, false, httpapi.BadRequest("Invalid is_public filter [%s]", want)
	}
	return public, ok && r.Caller.IsAdmin(), nil
}

// listTypes lists by default the types that the caller's project may use. For administrators,
// is_public=false selects the private types, and is_public=none all.
func (s service) listTypes(r *httpapi.Request) (any, error) {
	public, filtered, err := publicFilter(r)
	if err != nil {
		return nil, err
	}
	all, err := s.Types(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	var shown []*volumes.Type
	for _, t := range all {
		if !filtered || public && t.OpenTo(r.Caller.ProjectID) || !public && !t.Public {
			visible := *t
			visible.ExtraSpecs = volume.VisibleSpecs(r.Caller, t)
			shown = append(shown, &visible)
		}
	}
	return typeListing.answer(r, nil, shown, viewTypeDetail)
}

// viewType returns a type as the answer to PUT has it.
func viewType(r *httpapi.Request, t *volumes.Type) object {
	o := object{"id": t.ID, "name": t.Name, "description": t.Description, "is_public": t.Public}
	if r.Can(volume.RuleShowTypeSpecs, r.Caller.Own()) {
		o["extra_specs"] = volume.VisibleSpecs(r.Caller, t)
	}
	return o
}

func viewTypeDetail(r *httpapi.Request, _ state.Reader, t *volumes.Type) object {
	o := viewType(r, t)
	if r.Can(volume.RuleShowTypeAccess, r.Caller.Own()) {
		o[publicKey] = t.Public
	}
	if r.Method == http.MethodGet && r.Can(volume.RuleShowTypeQoS, r.Caller.Own()) {
		o["qos_specs_id"] = nullable(t.QoSID)
	}
	return o
}

func (s service) showType(r *httpapi.Request) (_ any, err error) {
	var t *volumes.Type
	if id := typeID(r); id == "default" {
		t, err = s.DefaultType(r.Context(), r.Caller)
	} else {
		t, err = s.Type(r.Context(), r.Caller, id)
	}
	if err != nil {
		return nil, err
	}
	return object{"volume_type": viewTypeDetail(r, nil, t)}, nil
}

type typeBody struct {
	Name         string            `json:"name"`
	Description  *string           `json:"description"`
	ExtraSpecs   map[string]string `json:"extra_specs"`
	Public       *body.FlexBool    `json:"is_public"`
	AccessPublic *body.FlexBool    `json:"os-volume-type-access:is_public"`
}

func (b typeBody) changes() volumes.TypeChanges {
	return volumes.TypeChanges{Name: strings.TrimSpace(b.Name), Public: (*bool)(cmp.Or(b.Public, b.AccessPublic)),
		Description: volumes.Text{Set: b.Description != nil, Value: b.Description},
		ExtraSpecs:  volumes.MapEdit{Set: b.ExtraSpecs}}
}

func (s service) createType(r *httpapi.Request, b typeBody) (any, error) {
	t, err := s.CreateType(r.Context(), r.Caller, b.changes())
	if err != nil {
		return nil, err
	}
	return object{"volume_type": viewTypeDetail(r, nil, t)}, nil
}

func (s service) updateType(r *httpapi.Request, b typeBody) (any, error) {
	if b.Name == "" && b.Description == nil && b.Public == nil {
		return nil, httpapi.BadRequest("Specify volume type name, description, is_public or a combination thereof.")
	}
	t, err := s.UpdateType(r.Context(), r.Caller, typeID(r), b.changes())
	if err != nil {
		return nil, err
	}
	return object{"volume_type": viewType(r, t)}, nil
}

func (s service) listTypeAccess(r *httpapi.Request) (any, error) {
	projects, err := s.TypeProjects(r.Context(), r.Caller, typeID(r))
	return object{"volume_type_access": viewAll(projects, func(p structs.ProjectID) object {
		return object{"volume_type_id": typeID(r), "project_id": p}
	})}, err
}

func (s service) setTypeAccess(allowed bool) httpapi.Handler {
	return withAction(func(r *httpapi.Request, b map[string]structs.ProjectID) (any, error) {
		return nil, s.SetTypeAccess(r.Context(), r.Caller, typeID(r), b["project"], allowed)
	})
}
