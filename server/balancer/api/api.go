// Package api serves Octavia's API v2, as far as package balancer has it.
//
// Each kind of resource has a struct with the fields that a request can change. It is filled from the record, and the
// request is decoded over it. Answers are maps, so that one function filters and sorts all lists.
package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

const (
	root    = "/load-balancer"
	version = "/v2"
	prefix  = root + version
	// newestMinor ends the list of versions. Clients take the last one.
	newestMinor = 22
)

// providers are the names that clients ask for. They all mean the same.
var providers = []string{"amphora", "octavia"}

// anyObject lets a route have a body, which decode checks.
var anyObject = schema.Must(map[string]any{"type": "object"})

type handlers struct{ *balancer.Service }

// Services returns the API with its list of versions.
func Services(s *balancer.Service) []*httpapi.Service {
	h := handlers{s}
	routes := slices.Concat(h.balancerRoutes(), h.listenerRoutes(), h.poolRoutes(), h.memberRoutes(),
		h.monitorRoutes(), h.quotaRoutes(), []httpapi.Route{
			{Method: http.MethodGet, Path: "/lbaas/providers", Rule: balancer.RuleProviders, Handler: listProviders},
			{Method: http.MethodGet, Path: "/lbaas/flavors", Rule: balancer.RuleFlavors, Handler: listFlavors}})
	for i := range routes {
		routes[i].Path = version + routes[i].Path
	}
	for _, path := range []string{"", "/"} {
		routes = append(routes,
			httpapi.Route{Method: http.MethodGet, Path: path, Rule: httpapi.Anyone, Handler: versions})
	}
	return []*httpapi.Service{{Name: "load-balancer", Prefix: root, Errors: errorFormat{}, Routes: routes,
		FollowsPolicy: true, CanonicalPath: canonicalPath, MaxBody: 1 << 20}}
}

// canonicalPath accepts v2.0 for v2, a slash at the end, and the suffix .json.
func canonicalPath(path string) string {
	if rest, ok := strings.CutPrefix(path, prefix+".0/"); ok {
		path = prefix + "/" + rest
	}
	if !strings.HasPrefix(path, prefix+"/") {
		return path
	}
	return strings.TrimSuffix(strings.TrimSuffix(path, "/"), ".json")
}

// errorFormat is Octavia's.
type errorFormat struct{}

// Status implements httpapi.Errors.
func (errorFormat) Status(structs.Kind) int { return 0 }

// Body implements httpapi.Errors.
func (errorFormat) Body(f *httpapi.Fault, _ http.Header) any {
	code := "Client"
	if f.Status >= http.StatusInternalServerError {
		code = "Server"
	}
	return object{"faultcode": code, "faultstring": f.Message, "debuginfo": nil}
}

func versions(r *httpapi.Request) (any, error) {
	var all []object
	for minor := range newestMinor + 1 {
		all = append(all, object{"id": fmt.Sprint("v2.", minor), "status": "SUPPORTED",
			"links": []httpapi.Link{{Rel: "self", Href: r.RootURL() + prefix}}})
	}
	all[newestMinor]["status"] = "CURRENT"
	return object{"versions": all}, nil
}

func listProviders(r *httpapi.Request) (any, error) {
	var all []object
	for _, name := range providers {
		all = append(all, object{"name": name, "description": "HAProxy on a host"})
	}
	return list(r, "providers", all)
}

func listFlavors(*httpapi.Request) (any, error) {
	return object{"flavors": []object{}, "flavors_links": []object{}}, nil
}
