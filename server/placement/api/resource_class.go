package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

const classPath = "/resource_classes/{name}"

var classRoutes = []httpapi.Route{
	{Method: http.MethodGet, Path: "/resource_classes", Min: 2, Rule: placement.RuleListClasses, Handler: listClasses},
	{Method: http.MethodPost, Path: "/resource_classes", Min: 2, Rule: placement.RuleCreateClass, Body: classBody,
		Status: http.StatusCreated, Handler: createClass},
	{Method: http.MethodGet, Path: classPath, Min: 2, Rule: placement.RuleShowClass, Handler: showClass},
	{Method: http.MethodPut, Path: classPath, Min: 2, Max: 6, Rule: placement.RuleUpdateClass, Body: classBody,
		Handler: renameClass},
	{Method: http.MethodPut, Path: classPath, Min: 7, Rule: placement.RuleUpdateClass, Status: http.StatusCreated,
		Handler: ensureClass},
	{Method: http.MethodDelete, Path: classPath, Min: 2, Rule: placement.RuleDeleteClass, Status: http.StatusNoContent,
		Handler: deleteClass},
}

var classBody = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["name"],
	"properties": {"name": {"type": "string"}}}`)

type class struct {
	Name  string         `json:"name"`
	Links []httpapi.Link `json:"links"`
}

func viewClass(r *httpapi.Request, name string) class {
	return class{name, []httpapi.Link{{Rel: "self", Href: r.Service.Prefix + "/resource_classes/" + name}}}
}

func listClasses(r *httpapi.Request) (any, error) {
	names, err := service(r).Classes(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	var out []class
	for _, name := range names {
		out = append(out, viewClass(r, name))
	}
	modified(r, 0)
	return map[string]any{"resource_classes": out}, nil
}

func showClass(r *httpapi.Request) (any, error) {
	if err := service(r).CheckClass(r.Context(), r.Caller, r.Vars["name"]); err != nil {
		return nil, err
	}
	modified(r, 0)
	return viewClass(r, r.Vars["name"]), nil
}

func createClass(r *httpapi.Request) (any, error) {
	var b class
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	if err := service(r).CreateClass(r.Context(), r.Caller, b.Name); err != nil {
		return nil, err
	}
	locate(r, "/resource_classes/"+b.Name)
	return nil, nil
}

func renameClass(r *httpapi.Request) (any, error) {
	var b class
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	if err := service(r).RenameClass(r.Context(), r.Caller, r.Vars["name"], b.Name); err != nil {
		return nil, err
	}
	return viewClass(r, b.Name), nil
}

func ensureClass(r *httpapi.Request) (any, error) {
	created, err := service(r).EnsureClass(r.Context(), r.Caller, r.Vars["name"])
	if err != nil {
		return nil, err
	}
	locate(r, "/resource_classes/"+r.Vars["name"])
	return createdOrExists(created), nil
}

func deleteClass(r *httpapi.Request) (any, error) {
	return nil, service(r).DeleteClass(r.Context(), r.Caller, r.Vars["name"])
}
