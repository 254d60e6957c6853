package identity

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Ancestors returns the projects above a project, nearest first, without the domain.
func Ancestors(r state.Reader, p *identities.Project) []*identities.Project {
	var out []*identities.Project
	for parent := identities.GetProject(r, p.ParentID); parent != nil &&
		!slices.ContainsFunc(out, func(a *identities.Project) bool { return a.ID == parent.ID }); {
		out = append(out, parent)
		parent = identities.GetProject(r, parent.ParentID)
	}
	return out
}

// Children returns the projects directly below a project or domain.
func Children(r state.Reader, n Node) []*identities.Project {
	if n.Project != nil {
		return slices.Collect(identities.ProjectsBelow(r, n.Project.ID))
	}
	var out []*identities.Project
	for p := range identities.ProjectsOfDomain(r, n.Domain.ID) {
		if p.ParentID == "" {
			out = append(out, p)
		}
	}
	return out
}

// Below calls f for every project below a project.
func Below(r state.Reader, id structs.ProjectID, f func(*identities.Project)) {
	for p := range identities.ProjectsBelow(r, id) {
		f(p)
		Below(r, p.ID, f)
	}
}

// NormalizeTags returns the tags without the space around them, sorted, each once.
func NormalizeTags(tags []string) []string {
	out := make([]string, 0, len(tags))
	for _, t := range tags {
		out = append(out, strings.TrimSpace(t))
	}
	slices.Sort(out)
	return slices.Compact(out)
}
