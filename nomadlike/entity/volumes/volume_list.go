package volumes

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// VolumesFrom iterates over all volumes from an id on.
func VolumesFrom(r state.Reader, id structs.VolumeID) iter.Seq[*Volume] {
	return state.ScanFrom(volumeTable, r, "id", string(id))
}

// NewestVolumes iterates over the volumes of all projects that are not newer than t, newest first.
func NewestVolumes(r state.Reader, t structs.Time) iter.Seq[*Volume] {
	return state.ScanFrom(volumeTable, r, "created", state.NewestFirst(t))
}

// ProjectVolumesFrom is ProjectVolumes without the volumes that are newer than t.
func ProjectVolumesFrom(r state.Reader, p structs.ProjectID, t structs.Time) iter.Seq[*Volume] {
	return state.ScanWithin(volumeTable, r, "project", []string{string(p)}, state.NewestFirst(t))
}

// CountVolumes returns the number of all volumes.
func CountVolumes(r state.Reader) int { return state.Len(volumeTable, r) }

// CountProjectVolumes returns the number of a project's volumes.
func CountProjectVolumes(r state.Reader, p structs.ProjectID) int {
	return state.Count(volumeTable, r, "project", string(p))
}

// ChangedVolumes returns the changes of volumes since f has seen them; see state.Table.Changes.
func ChangedVolumes(r state.Reader, f *state.Follower[Volume]) iter.Seq2[*Volume, *Volume] {
	return state.Changes(volumeTable, r, f)
}

// addImpairedKey puts a volume into the index "impaired" if it is not healthy even while all
// stores are up.
func addImpairedKey(v *Volume, keys *state.Keys) {
	if v.Doubt != nil || v.NoData || v.Engine != "" && v.Shared == "" && len(v.Copies) == 0 ||
		slices.ContainsFunc(v.Copies, v.NeedsRebuild) {
		keys.Add()
	}
}

// Unhealthy returns the volumes whose Health is not Healthy, by id. It reads all volumes only while no
// host reaches a shared store that has volumes.
func Unhealthy(r state.Reader) []*Volume {
	unhealthy := func(v *Volume) bool { return v.Health(r) != Healthy }
	for s := range sharedTable.All(r) {
		if s.Volumes > 0 && sharedWorker(r, s.Name) == nil {
			return slices.Collect(state.Where(Volumes(r), unhealthy))
		}
	}
	found := slices.Collect(state.Where(volumeTable.Scan(r, "impaired"), unhealthy))
	for s := range storeTable.Scan(r, "down") {
		found = slices.AppendSeq(found, state.Where(HostVolumes(r, s.HostID), unhealthy))
	}
	slices.SortFunc(found, func(a, b *Volume) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(found, func(a, b *Volume) bool { return a.ID == b.ID })
}
