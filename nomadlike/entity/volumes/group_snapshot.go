package volumes

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// GroupSnapshot is a snapshot of each volume of a group, all of one point in the order of writes.
type GroupSnapshot struct {
	structs.Meta
	ID          string         `codec:"id"`
	GroupID     string         `codec:"g"`
	UserID      structs.UserID `codec:"u"`
	Name        *string        `codec:"n,omitempty"`
	Description *string        `codec:"d,omitempty"`

	// The state sets the other fields.
	ProjectID structs.ProjectID `codec:"p"`
	TypeID    string            `codec:"ty"` // of the group
	Status    Status            `codec:"s"`
	// CloneID is the group for whose creation alone the snapshot exists.
	CloneID string `codec:"cl,omitempty"`
	// Taking says that its jobs have not ended, whatever Status says, and Failed that one has failed.
	Taking bool `codec:"tk,omitempty"`
	Failed bool `codec:"f,omitempty"`
	// Idle are the volumes that no guest may get until the moment of the snapshot is fixed.
	Idle      []structs.VolumeID `codec:"i,omitempty"`
	CreatedAt structs.Time       `codec:"created"`
}

// Require returns Cinder's refusal unless the group snapshot has one of the statuses.
func (s *GroupSnapshot) Require(action string, allowed ...Status) error {
	return requireStatus("GroupSnapshot", s.ID, s.Status, action, allowed)
}

