package volumes

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Snapshot is the data of a volume at one moment. It is kept in the volume's store.
type Snapshot struct {
	structs.Meta
	ID          structs.SnapshotID `codec:"id"`
	VolumeID    structs.VolumeID   `codec:"v"`
	UserID      structs.UserID     `codec:"u"`
	Name        *string            `codec:"n,omitempty"`
	Description *string            `codec:"d,omitempty"`
	Metadata    map[string]string  `codec:"md,omitempty"`

	// The state sets the other fields, most of them from the volume.
	ProjectID     structs.ProjectID    `codec:"p"`
	TypeID        structs.VolumeTypeID `codec:"ty"`
	Status        Status               `codec:"s"`
	SizeGiB       int64                `codec:"sz"`
	Bootable      bool                 `codec:"b,omitempty"`
	ImageMetadata map[string]string    `codec:"imd,omitempty"`
	Job           uint64               `codec:"j"`            // that took it; the order of a volume's snapshots
	Progress      string               `codec:"pg,omitempty"` // as a client has reported it, such as 80%
	CreatedAt     structs.Time         `codec:"created"`
	UpdatedAt     structs.Time         `codec:"updated"`

	GroupSnapshotID string `codec:"gs,omitempty"`
}

// Require returns Cinder's refusal unless the snapshot has one of the statuses.
func (s *Snapshot) Require(action string, allowed ...Status) error {
	return requireStatus("snapshot", string(s.ID), s.Status, action, allowed)
}

var snapshotTable = state.NewTable("volume_snapshots", func(v *Snapshot) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *Snapshot, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("group_snapshot", func(v *Snapshot, keys *state.Keys) {
		if v.GroupSnapshotID != "" {
			keys.Add(v.GroupSnapshotID)
		}
	}),
	state.NewIndex("volume", func(v *Snapshot, keys *state.Keys) {
		keys.Add(string(v.VolumeID), state.NewestFirst(structs.Time(v.Job)))
	}))

// GetSnapshot returns a snapshot, or nil.
func GetSnapshot(r state.Reader, id structs.SnapshotID) *Snapshot {
	return snapshotTable.Get(r, string(id))
}

// Snapshots iterates over all snapshots.
func Snapshots(r state.Reader) iter.Seq[*Snapshot] { return snapshotTable.All(r) }

// ProjectSnapshots iterates over the snapshots of a project, newest first.
func ProjectSnapshots(r state.Reader, p structs.ProjectID) iter.Seq[*Snapshot] {
	return snapshotTable.Scan(r, "project", string(p))
}

// VolumeSnapshots iterates over the snapshots of a volume, newest first.
func VolumeSnapshots(r state.Reader, id structs.VolumeID) iter.Seq[*Snapshot] {
	return snapshotTable.Scan(r, "volume", string(id))
}

// putSnapshot writes a snapshot and keeps the usage of quotas in step.
func putSnapshot(tx *state.Txn, s *Snapshot, now structs.Time) {
	old := GetSnapshot(tx, s.ID)
	if old == nil || old.ProjectID != s.ProjectID || old.TypeID != s.TypeID {
		if old != nil {
			addUsage(tx, old.ProjectID, old.charge(), -1)
		}
		addUsage(tx, s.ProjectID, s.charge(), 1)
	}
	s.UpdatedAt = now
	snapshotTable.Put(tx, s)
}

func removeSnapshot(tx *state.Txn, id structs.SnapshotID) {
	if old := snapshotTable.Delete(tx, string(id)); old != nil {
		addUsage(tx, old.ProjectID, old.charge(), -1)
		partDeleted(tx, old.GroupSnapshotID)
	}
}

// setSnapshotStatus ignores a missing snapshot.
func setSnapshotStatus(tx *state.Txn, id structs.SnapshotID, status Status, now structs.Time) {
	if old := GetSnapshot(tx, id); old != nil {
		s := *old
		s.Status = status
		putSnapshot(tx, &s, now)
	}
}

// SnapshotCreateRequest takes a snapshot. InUse allows it for an attached volume.
type SnapshotCreateRequest struct {
	Snapshot  Snapshot     `codec:"s"`
	InUse     bool         `codec:"iu,omitempty"`
	RequestID string       `codec:"r"`
	Now       structs.Time `codec:"now"`
}

// SnapshotCreate takes a snapshot and returns it.
var SnapshotCreate = fsm.RegisterOnce(306, "volume-snapshot-create", CreateSnapshot)

// CreateSnapshot is SnapshotCreate as a part of another command.
func CreateSnapshot(tx *state.Txn, r *SnapshotCreateRequest) (*Snapshot, error) {
	s := &r.Snapshot
	v, err := edit(tx, s.VolumeID)
	if err != nil {
		return nil, err
	}
	if GetSnapshot(tx, s.ID) != nil {
		return nil, structs.Errorf(structs.KindConflict, "Snapshot %s exists already.", s.ID)
	}
	allowed := []Status{Available}
	if r.InUse {
		allowed = append(allowed, InUse)
	}
	s.GroupSnapshotID = "" // only addGroupSnapshot makes the parts of one
	v.addSnapshot(s, Job{Kind: JobSnapshot, RequestID: r.RequestID}, r.Now)
	if err := cmp.Or(v.Require("take a snapshot", allowed...), checkQuota(tx, s.ProjectID, s.charge())); err != nil {
		return nil, err
	}
	putSnapshot(tx, s, r.Now)
	dispatch(tx, v, r.Now)
	return s, nil
}

