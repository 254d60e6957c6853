package job

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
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
	var roll func(name string) progress
	roll = func(name string) progress {
		if p, ok := found[name]; ok {
			return p
		}
		o := &rollout{view: v, newest: jobs.NewestWith(v.rd, v.job.Key, name), count: v.job.Count(name),
			budgets: budgets, request: r}
		switch o.group = o.newest.Group(name); {
		case o.group == nil: // dropped many versions ago, and without an instance
			return progress{}
		case v.version.Group(name) == nil:
			o.waits = "the job's file has dropped its group"
		default:
			for _, other := range earlierGroups(v.version, o.group) {
				if !roll(other).done && v.deployment.Status != jobs.DeploymentSuccessful {
					o.waits = waitsFor(other)
				}
			}
		}
		found[name] = o.decide(slotsOf(name))
		return found[name]
	}
	for _, c := range v.job.Counts {
		roll(c.Group)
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
			return &jobs.Verdict{Status: jobs.DeploymentFailed, Reason: clip.Middle(p.failure, maxReason),
				Revert: g.Update.AutoRevert}
		case p.canaries && g.Update.AutoPromote:
			next.Promote, goesOn = append(next.Promote, g.Name), true
		case p.canaries:
			next.Canaries = append(next.Canaries, g.Name)
		case p.stuck != "":
			stuck = cmp.Or(stuck, clip.Middle(p.stuck, maxReason))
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
