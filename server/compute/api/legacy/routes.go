// Package legacy serves the deprecated and removed parts of the Compute API: the routes for images,
// volumes, networks, floating addresses, security groups and bare metal nodes, which Nova forwarded
// to other services until 2.35; the frozen list of extensions; and the API before 2.1.
package legacy

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// The last microversions of the routes that Nova forwards to other services, and of those for the
// metadata of images.
const (
	lastProxy         = 35
	lastImageMetadata = 38
)

type service struct{ *compute.Service }

// Routes returns the routes of this package.
func Routes(c *compute.Service) []httpapi.Route {
	s := &service{c}
	return slices.Concat(s.removedRoutes(), extensionRoutes(extensions), s.imageRoutes(), s.imageMetadataRoutes(),
		s.volumeRoutes(), s.snapshotRoutes(),
		s.networkRoutes(), s.floatingIPRoutes(), s.securityGroupRoutes(), s.baremetalRoutes(),
		s.assistedSnapshotRoutes(), s.externalEventRoutes())
}

// until sets the last microversion of routes.
func until(last httpapi.Microversion, routes []httpapi.Route) []httpapi.Route {
	for i := range routes {
		routes[i].Max = last
	}
	return routes
}
