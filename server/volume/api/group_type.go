package api

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) groupTypeRoutes() []httpapi.Route {
	const one, specs, spec = "/group_types/{id}", "/group_types/{id}/group_specs", "/group_types/{id}/group_specs/{key}"
	const newName = `{"type": ["string", "null"], "maxLength": 255, "pattern": "^$|\\S"}` // "" keeps the name
	return from(11, []httpapi.Route{
		{Method: http.MethodGet, Path: "/group_types", Rule: volume.RuleAnyUser, Handler: s.listGroupTypes},
		{Method: http.MethodPost, Path: "/group_types", Rule: volume.RuleCreateGroupType, Status: http.StatusAccepted,
			Body: fields{"name!": aName, "description": aTextOrNull, "is_public": aBool,
				"group_specs": orNull(looseSpecs)}.in("group_type"),
			Handler: withBody("group_type", s.createGroupType)},
		{Method: http.MethodGet, Path: one, Rule: volume.RuleAnyUser, Handler: s.showGroupType},
		{Method: http.MethodPut, Path: one, Rule: volume.RuleUpdateGroupType,
			Body:    fields{"name": newName, "description": aTextOrNull, "is_public": aBool}.in("group_type"),
			Handler: withBody("group_type", s.updateGroupType)},
		{Method: http.MethodDelete, Path: one, Rule: volume.RuleDeleteGroupType, Status: http.StatusAccepted,
			Handler: byID(s.DeleteGroupType)},
		{Method: http.MethodGet, Path: specs, Rule: volume.RuleListGroupSpecs, Handler: s.showGroupSpecs},
		{Method: http.MethodPost, Path: specs, Rule: volume.RuleCreateGroupSpecs, Status: http.StatusAccepted,
			Body:    wrapped("group_specs", json.RawMessage(someSpecs)),
			Handler: withBody("group_specs", s.addGroupSpecs)},
		{Method: http.MethodGet, Path: spec, Rule: volume.RuleShowGroupSpec, Handler: s.showGroupSpecs},
		{Method: http.MethodPut, Path: spec, Rule: volume.RuleUpdateGroupSpec, Body: schema.Must(someSpecs),
			Handler: s.setGroupSpec},
		{Method: http.MethodDelete, Path: spec, Rule: volume.RuleDeleteGroupSpec, Status: http.StatusAccepted,
			Handler: s.deleteGroupSpec},
	})
}

var groupTypeListing = listing[volumes.GroupType]{key: "group_types", linksKey: "group_type_links",
	handled: []string{"is_public"}, filters: []string{"name~"},
	columns: map[string]column[volumes.GroupType]{
		"id":         func(_ state.Reader, t *volumes.GroupType) any { return t.ID },
		"name":       func(_ state.Reader, t *volumes.GroupType) any { return t.Name },
		"created_at": func(_ state.Reader, t *volumes.GroupType) any { return t.CreatedAt },
	}}

func viewGroupType(r *httpapi.Request, _ state.Reader, t *volumes.GroupType) object {
	o := object{"id": t.ID, "name": t.Name, "description": t.Description, "is_public": t.Public}
	if r.Can(volume.RuleShowGroupTypeSpecs, r.Caller.Own()) {
		o["group_specs"] = orEmpty(t.Specs)
	}
	return o
}

func answerGroupType(r *httpapi.Request, t *volumes.GroupType, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return object{"group_type": viewGroupType(r, nil, t)}, nil
}

func (s service) listGroupTypes(r *httpapi.Request) (any, error) {
	public, filtered, err := publicFilter(r)
	if err != nil {
		return nil, err
	}
	all, err := s.GroupTypes(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	return groupTypeListing.answer(r, nil, slices.DeleteFunc(all, func(t *volumes.GroupType) bool {
		return filtered && t.Public != public
	}), viewGroupType)
}

func (s service) showGroupType(r *httpapi.Request) (any, error) {
	t, err := s.GroupType(r.Context(), r.Caller, r.Route.Rule, r.Vars["id"])
	return answerGroupType(r, t, err)
}

type groupTypeBody struct {
	typeBody
	Specs map[string]string `json:"group_specs"`
}

func (s service) createGroupType(r *httpapi.Request, b groupTypeBody) (any, error) {
	b.ExtraSpecs = b.Specs
	t, err := s.CreateGroupType(r.Context(), r.Caller, b.changes())
	return answerGroupType(r, t, err)
}

func (s service) updateGroupType(r *httpapi.Request, b typeBody) (any, error) {
	if b.Name == "" && b.Description == nil && b.Public == nil {
		return nil, httpapi.BadRequest("Specify group type name, description or a combination thereof.")
	}
	t, err := s.UpdateGroupType(r.Context(), r.Caller, r.Route.Rule, r.Vars["id"], b.changes())
	return answerGroupType(r, t, err)
}

// showGroupSpecs answers with the spec that the path names, or else with all.
func (s service) showGroupSpecs(r *httpapi.Request) (any, error) {
	t, err := s.GroupType(r.Context(), r.Caller, r.Route.Rule, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	key := r.Vars["key"]
	if key == "" {
		return object{"group_specs": orEmpty(t.Specs)}, nil
	}
	if value, ok := t.Specs[key]; ok {
		return object{key: value}, nil
	}
	return nil, volumes.NotFound("Group spec", key)
}

func (s service) editGroupSpecs(r *httpapi.Request, e volumes.MapEdit) error {
	_, err := s.UpdateGroupType(r.Context(), r.Caller, r.Route.Rule, r.Vars["id"], volumes.TypeChanges{ExtraSpecs: e})
	return err
}

func (s service) addGroupSpecs(r *httpapi.Request, specs map[string]string) (any, error) {
	return object{"group_specs": specs}, s.editGroupSpecs(r, volumes.MapEdit{Set: specs})
}

func (s service) setGroupSpec(r *httpapi.Request) (any, error) {
	specs, err := body.Decode[map[string]string](r)
	if err != nil {
		return nil, err
	}
	if err := checkOnlyKey(r, *specs); err != nil {
		return nil, err
	}
	return specs, s.editGroupSpecs(r, volumes.MapEdit{Set: *specs})
}

func (s service) deleteGroupSpec(r *httpapi.Request) (any, error) {
	return nil, s.editGroupSpecs(r, volumes.MapEdit{Delete: []string{r.Vars["key"]}})
}
