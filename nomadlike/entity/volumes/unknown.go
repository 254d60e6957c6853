package volumes

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// SetUnknown replaces the records of the volumes that a host has without an assignment. The copies that it has
// set aside go to their owners instead.
func SetUnknown(tx *state.Txn, host structs.HostID, copies []backups.UnknownCopy, now structs.Time) {
	for _, old := range UnknownOn(tx, host) {
		backups.PutUnknown(tx, &backups.Unknown{ID: old.ID})
	}
	for _, c := range copies {
		c.HostID = host
		if isUnknown(tx, &c) && !keepAside(tx, &c, now) {
			place := GetStore(tx, host, c.Store).Service()
			backups.PutUnknown(tx, &backups.Unknown{ID: string(c.VolumeID) + "@" + place, Kind: backups.UnknownVolume,
				Place: place, Files: 1, Bytes: c.SizeGiB << 30, Volume: &c})
		}
	}
}

// UnknownOn returns the records that the last report of a host has made.
func UnknownOn(r state.Reader, host structs.HostID) []*backups.Unknown {
	return slices.Collect(state.Where(backups.AllUnknown(r), func(u *backups.Unknown) bool {
		return u.Volume != nil && u.Volume.HostID == host
	}))
}

// isUnknown reports whether a host still has the store of a copy, and no assignment for the copy.
func isUnknown(r state.Reader, c *backups.UnknownCopy) bool {
	if GetStore(r, c.HostID, c.Store) == nil {
		return false
	}
	a := AssignmentOf(r, c.HostID, c.VolumeID)
	inStore := func(a *Assignment) bool { return a.Store == c.Store }
	return a == nil || !(inStore(a) || slices.ContainsFunc(a.Others, inStore))
}

// UnknownData iterates over the unknown data of all kinds about which an operator has yet to decide.
func UnknownData(r state.Reader) iter.Seq[*backups.Unknown] {
	return state.Where(backups.AllUnknown(r), func(u *backups.Unknown) bool {
		return !u.Delete && (u.Volume == nil || isUnknown(r, u.Volume))
	})
}

// DeleteUnknown makes a server, the leader or a host remove unknown data. It is KindConflict for the copy of a volume
// in doubt, which may be the only good one.
var DeleteUnknown = fsm.RegisterOnce(1104, "unknown-data-delete",
	func(tx *state.Txn, r *backups.IDRequest) (fsm.None, error) {
		old := backups.GetUnknown(tx, r.ID)
		if old == nil || (old.Volume != nil && !isUnknown(tx, old.Volume)) {
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "there is no unknown data %.200q: see `kilonova "+
				"operator unknown-data list`", r.ID)
		}
		u, c := *old, old.Volume
		if c == nil {
			u.Delete = true
			backups.PutUnknown(tx, &u)
			return fsm.None{}, nil
		}
		if v := GetVolume(tx, c.VolumeID); v != nil && v.Doubt != nil {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "%s may have the newest data of volume %s: first "+
				"choose a copy with `kilonova volume recover`, or delete the volume", u.Place, v.ID)
		}
		putRemnant(tx, &Remnant{HostID: c.HostID, VolumeID: c.VolumeID, Store: c.Store, Generation: c.Generation})
		backups.PutUnknown(tx, &backups.Unknown{ID: u.ID})
		return fsm.None{}, nil
	}).Since(fsm.FormatKeeping)
