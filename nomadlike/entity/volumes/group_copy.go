package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// derivedID returns the id of a part of a record. The proposer cannot choose it, because it does not
// know which volumes a group has when the command is applied.
func derivedID[ID ~string](whole string, part ID) string {
	return uuids.Derive(uuids.OID, whole+"/"+string(part))
}

// cloneSnapshotID returns the id of the group snapshot that exists while g is cloned from its source.
func (g *Group) cloneSnapshotID() string { return derivedID(g.ID, "clone") }

// copyGroup stores a new group with a copy of each volume of its source.
func copyGroup(tx *state.Txn, r *GroupCreateRequest) (*Group, error) {
	g := &r.Group
	from, err := sourceOfCopy(tx, r)
	if err != nil {
		return nil, err
	}
	source, snapshots := GetGroup(tx, from.GroupID), slices.Collect(MemberSnapshots(tx, from.ID))
	g.Status, g.TypeID, g.Zone, g.VolumeTypes = Creating, source.TypeID, source.Zone, source.VolumeTypes
	for _, s := range snapshots {
		spec := &Spec{ID: structs.VolumeID(derivedID(g.ID, s.VolumeID)), ProjectID: g.ProjectID, UserID: g.UserID,
			TypeID: s.TypeID, Zone: g.Zone, Origin: Origin{SnapshotID: s.ID}, KeyID: derivedID(g.ID, s.ID)}
		if from.CloneID != "" {
			spec.Origin = Origin{VolumeID: s.VolumeID}
		}
		v, err := newVolume(tx, spec, r.RequestID, r.Now)
		if err != nil {
			return nil, err
		}
		if v.GroupID, v.Jobs[0].SnapshotID = g.ID, s.ID; from.CloneID != "" {
			v.Jobs[0].Phase = PhaseWait
		}
		place(tx, v, "", r.Now)
		putVolume(tx, v, r.Now)
	}
	groupTable.Put(tx, g)
	if from.CloneID != "" {
		startSnapshot(tx, from, r.Now)
	}
	settleGroup(tx, g.ID, r.Now)
	return GetGroup(tx, g.ID), nil
}

// sourceOfCopy returns the group snapshot with the data of a new group. That of a clone is new.
func sourceOfCopy(tx *state.Txn, r *GroupCreateRequest) (*GroupSnapshot, error) {
	g := &r.Group
	if g.SnapshotID == "" {
		s := &GroupSnapshot{ID: g.cloneSnapshotID(), GroupID: g.SourceID, UserID: g.UserID, CloneID: g.ID,
			Name: new("for the clone " + g.ID)}
		return s, addGroupSnapshot(tx, s, r.RequestID, r.Now)
	}
	s := GetGroupSnapshot(tx, g.SnapshotID)
	switch {
	case s == nil:
		return nil, NotFound("GroupSnapshot", g.SnapshotID)
	case s.CloneID != "":
		return nil, Invalid("GroupSnapshot", "Group snapshot %s exists only until its clone is complete.", s.ID)
	}
	return s, s.Require("create a group from it", Available)
}

// releaseClone lets the volumes of a clone begin to copy their snapshots, or ends them with err.
func releaseClone(tx *state.Txn, id string, err *structs.Error, now structs.Time) {
	for _, listed := range slices.Collect(GroupVolumes(tx, id)) {
		v := GetVolume(tx, listed.ID)
		if v == nil || !v.creating() || v.Jobs[0].Phase != PhaseWait {
			continue
		}
		v = v.Copy()
		if v.Jobs[0].Phase = ""; err != nil {
			endJob(tx, v, err, now)
		}
		dispatch(tx, v, now)
	}
}

// finishCopy ends the creation of a group once none of its volumes is being created.
func finishCopy(tx *state.Txn, g *Group, now structs.Time) {
	status := Available
	for v := range GroupVolumes(tx, g.ID) {
		if v.creating() {
			return
		}
		if v.NoData {
			status = Error
		}
	}
	if g.Status == Creating {
		setGroupStatus(tx, g, status)
	}
	dropCloneSnapshot(tx, g, now)
}

// dropCloneSnapshot deletes the group snapshot from which a group was cloned, if that still exists. If
// that fails, the user can delete it.
func dropCloneSnapshot(tx *state.Txn, g *Group, now structs.Time) {
	s := GetGroupSnapshot(tx, g.cloneSnapshotID())
	if s == nil || s.CloneID == "" {
		return
	}
	c := *s
	c.CloneID = ""
	groupSnapshotTable.Put(tx, &c)
	if c.Taking {
		endSnapshot(tx, &c, errDeleted, now)
	}
	_ = deleteGroupSnapshot(tx, c.ID, "", now)
}
