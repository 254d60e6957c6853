package instances

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// LiveStates are the states of instances that are not deleted.
var LiveStates = []VMState{VMBuilding, VMActive, VMPaused, VMSuspended, VMStopped, VMRescued, VMResized,
	VMSoftDeleted, VMError, VMShelved, VMShelvedOffloaded}

// addStateKeys adds the keys in the index "state": one for all projects and one for the instance's
// own. The index leaves out active instances without a task, which are nearly all.
func addStateKeys(v *Instance, keys *state.Keys) {
	if v.Deleted() || v.VM == VMActive && v.Task == TaskNone {
		return
	}
	created := state.NewestFirst(v.CreatedAt)
	keys.Add(string(v.VM), "", created)
	if v.ProjectID != "" {
		keys.Add(string(v.VM), string(v.ProjectID), created)
	}
}

// NewestInstances iterates over the instances of all projects that are not deleted and not newer than t,
// newest first.
func NewestInstances(r state.Reader, t structs.Time) iter.Seq[*Instance] {
	return state.ScanFrom(instanceTable, r, "created", state.NewestFirst(t))
}

// InstancesInState iterates over the instances in a state that are not newer than t, newest first. The
// project "" is all. Of the active instances it has only those with a task, and it has no deleted ones.
func InstancesInState(r state.Reader, vm VMState, p structs.ProjectID, t structs.Time) iter.Seq[*Instance] {
	return state.ScanWithin(instanceTable, r, "state", []string{string(vm), string(p)}, state.NewestFirst(t))
}

// CountByState returns the number of instances in each state that has any, without the deleted ones.
func CountByState(r state.Reader) map[VMState]int {
	counts := map[VMState]int{}
	active := state.Len(instanceTable, r) - state.Count(instanceTable, r, "dead")
	for _, vm := range LiveStates {
		if n := state.Count(instanceTable, r, "state", string(vm), ""); n > 0 && vm != VMActive {
			counts[vm], active = n, active-n
		}
	}
	if active > 0 {
		counts[VMActive] = active
	}
	return counts
}

// CountLiveInstances returns the number of a project's instances that are not deleted.
func CountLiveInstances(r state.Reader, p structs.ProjectID) int {
	return state.Count(instanceTable, r, "live", string(p))
}

// CountInstances returns the number of a project's instances, with the deleted ones.
func CountInstances(r state.Reader, p structs.ProjectID) int {
	return state.Count(instanceTable, r, "live", string(p)) + state.Count(instanceTable, r, "dead", string(p))
}

// InstancesByID iterates over all instances from an id on, deleted ones too. It is the fastest way to
// read many.
func InstancesByID(r state.Reader, from structs.InstanceID) iter.Seq[*Instance] {
	return state.ScanFrom(instanceTable, r, "id", string(from))
}

// AllInstancesFrom is AllInstances that begins at the place of an instance.
func AllInstancesFrom(r state.Reader, i *Instance) iter.Seq[*Instance] {
	return state.ScanFrom(instanceTable, r, "live", string(i.ProjectID), state.NewestFirst(i.CreatedAt),
		state.IDComponent(instanceTable, string(i.ID)))
}

// SortedByProject returns instances in the order of AllInstances.
func SortedByProject(all iter.Seq[*Instance]) []*Instance {
	return slices.SortedFunc(all, func(a, b *Instance) int {
		return cmp.Or(cmp.Compare(a.ProjectID, b.ProjectID), cmp.Compare(b.CreatedAt, a.CreatedAt),
			cmp.Compare(a.ID, b.ID))
	})
}

// LiveInstancesOnHost is InstancesOnHost without deleted instances.
func LiveInstancesOnHost(r state.Reader, h structs.HostID) iter.Seq[*Instance] {
	return state.Where(InstancesOnHost(r, h), func(i *Instance) bool { return !i.Deleted() })
}

// InstanceProjects iterates over the projects that have instances, deleted ones or usage records, from an id on.
func InstanceProjects(r state.Reader, from structs.ProjectID) iter.Seq[structs.ProjectID] {
	return func(yield func(structs.ProjectID) bool) {
		for at := from; ; {
			var next []structs.ProjectID
			for _, index := range []string{"live", "dead"} {
				for i := range state.ScanFrom(instanceTable, r, index, string(at)) {
					next = append(next, i.ProjectID)
					break
				}
			}
			for u := range state.ScanFrom(usageRecordTable, r, "project", string(at)) {
				next = append(next, u.ProjectID)
				break
			}
			if len(next) == 0 || !yield(slices.Min(next)) {
				return
			}
			at = slices.Min(next) + "\x01" // after the zero byte that ends the project in a key
		}
	}
}
