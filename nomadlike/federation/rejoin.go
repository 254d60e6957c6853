package federation

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// projectsAtOnce keeps a joinRequest within the size that a server reads from an unknown caller.
const projectsAtOnce = 500

// rejoin asks whether a region that has been a member would lose one of some projects that have resources there.
type rejoin struct {
	Projects map[structs.ProjectID]string `codec:"projects"` // with their names
	Restores []regions.Restore            `codec:"restores"` // of its copy
}

// apply sends a request to join to one server, after a rejoin for all projects that have resources here.
func (f *Federation) apply(ctx context.Context, addr, pin string, req joinRequest) (*regions.JoinRequest, error) {
	st := f.core.Stale()
	var used []*identities.Project
	if joined(st) && !f.cfg.Keystone && f.cfg.HasResources != nil {
		used = slices.Collect(state.Where(identities.Projects(st), func(p *identities.Project) bool {
			return f.cfg.HasResources(st, p.ID)
		}))
	}
	for some := range slices.Chunk(used, projectsAtOnce) {
		question := req
		question.Rejoin = &rejoin{Projects: map[structs.ProjectID]string{},
			Restores: regions.GetFederation(st).Restores}
		for _, p := range some {
			question.Rejoin.Projects[p.ID] = p.Name
		}
		answer, err := rpc.JoinRegion[regions.JoinRequest](ctx, f.pool, addr, pin, &question)
		if err != nil {
			return nil, err
		}
		if err := requireChecked(answer); err != nil {
			return nil, err
		}
	}
	return rpc.JoinRegion[regions.JoinRequest](ctx, f.pool, addr, pin, &req)
}

// requireChecked refuses an admission as the answer to a rejoin. Only a release that is too old admits without
// checking the projects.
func requireChecked(answer *regions.JoinRequest) error {
	if answer.Federation.ID == "" {
		return nil
	}
	return structs.Errorf(structs.KindConflict, "region %s runs a release that is too old: install %s there first",
		answer.Federation.Version.Authority, fsm.PreviousRelease)
}

// check refuses an applicant whose projects st lacks, unless it is a member that has only missed their deletion.
func (r *rejoin) check(st state.Reader, a *regions.Applicant) error {
	var lost []string
	for id, name := range r.Projects {
		if identities.GetProject(st, id) == nil {
			lost = append(lost, name)
		}
	}
	c := regions.Comparison{Own: &regions.Federation{Version: a.Version, Restores: r.Restores},
		Source: regions.GetFederation(st), Harms: true}
	isMember := regions.Get(st, a.Region.Name) != nil
	if len(lost) == 0 || (isMember && c.OnlyLags()) {
		return nil
	}
	return structs.Errorf(structs.KindConflict, "region %s would lose the projects %s, which have resources there "+
		"(want that region removed and made independent, and `kilonova project delete` there for each)", a.Region.Name,
		listProjects(lost))
}
