// Package api serves the OpenStack Placement API.
package api

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

// Versioning is the supported range of Placement's microversions.
var Versioning = httpapi.Versioning{Type: "placement", Major: 1, Min: 0, Max: 39,
	Vary:        []string{"openstack-api-version"},
	Malformed:   func(v string) string { return "Invalid microversion: invalid version string: " + v },
	Unsupported: func(v string) string { return "Unacceptable version header: " + v }}

// Services returns the API at /placement.
func Services() []*httpapi.Service {
	v := Versioning
	return []*httpapi.Service{{Name: "placement", Prefix: "/placement", Versioning: &v, Errors: errorFormat{},
		FollowsPolicy: true, Refusal: "Policy does not allow %s to be performed.", InvalidField: invalidField,
		MaxBody: maxBody, Routes: routes()}}
}

// maxBody leaves room for a request's command in one log entry.
const maxBody = 256 << 10

func invalidField(path []string, reason string) string {
	if len(path) == 0 {
		return "JSON does not validate: " + reason
	}
	return "JSON does not validate: " + reason + " (in " + strings.Join(path, ".") + ")"
}

func routes() []httpapi.Route {
	return slices.Concat([]httpapi.Route{
		{Method: http.MethodGet, Path: "", Rule: httpapi.Anyone, Handler: version},
		{Method: http.MethodGet, Path: "/", Rule: httpapi.Anyone, Handler: version},
	}, providerRoutes, inventoryRoutes, aggregateRoutes, traitRoutes, classRoutes, usageRoutes, allocationRoutes,
		candidateRoutes, reshaperRoutes)
}

func service(r *httpapi.Request) placement.Service { return placement.New(r.Core) }

// decode decodes a body that has passed its schema.
func decode(r *httpapi.Request, into any) error {
	if err := body.Unmarshal(r.Body, into); err != nil {
		return httpapi.BadRequest("Malformed JSON: %v", err)
	}
	return nil
}

// canonical returns a UUID in lower case and with dashes. ok is false for other text, which it
// returns unchanged.
func canonical(text string) (id string, ok bool) {
	id = strings.ToLower(strings.NewReplacer("urn:", "", "uuid:", "", "{", "", "}", "", "-", "").Replace(text))
	if len(id) != 32 || strings.Trim(id, "0123456789abcdef") != "" {
		return text, false
	}
	return id[:8] + "-" + id[8:12] + "-" + id[12:16] + "-" + id[16:20] + "-" + id[20:], true
}

// idOf returns the canonical form of an id.
func idOf[ID ~string](text string) ID {
	id, _ := canonical(text)
	return ID(id)
}

// locate sets the Location header to a path of the service.
func locate(r *httpapi.Request, path string) { r.Writer.Header().Set("Location", r.BaseURL+path) }

// createdOrExists returns the answer to a PUT that creates something unless it exists.
func createdOrExists(created bool) httpapi.Reply {
	if created {
		return httpapi.Reply{Status: http.StatusCreated}
	}
	return httpapi.Reply{Status: http.StatusNoContent}
}

// list returns a slice that is encoded as [] if it is empty.
func list(names []string) []string { return append([]string{}, names...) }

type versionDoc struct {
	ID         string         `json:"id"`
	MaxVersion string         `json:"max_version"`
	MinVersion string         `json:"min_version"`
	Status     string         `json:"status"`
	Links      []httpapi.Link `json:"links"`
}

func version(r *httpapi.Request) (any, error) {
	modified(r, 0)
	return map[string][]versionDoc{"versions": {
		{ID: "v1.0", MaxVersion: "1.39", MinVersion: "1.0", Status: "CURRENT", Links: []httpapi.Link{
			{Rel: "self", Href: ""}}}}}, nil
}

// modified sets the caching headers that responses have since microversion 1.15. If at is zero,
// Last-Modified is the present time.
func modified(r *httpapi.Request, at structs.Time) {
	if r.Version < 15 {
		return
	}
	t := at.Time()
	if at.IsZero() {
		t = time.Now().UTC()
	}
	h := r.Writer.Header()
	h.Set("Last-Modified", t.Format(http.TimeFormat))
	h.Set("Cache-Control", "no-cache")
}