// addSnapshot completes a new snapshot, and gives a copy of its volume the job that makes it.
func (v *Volume) addSnapshot(s *Snapshot, j Job, now structs.Time) {
	s.ProjectID, s.TypeID, s.SizeGiB, s.Status, s.CreatedAt = v.ProjectID, v.TypeID, v.SizeGiB, Creating, now
	s.Bootable, s.ImageMetadata, j.SnapshotID = v.Bootable, v.ImageMetadata, s.ID
	v.enqueue(j)
	s.Job = v.LastJob
}

// checkUnread refuses to delete a snapshot while it is being copied.
func (s *Snapshot) checkUnread(r state.Reader) error {
	for reader := range Readers(r, s.VolumeID) {
		if reader.Jobs[0].SnapshotID == s.ID {
			return Invalid("snapshot", "Snapshot %s is being copied to a new volume. Delete it when that has ended.", s.ID)
		}
	}
	return nil
}

func snapshotTaken(tx *state.Txn, _ *Volume, j *Job, err *structs.Error, now structs.Time) {
	switch s := GetSnapshot(tx, j.SnapshotID); {
	case s != nil && s.GroupSnapshotID != "": // all parts get their status together
		changeGroupSnapshot(tx, s.GroupSnapshotID, func(g *GroupSnapshot) { g.Failed = g.Failed || err != nil })
	case s == nil || s.Status != Creating:
	case err != nil:
		setSnapshotStatus(tx, s.ID, Error, now)
	default:
		setSnapshotStatus(tx, s.ID, Available, now)
	}
}

// SnapshotDeleteRequest deletes a snapshot of the volume. Force allows any status.
type SnapshotDeleteRequest struct {
	Action
	SnapshotID structs.SnapshotID `codec:"s"`
	Force      bool               `codec:"f,omitempty"`
}

// SnapshotDelete deletes a snapshot.
var SnapshotDelete = registerAction(307, "volume-snapshot-delete",
	func(tx *state.Txn, v *Volume, r *SnapshotDeleteRequest) error {
		s := GetSnapshot(tx, r.SnapshotID)
		if s == nil || s.VolumeID != v.ID {
			return NotFound("Snapshot", r.SnapshotID)
		}
		if err := s.Require("delete it", Available, Error, ErrorDeleting); err != nil && !r.Force {
			return err
		}
		if err := cmp.Or(s.checkUngrouped(), s.checkUnread(tx)); err != nil {
			return err
		}
		setSnapshotStatus(tx, s.ID, Deleting, r.Now)
		if v.Retired && !keepsSnapshots(tx, v.ID) && v.GroupID == "" && checkUnused(tx, v, true) == nil {
			beginDelete(tx, v, r.RequestID, r.Now)
			return nil
		}
		v.enqueue(Job{Kind: JobDeleteSnapshot, SnapshotID: s.ID, RequestID: r.RequestID})
		return nil
	})

func snapshotDeleted(tx *state.Txn, v *Volume, j *Job, err *structs.Error, now structs.Time) {
	if err != nil && v.Engine != "" {
		setSnapshotStatus(tx, j.SnapshotID, ErrorDeleting, now)
		if s := GetSnapshot(tx, j.SnapshotID); s != nil {
			partDeleted(tx, s.GroupSnapshotID)
		}
		return
	}
	removeSnapshot(tx, j.SnapshotID)
}

// SnapshotUpdateRequest changes the record of a snapshot.
type SnapshotUpdateRequest struct {
	ID     structs.SnapshotID `codec:"id"`
	Edit   Edit               `codec:"e"`
	Status Status             `codec:"s,omitempty"` // "" keeps it
	// Reported says that Status is the outcome of a creation or deletion outside the cluster. It is
	// KindInvalid for any other change of the status, and while a host works on the snapshot.
	Reported bool         `codec:"rep,omitempty"`
	Progress string       `codec:"pg,omitempty"`
	Now      structs.Time `codec:"now"`
}

// reportable has the statuses that may be reported for a snapshot, by its present one.
var reportable = map[Status][]Status{Creating: {Creating, Available, Error}, Deleting: {Deleting, ErrorDeleting}}

// SnapshotUpdate changes the record of a snapshot and returns it.
var SnapshotUpdate = register(326, "volume-snapshot-update",
	func(tx *state.Txn, r *SnapshotUpdateRequest) (*Snapshot, error) {
		old := GetSnapshot(tx, r.ID)
		if old == nil {
			return nil, NotFound("Snapshot", r.ID)
		}
		s := *old
		busy := slices.ContainsFunc(GetVolume(tx, s.VolumeID).Jobs, func(j Job) bool {
			return j.SnapshotID == s.ID || j.Kind == JobDelete
		}) || s.GroupSnapshotID != ""
		if r.Reported && (busy || !slices.Contains(reportable[s.Status], r.Status)) {
			return nil, Invalid("snapshot", "The status %s cannot be reported for snapshot %s, which is %s.", r.Status,
				s.ID, s.Status)
		}
		if err := r.Edit.apply(&s.Name, &s.Description, &s.Metadata); err != nil {
			return nil, err
		}
		if r.Status != "" {
			s.Status, s.Progress = r.Status, r.Progress
		}
		putSnapshot(tx, &s, r.Now)
		return &s, nil
	})
