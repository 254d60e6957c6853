package job

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// progress says how far a deployment is in one group. It goes on if no field is set.
type progress struct {
	done     bool
	after    bool   // it waits for another group
	canaries bool   // they are available, and wait for their promotion
	stuck    string // why nothing can change without a person or a host
	failure  string
}

// deploy decides about the groups of a service. It completes the steps of their slots, and returns the
// request for all else, or nil.
func (v *view) deploy(slotsOf func(group string) []*step) *jobs.AdvanceRequest {
	r := &jobs.AdvanceRequest{Key: v.job.Key, IfJob: v.job.ModifyIndex, IfDeployment: v.deployment.ModifyIndex,
		Now: structs.TimeOf(v.wall)}
	budgets, found := jobs.BudgetsOf(v.rd, v.job), map[string]progress{}
	var roll func(g *jobs.Group) progress
	roll = func(g *jobs.Group) progress {
		if p, ok := found[g.Name]; ok {
			return p
		}
		o := &rollout{view: v, group: g, count: v.job.Count(g.Name), budgets: budgets, request: r}
		for _, name := range g.After {
			if !roll(v.version.Group(name)).done && v.deployment.Status != jobs.DeploymentSuccessful {
				o.after = name
			}
		}
		found[g.Name] = o.decide(slotsOf(g.Name))
		return found[g.Name]
	}
	for _, c := range v.job.Counts {
		if g := v.version.Group(c.Group); g != nil {
			roll(g)
			continue
		}
		for _, st := range slotsOf(c.Group) { // a removed group is only repaired
			if st.empty() && st.slot.Version > 0 {
				v.fill(st, st.slot.Version)
			}
			st.ration(true)
		}
	}
	if v.deployment.Active() && v.deployment.Status != jobs.DeploymentPaused {
		r.Verdict = v.verdict(found)
	}
	if r.Changes == nil && r.Extras == nil && r.Verdict == nil {
		return nil
	}
	return r
}

// verdict returns the status that the groups give to the deployment, or nil if it has that.
func (v *view) verdict(groups map[string]progress) *jobs.Verdict {
	next, goesOn, stuck := &jobs.Verdict{Status: jobs.DeploymentRunning}, false, ""
	for _, g := range v.version.Groups {
		switch p := groups[g.Name]; {
		case p.failure != "":
			return &jobs.Verdict{Status: jobs.DeploymentFailed, Reason: shorten(p.failure), Revert: g.Update.AutoRevert}
		case p.canaries && g.Update.AutoPromote:
			next.Promote, goesOn = append(next.Promote, g.Name), true
		case p.canaries:
			next.Canaries = append(next.Canaries, g.Name)
		case p.stuck != "":
			stuck = cmp.Or(stuck, shorten(p.stuck))
		case !p.done && !p.after:
			goesOn = true
		}
	}
	switch {
	case goesOn:
	case next.Canaries != nil:
		next.Status = jobs.DeploymentWaiting
		next.Reason = "the canaries of " + strings.Join(next.Canaries, ", ") + " wait for their promotion"
	case stuck != "":
		next.Status, next.Reason = jobs.DeploymentWaiting, stuck
	default:
		next.Status = jobs.DeploymentSuccessful
	}
	d := v.deployment
	if next.Status == d.Status && next.Reason == d.Reason && slices.Equal(next.Canaries, d.Canaries) &&
		next.Promote == nil {
		return nil
	}
	return next
}
