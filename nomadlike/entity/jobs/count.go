package jobs

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Count is the number of slots that a group is to have.
type Count struct {
	Group string `codec:"g"`
	Slots int    `codec:"n"`
	Extra int    `codec:"x,omitempty"` // temporary slots with the next indexes
	// Surplus is how many of Slots go when the deployment succeeds, and Added how many go if it is reverted.
	Surplus int `codec:"sur,omitempty"`
	Added   int `codec:"add,omitempty"`
}

// Target returns the number of slots that the group has after a successful deployment.
func (c Count) Target() int { return c.Slots - c.Surplus }

// IsSurplus reports whether the slot with an index only stays until the deployment has succeeded.
func (c Count) IsSurplus(index int) bool { return index >= c.Target() && index < c.Slots }

// Scaled returns the count with another number of slots, which no end of a deployment changes. A larger one
// makes extra slots regular.
func (c Count) Scaled(slots int) Count {
	return Count{Group: c.Group, Slots: slots, Extra: max(0, min(c.Extra, c.Slots+c.Extra-slots))}
}

// towards is Scaled for a deployment that may yet fail.
func (c Count) towards(target int) Count {
	before := c.Slots - c.Added
	next := c.Scaled(max(before, target))
	next.Surplus = next.Slots - target
	next.Added = next.Slots - before
	return next
}

// Count returns the slots that a group is to have; none if the job lacks the group.
func (j *Job) Count(group string) Count {
	if i := slices.IndexFunc(j.Counts, func(c Count) bool { return c.Group == group }); i >= 0 {
		return j.Counts[i]
	}
	return Count{Group: group}
}

// CountsAfter returns the counts of a job that gets the version v. It takes a count from v only if that
// differs from the last one that a file gave, so that a file does not undo a scaling. A revert of a deployment
// that has not succeeded gives the counts from before that deployment.
func CountsAfter(r state.Reader, j *Job, v *Version) (counts []Count) {
	if v.Batch {
		return nil
	}
	stable := StableVersion(r, j.Key)
	// A job without a stable version may have one by the time that these counts are committed.
	revertible := keepsGuests(r) && j.Version > 0
	reverts := revertible && stable != nil && v.CopyOf == stable.Number && stable.Number != j.Version
	for _, g := range v.Groups {
		counts = append(counts, j.Count(g.Name))
	}
	for _, c := range j.Counts {
		if v.Group(c.Group) == nil {
			counts = append(counts, c)
		}
	}
	for i, c := range counts {
		g, was := v.Group(c.Group), NewestWith(r, j.Key, c.Group).Group(c.Group)
		isNew := was == nil || !slices.Contains(j.Counts, c)
		if !reverts && !CurrentDeployment(r, j).Active() {
			c.Added = 0 // a deployment has failed without a revert, and the user has kept its slots
		}
		switch {
		case g == nil:
		case reverts && !isNew:
			c = c.Scaled(c.Slots - c.Added)
		case !isNew && was.Count == g.Count:
		case revertible:
			c = c.towards(g.Count)
		default:
			c = c.Scaled(g.Count)
		}
		counts[i] = c
	}
	return counts
}

// countsOnSuccess returns the counts of a job whose deployment succeeds. A revert drops only the groups that
// the failed deployment has added.
func countsOnSuccess(r state.Reader, j *Job, d *Deployment) []Count {
	counts := []Count{}
	for _, c := range j.Counts {
		switch {
		case CurrentVersion(r, j).Group(c.Group) != nil:
			counts = append(counts, c.Scaled(c.Target()))
		case d.Reverts && keepsGuests(r) && c.Slots > c.Added:
			counts = append(counts, c.Scaled(c.Slots-c.Added))
		}
	}
	return counts
}

// countsOf returns the counts of the groups that a version has, without extra slots.
func countsOf(v *Version, all []Count) (counts []Count) {
	for _, c := range all {
		if v.Group(c.Group) != nil {
			c.Extra = 0
			counts = append(counts, c)
		}
	}
	return counts
}
