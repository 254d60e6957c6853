package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Doubt says that the state was restored from a backup, and may be wrong about where the data
// of a volume is. No host acts on the layout until the doubt has ended.
type Doubt struct {
	// Hosts have yet to report that their copy has at most Generation, which is that of the backup.
	Hosts      []structs.HostID `codec:"h"`
	Generation uint64           `codec:"g"`
	// Refuted says that a host has reported a newer copy, or none. An operator must choose the copy.
	Refuted bool `codec:"r,omitempty"`
}

var errRestored = publicError(structs.KindUnavailable, "its result is unknown, because the cluster's state was "+
	"restored")

// Restored adapts the volumes of a restored state to stores that may have seen a later history. It
// ends their jobs, because repeating one could overwrite newer data.
func Restored(tx *state.Txn) {
	restoreExternal(tx)
	for _, old := range slices.Collect(Volumes(tx)) {
		v := old.Copy()
		if v.Engine == "" {
			continue
		}
		if v.Move != nil {
			restoreMove(tx, v)
			v = v.Copy()
		}
		for len(v.Jobs) > 0 && v.Jobs[0].Kind != JobDelete {
			endJob(tx, v, errRestored, v.UpdatedAt)
		}
		if v.doubtSize(tx); len(v.Jobs) == 0 && v.Shared == "" { // a shared store has no copies that could be stale
			v.Doubt = &Doubt{Hosts: v.InSync(), Generation: v.Generation}
		} else {
			v.overrule(tx)
		}
		v.measureIfNeeded(tx)
		putVolume(tx, v, v.UpdatedAt)
	}
	for _, g := range slices.Collect(Groups(tx)) {
		settleGroup(tx, g.ID, g.CreatedAt)
	}
}

// awaitsTakeOver reports whether the first job of a volume must wait, because it would destroy data in a shared
// store that the cloud from which this one was restored may still use.
func (v *Volume) awaitsTakeOver(r state.Reader) bool {
	if v.Shared == "" || len(v.Jobs) == 0 || v.creating() {
		return false
	}
	j := &v.Jobs[0]
	destroys := j.Kind == JobDelete || j.Kind == JobDeleteSnapshot || j.Kind == JobUnmanage || j.Writes()
	return destroys && backups.AwaitsTakeOver(r)
}

// ResumeShared writes the records of all work in shared stores again, so that their hosts get the assignments that
// backups.AwaitsTakeOver has held back.
func ResumeShared(tx *state.Txn) {
	for _, v := range slices.Collect(Volumes(tx)) {
		if v.Shared != "" && len(v.Jobs) > 0 {
			volumeTable.Put(tx, v.Copy())
		}
	}
	for _, m := range slices.Collect(remnantTable.All(tx)) {
		if m.Shared != "" {
			remnantTable.Put(tx, new(*m))
		}
	}
}

// overrule ends a doubt, and raises the generation above any that a lost history has used.
func (v *Volume) overrule(r state.Reader) {
	v.Doubt, v.Generation = nil, max(v.Generation+1, state.IndexOffset(r))
}

// verify applies a host's report of the generation of its copy; 0 is no copy.
func verify(tx *state.Txn, v *Volume, host structs.HostID, generation uint64, now structs.Time) {
	if v.Doubt == nil || v.Doubt.Refuted || !slices.Contains(v.Doubt.Hosts, host) {
		return
	}
	d := *v.Doubt
	v.Doubt, d.Hosts = &d, without(d.Hosts, host)
	switch {
	case generation > 0 && len(v.Copies) == 1: // its generation also rises when a guest leaves
		v.overrule(tx)
	case generation == 0 || generation > d.Generation:
		d.Refuted, v.Status = true, Error
		const cause = "the cluster's state was restored, and an administrator must choose the copy that has its data"
		addMessage(tx, v, &Job{Kind: ActionVerify}, structs.KindConflict, cause, "see `kilonova volume recover -help`", now)
	case len(d.Hosts) == 0:
		v.Doubt = nil
	}
	v.measureIfNeeded(tx)
	putVolume(tx, v, now)
}

func without(hosts []structs.HostID, host structs.HostID) []structs.HostID {
	return slices.DeleteFunc(slices.Clone(hosts), func(h structs.HostID) bool { return h == host })
}

// RecoverRequest declares that the copy on a host has the data of a volume. All others are rebuilt
// from it, so writes that only they have are lost. It is KindConflict for a volume that works. For a
// volume in doubt, the host may be one that has received a copy since the backup.
type RecoverRequest struct {
	Action
	HostID structs.HostID `codec:"h"`
}

// VolumeRecover makes a volume usable again whose copies in sync are lost or in doubt.
var VolumeRecover = registerAction(361, "volume-recover", func(tx *state.Txn, v *Volume, r *RecoverRequest) error {
	if v.Shared != "" {
		return structs.Errorf(structs.KindConflict, "volume %s is in a shared store, and has no copies to choose from",
			v.ID)
	}
	if v.Doubt == nil && !v.NoData && v.Reachable(tx) {
		return structs.Errorf(structs.KindConflict, "volume %s has a copy that is in sync on a host that is up", v.ID)
	}
	if v.Doubt != nil && v.CopyOn(r.HostID) == nil {
		v.Copies[0].HostID = r.HostID
	}
	if v.CopyOn(r.HostID) == nil || !reachable(tx, r.HostID, v.Store) {
		return structs.Errorf(structs.KindInvalid, "host %s is down or has no copy of volume %s", r.HostID, v.ID)
	}
	*v.CopyOn(r.HostID) = Copy{HostID: r.HostID}
	v.TakeOver(r.HostID, r.Now)
	v.overrule(tx)
	v.doubtSize(tx)
	if v.NoData = false; v.Status == Error {
		v.Status = attachedStatus(tx, v.ID)
	}
	route(tx, v, r.Now)
	return nil
})

// Reachable reports whether a host that is up has a copy that is in sync, or reaches the volume's
// shared store.
func (v *Volume) Reachable(r state.Reader) bool {
	if v.Shared != "" {
		return sharedWorker(r, v.Store) != nil
	}
	return slices.ContainsFunc(v.InSync(), func(h structs.HostID) bool { return reachable(r, h, v.Store) })
}
