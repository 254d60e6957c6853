package job

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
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

// progress returns how far the deployment is in the group.
func (o *rollout) progress() (p progress) {
	var left, unproven uint64
	var stuck, slow *jobs.Slot
	moving, u := o.acted, &o.group.Update
	for _, m := range o.members {
		slot := m.slot
		if o.surplus(m) {
			continue
		}
		if m.stuck() {
			stuck = slot
		}
		if !m.outdated && (slot.Trial || slot.State != jobs.SlotAvailable) {
			unproven++
		}
		if slot.State == jobs.SlotBlocked || slow == nil && slot.Reason != "" {
			slow = slot
		}
		if m.outdated && o.regular(m) || slot.Trial && !m.outdated {
			left++
		}
		moving = moving || !m.stuck() && (m.underway() || m.empty() || slot.Trial && !m.outdated)
		begun := slot.Repairs > 0 || slot.Guest != jobs.GuestOff || slot.State == jobs.SlotUnhealthy ||
			slot.State == jobs.SlotBlocked && slot.InstanceID != ""
		if o.deploying() && slot.Trial && !m.outdated && begun && !m.stuck() && slot.State != jobs.SlotAvailable &&
			o.elapsed(markOf("trial", slot, slot.Version), u.HealthyDeadline) {
			p.failure = fmt.Sprintf("%s was not available after %s", slot.Name(), brief(u.HealthyDeadline)) + why(slot)
			if slot.Reason == "" && o.group.Program != nil && slot.Health.Verdict == networks.Unchecked {
				p.failure += ": " + jobs.RunnerIsSilent
			}
		}
	}
	switch {
	case left == 0 && (!o.gated || (o.count.Target() == 0 && !o.frozen())):
		p.done = true
	case o.waits != "":
		p.after = true
	case o.gated && (o.room <= 0 || left == 0) && unproven == 0 && !o.acted &&
		!slices.ContainsFunc(o.members, member.begins):
		p.canaries = true
	case o.forbidden != "" && !moving:
		p.stuck = o.forbidden
	case stuck != nil && !moving:
		p.stuck = fmt.Sprintf("%s is %s", stuck.Name(), stuck.State) + why(stuck)
	case o.deploying() && o.elapsed(mark{what: "progress", group: o.group.Name, run: o.version.Number, n: left},
		u.ProgressDeadline):
		p.failure = fmt.Sprintf("group %s made no progress for %s", o.group.Name, brief(u.ProgressDeadline))
		if slow != nil {
			p.failure += fmt.Sprintf("; %s is %s", slow.Name(), slow.State) + why(slow)
		}
	}
	return p
}

// begins reports whether the slot is about to get its first instance of another version.
func (m member) begins() bool { return m.empty() && m.version != m.slot.Version }

func why(slot *jobs.Slot) string {
	if slot.Reason == "" {
		return ""
	}
	return ": " + slot.Reason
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
	// No group is promoted while the canaries of another may yet fail.
	early := slices.ContainsFunc(v.version.Groups, func(g jobs.Group) bool {
		p := groups[g.Name]
		return v.deployment.Gates(&g) && !p.canaries && !p.done && !p.after
	})
	for _, g := range v.version.Groups {
		switch p := groups[g.Name]; {
		case p.failure != "":
			return &jobs.Verdict{Status: jobs.DeploymentFailed, Reason: clip.Middle(p.failure, maxReason),
				Revert: g.Update.AutoRevert}
		case p.canaries && early:
		case p.canaries && g.Update.AutoPromote && !slices.Contains(v.deployment.Frozen, g.Name):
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
