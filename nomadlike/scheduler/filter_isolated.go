package scheduler

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// IsolationRefuses returns why the isolated hosts and images of the settings keep an image from a host,
// or "". As in Nova, an instance that boots from a volume has no image.
func IsolationRefuses(s *settings.ClusterSettings, host string, image structs.ImageID) string {
	switch onIsolated, ofIsolated := slices.Contains(s.IsolatedHosts, host), isolated(s, image); {
	case ofIsolated && !onIsolated:
		return "the image runs only on isolated hosts"
	case onIsolated && !ofIsolated && !s.SharedIsolatedHosts:
		return "the host runs only isolated images"
	}
	return ""
}

func isolated(s *settings.ClusterSettings, image structs.ImageID) bool {
	return image != "" && slices.Contains(s.IsolatedImages, string(image))
}

// isolatedHostsFilter is Nova's IsolatedHostsFilter. Unlike there, it runs whenever the settings have
// isolated hosts or images.
type isolatedHostsFilter struct{}

func (isolatedHostsFilter) name() string { return "IsolatedHostsFilter" }
func (isolatedHostsFilter) applies(q *query) bool {
	s := q.scheduler.cache.settings
	return len(s.IsolatedHosts)+len(s.IsolatedImages) > 0
}
func (f isolatedHostsFilter) pass(q *query, h *candidate) bool { return f.why(q, h) == "" }
func (isolatedHostsFilter) why(q *query, h *candidate) string {
	return IsolationRefuses(q.scheduler.cache.settings, h.host.Name, q.ImageID)
}
