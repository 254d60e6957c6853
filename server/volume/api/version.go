package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// released is the time of the newest microversion.
const released = "2023-08-31T00:00:00Z"

func rootRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "", Rule: httpapi.Anyone, Status: http.StatusMultipleChoices, Handler: versions},
		{Method: http.MethodGet, Path: "/", Rule: httpapi.Anyone, Status: http.StatusMultipleChoices,
			Handler: versions},
	}
}

func versionRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "", Rule: volume.RuleAnyUser, Handler: versions},
		{Method: http.MethodGet, Path: "/", Rule: volume.RuleAnyUser, Handler: versions},
	}
}

func versions(r *httpapi.Request) (any, error) {
	return object{"versions": []object{{"id": "v3.0", "status": "CURRENT", "updated": released,
		"min_version": Versioning.Text(Versioning.Min), "version": Versioning.Text(Versioning.Max),
		"links": []httpapi.Link{{Rel: "describedby", Type: "text/html", Href: "https://docs.openstack.org/"},
			{Rel: "self", Href: r.RootURL() + prefix + "/"}},
		"media-types": []object{{"base": "application/json",
			"type": "application/vnd.openstack.volume+json;version=3"}},
	}}}, nil
}