var groupSnapshotTable = state.NewTable("volume_group_snapshots",
	func(v *GroupSnapshot) []string { return []string{v.ID} },
	state.NewIndex("project", func(v *GroupSnapshot, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("group", func(v *GroupSnapshot, keys *state.Keys) { keys.Add(v.GroupID) }),
	state.NewIndex("taking", func(v *GroupSnapshot, keys *state.Keys) {
		if v.Taking {
			keys.Add(v.GroupID)
		}
	}))

// GetGroupSnapshot returns a group snapshot, or nil.
func GetGroupSnapshot(r state.Reader, id string) *GroupSnapshot { return groupSnapshotTable.Get(r, id) }

// GroupSnapshots iterates over all group snapshots.
func GroupSnapshots(r state.Reader) iter.Seq[*GroupSnapshot] { return groupSnapshotTable.All(r) }

// ProjectGroupSnapshots iterates over the group snapshots of a project, newest first.
func ProjectGroupSnapshots(r state.Reader, p structs.ProjectID) iter.Seq[*GroupSnapshot] {
	return groupSnapshotTable.Scan(r, "project", string(p))
}

// MemberSnapshots iterates over the snapshots of which a group snapshot consists.
func MemberSnapshots(r state.Reader, id string) iter.Seq[*Snapshot] {
	return snapshotTable.Scan(r, "group_snapshot", id)
}

// checkUngrouped refuses to take a snapshot out of its group snapshot.
func (s *Snapshot) checkUngrouped() error {
	if s.GroupSnapshotID != "" {
		return Invalid("snapshot", "Snapshot %s must not be part of a group, but is in group snapshot %s.", s.ID,
			s.GroupSnapshotID)
	}
	return nil
}

// GroupSnapshotCreateRequest takes a snapshot of a group. It is KindInvalid unless the group has
// volumes, and all are available or in use.
type GroupSnapshotCreateRequest struct {
	Snapshot  GroupSnapshot `codec:"s"`
	RequestID string        `codec:"r"`
	Now       structs.Time  `codec:"now"`
}

// GroupSnapshotCreate begins to take a group snapshot, and returns it.
var GroupSnapshotCreate = register(435, "volume-group-snapshot-create",
	func(tx *state.Txn, r *GroupSnapshotCreateRequest) (*GroupSnapshot, error) {
		s := &r.Snapshot
		if err := addGroupSnapshot(tx, s, r.RequestID, r.Now); err != nil {
			return nil, err
		}
		startSnapshot(tx, s, r.Now)
		return s, nil
	})

// addGroupSnapshot stores a group snapshot with its snapshots and jobs. The caller must call startSnapshot.
func addGroupSnapshot(tx *state.Txn, s *GroupSnapshot, requestID string, now structs.Time) error {
	g, members := GetGroup(tx, s.GroupID), slices.Collect(GroupVolumes(tx, s.GroupID))
	switch {
	case g == nil:
		return NotFound("Group", s.GroupID)
	case GetGroupSnapshot(tx, s.ID) != nil:
		return structs.Errorf(structs.KindConflict, "GroupSnapshot %s exists already.", s.ID)
	case len(members) == 0:
		return Invalid("Group", "Source group %s cannot be empty.", g.ID)
	}
	if err := g.Require("copy it", Available, InUse, Error); err != nil {
		return err
	}
	s.ProjectID, s.TypeID, s.Status, s.Taking, s.CreatedAt = g.ProjectID, g.TypeID, Creating, true, now
	for _, v := range members {
		if len(v.Hosts) == 0 {
			s.Idle = append(s.Idle, v.ID)
		}
	}
	for _, v := range members {
		v = v.Copy()
		job, part := Job{Kind: JobSnapshot, RequestID: requestID}, &Snapshot{VolumeID: v.ID, UserID: s.UserID,
			ID: structs.SnapshotID(derivedID(s.ID, v.ID)), Name: s.Name, Description: s.Description,
			GroupSnapshotID: s.ID}
		if len(v.Hosts) > 0 && len(members)-len(s.Idle) > 1 {
			job.Kind, job.Phase = JobHeldSnapshot, PhaseWait
		}
		v.addSnapshot(part, job, now)
		if err := v.Require("take a snapshot", Available, InUse); err != nil {
			return err
		}
		if err := checkQuota(tx, s.ProjectID, part.charge()); err != nil && s.CloneID == "" {
			return err
		}
		putSnapshot(tx, part, now)
		putVolume(tx, v, now)
	}
	groupSnapshotTable.Put(tx, s)
	return nil
}

func startSnapshot(tx *state.Txn, s *GroupSnapshot, now structs.Time) {
	for _, v := range slices.Collect(GroupVolumes(tx, s.GroupID)) {
		dispatch(tx, GetVolume(tx, v.ID).Copy(), now)
	}
}

// changeGroupSnapshot calls change with a shallow copy of a group snapshot, and writes it.
func changeGroupSnapshot(tx *state.Txn, id string, change func(*GroupSnapshot)) {
	s := *GetGroupSnapshot(tx, id)
	change(&s)
	groupSnapshotTable.Put(tx, &s)
}

// endSnapshot gives a group snapshot and all its parts one status, and withdraws the jobs that are left.
// err is nil after a success.
func endSnapshot(tx *state.Txn, s *GroupSnapshot, err *structs.Error, now structs.Time) {
	status, parts := Available, slices.Collect(MemberSnapshots(tx, s.ID))
	if err != nil {
		status = Error
	}
	changeGroupSnapshot(tx, s.ID, func(s *GroupSnapshot) {
		s.Status, s.Taking, s.Failed, s.Idle = status, false, false, nil
	})
	for _, part := range parts {
		setSnapshotStatus(tx, part.ID, status, now)
	}
	for _, part := range parts {
		if v, i := jobOf(tx, part); i >= 0 {
			v = v.Copy()
			v.Jobs = slices.Delete(v.Jobs, i, i+1)
			dispatch(tx, v, now)
		}
	}
	if s.CloneID != "" {
		releaseClone(tx, s.CloneID, err, now)
	}
}

// jobOf returns the volume of a snapshot, and the position of the job that takes it, or -1.
func jobOf(r state.Reader, s *Snapshot) (*Volume, int) {
	v := GetVolume(r, s.VolumeID)
	return v, slices.IndexFunc(v.Jobs, func(j Job) bool { return j.Number == s.Job })
}

// GroupSnapshotRequest deletes a group snapshot, or with a Status only overwrites that. The deletion is
// KindInvalid while the snapshot is being taken or copied.
type GroupSnapshotRequest struct {
	ID        string       `codec:"id"`
	Status    Status       `codec:"s,omitempty"`
	RequestID string       `codec:"r"`
	Now       structs.Time `codec:"now"`
}

// GroupSnapshotDelete deletes a group snapshot, which stays until its parts are gone.
var GroupSnapshotDelete = register(436, "volume-group-snapshot-delete",
	func(tx *state.Txn, r *GroupSnapshotRequest) (fsm.None, error) {
		return fsm.None{}, deleteGroupSnapshot(tx, r.ID, r.RequestID, r.Now)
	})

// GroupSnapshotReset overwrites the status of a group snapshot. One that is being taken fails first.
var GroupSnapshotReset = register(437, "volume-group-snapshot-reset",
	func(tx *state.Txn, r *GroupSnapshotRequest) (fsm.None, error) {
		s := GetGroupSnapshot(tx, r.ID)
		if s == nil {
			return fsm.None{}, NotFound("GroupSnapshot", r.ID)
		}
		if s.Taking {
			endSnapshot(tx, s, errGroupSnapshot, r.Now)
		}
		if GetGroupSnapshot(tx, r.ID) != nil { // that of a failed clone may be gone
			changeGroupSnapshot(tx, r.ID, func(s *GroupSnapshot) { s.Status = r.Status })
		}
		return fsm.None{}, nil
	})

// deleteGroupSnapshot changes nothing if it fails.
func deleteGroupSnapshot(tx *state.Txn, id, requestID string, now structs.Time) error {
	s := GetGroupSnapshot(tx, id)
	if s == nil {
		return NotFound("GroupSnapshot", id)
	}
	err, parts := s.Require("delete it", Available, Error, ErrorDeleting), slices.Collect(MemberSnapshots(tx, id))
	for _, part := range parts {
		err = cmp.Or(err, part.checkUnread(tx))
	}
	if err != nil {
		return err
	}
	changeGroupSnapshot(tx, id, func(s *GroupSnapshot) { s.Status = Deleting })
	for _, part := range parts {
		setSnapshotStatus(tx, part.ID, Deleting, now)
	}
	for _, part := range parts {
		v := GetVolume(tx, part.VolumeID).Copy()
		v.enqueue(Job{Kind: JobDeleteSnapshot, SnapshotID: part.ID, RequestID: requestID})
		dispatch(tx, v, now)
	}
	return nil
}

// partDeleted must be called when the deletion of a snapshot has ended. id may be "".
func partDeleted(tx *state.Txn, id string) {
	parts := slices.Collect(MemberSnapshots(tx, id))
	switch {
	case GetGroupSnapshot(tx, id) == nil:
	case len(parts) == 0:
		groupSnapshotTable.Delete(tx, id)
	case !slices.ContainsFunc(parts, func(s *Snapshot) bool { return s.Status == Deleting }):
		changeGroupSnapshot(tx, id, func(s *GroupSnapshot) { s.Status = ErrorDeleting })
	}
}
