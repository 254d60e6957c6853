// Package api serves OpenStack's Compute API v2.1 with the microversions 2.1 to 2.104: instances,
// which the API calls servers, with their actions, flavors, keypairs, hypervisors, services, zones
// and limits. Each file serves one resource. Responses follow Nova's API reference and its REST API
// version history.
package api

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/legacy"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// The range of microversions.
const (
	MinVersion httpapi.Microversion = 1
	MaxVersion httpapi.Microversion = 104
)

// The paths of the version documents and of the service on the agent's port.
const (
	VersionsPrefix = "/compute"
	Prefix         = VersionsPrefix + "/v2.1"
)

// New returns the API of a Compute service under Prefix.
func New(c *compute.Service) *httpapi.Service {
	s := newService("compute", Prefix, routes(c))
	s.ProjectInPath, s.RequestIDHeader = true, "X-Compute-Request-Id"
	s.Versioning = &httpapi.Versioning{Type: "compute", LegacyHeader: "X-OpenStack-Nova-API-Version", Major: 2,
		Min: MinVersion, Max: MaxVersion}
	return s
}

// newService returns a service with Nova's conventions.
func newService(name, prefix string, routes []httpapi.Route) *httpapi.Service {
	return &httpapi.Service{Name: name, Type: "compute", Prefix: prefix, Routes: routes, FollowsPolicy: true,
		Errors: errorFormat{}, StrictContentType: true, HideMethods: true}
}

// Legacy returns the API before 2.1 under LegacyPrefix: the routes of 2.1 without microversions and
// their headers. It ignores unknown keys in bodies.
func Legacy(c *compute.Service) *httpapi.Service {
	s := newService("compute", LegacyPrefix, legacy.Legacy(routes(c)))
	s.ProjectInPath, s.RequestIDHeader = true, "X-Compute-Request-Id"
	return s
}

// Services returns the whole Compute API: the current API, the one before 2.1, and the documents
// that list the two.
func Services(c *compute.Service) []*httpapi.Service {
	return []*httpapi.Service{New(c), Legacy(c), versions(legacyVersion, currentVersion)}
}

func routes(c *compute.Service) []httpapi.Route {
	s := &service{c}
	servers := s.serverRoutes()
	return s.withPointers(slices.Concat(servers, volumesBoot(servers), s.resourceRoutes(), legacy.Routes(c),
		versionRoutes()))
}

// lastVolumesBoot is the last microversion with /os-volumes_boot, an alias of /servers.
const lastVolumesBoot = 102

// volumesBootActions are the actions of /os-volumes_boot: those of Nova's own servers controller.
// Nova's extensions add the other actions to /servers only.
var volumesBootActions = []string{"confirmResize", "createImage", "os-start", "os-stop", "reboot", "rebuild", "resize",
	"revertResize", "trigger_crash_dump"}

// volumesBoot returns the routes of /servers under /os-volumes_boot, their former path for
// instances that boot from volumes. Links in the responses lead to /servers.
func volumesBoot(servers []httpapi.Route) []httpapi.Route {
	var alias []httpapi.Route
	for _, r := range servers {
		rest, ok := strings.CutPrefix(r.Path, "/servers")
		ok = ok && r.Min <= lastVolumesBoot && (rest == "" || rest == "/detail" || rest == "/{id}" ||
			rest == "/{id}/action" && slices.Contains(volumesBootActions, r.Action))
		if !ok {
			continue
		}
		r.Path = "/os-volumes_boot" + rest
		if r.Max == 0 || r.Max > lastVolumesBoot {
			r.Max = lastVolumesBoot
		}
		alias = append(alias, r)
	}
	return alias
}
