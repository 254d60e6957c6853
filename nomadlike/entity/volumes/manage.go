package volumes

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// To manage is to make a volume or snapshot of data that a store has, and to unmanage is the reverse. A
// volume is deleted only after its host has reported that the data has left it.

// ManageableRequest is the message of Client.Manageable, whose answer is a ManageableList. It asks for
// the data that could become volumes of a store, or with Volume for the snapshots of that volume.
type ManageableRequest struct {
	HostID structs.HostID `codec:"h"`
	Store  string         `codec:"s"`
	Volume *Layout        `codec:"v,omitempty"`
	Name   string         `codec:"n,omitempty"` // unless "", the answer may leave out other names
}

// ManageableList is the answer of Client.Manageable.
type ManageableList struct {
	Found []Manageable `codec:"f,omitempty"`
}

// Manageable is an image, file or snapshot in a store.
type Manageable struct {
	Name    string `codec:"n"`
	SizeGiB int64  `codec:"sz"`          // rounded up
	Unsafe  string `codec:"u,omitempty"` // why it cannot be managed; "" if it can
}

// Worker returns a host that can be asked about a store of Pools, or "".
func (s *Store) Worker(r state.Reader) structs.HostID {
	if s.HostID != "" {
		return s.HostID
	}
	if on := sharedWorker(r, s.Name); on != nil {
		return on.HostID
	}
	return ""
}

// ManageRequest creates a volume of the data with a name in a store. The Hints of the spec name the
// host, unless the store is shared. It is KindInvalid if the store does not take the volume.
type ManageRequest struct {
	Spec      Spec         `codec:"s"`
	Store     string       `codec:"st"`
	Name      string       `codec:"n"`
	RequestID string       `codec:"r"`
	Now       structs.Time `codec:"now"`
}

// VolumeManage creates a volume of existing data, and returns it.
var VolumeManage = register(439, "volume-manage", func(tx *state.Txn, r *ManageRequest) (*Volume, error) {
	if t := GetType(tx, r.Spec.TypeID); t != nil && t.Encryption != nil {
		return nil, Invalid("volume type", "Managing to an encrypted type is not supported.")
	}
	if GetVolume(tx, structs.VolumeID(r.Name)) != nil {
		return nil, BadReference(r.Name, AlreadyManaged)
	}
	v, err := newVolume(tx, &r.Spec, r.RequestID, r.Now)
	if err != nil {
		return nil, err
	}
	v.Store, v.Jobs[0].Kind, v.Jobs[0].Reference = r.Store, JobManage, r.Name
	if err := schedule(tx, v, ""); err != nil {
		return nil, Invalid("input received", "%s.", err)
	}
	for other := range Volumes(tx) {
		sameStore := other.Store == v.Store && (v.Shared != "" || other.Engine == v.Engine)
		if sameStore && other.creating() && other.Jobs[0].Reference == r.Name {
			return nil, BadReference(r.Name, AlreadyManaged)
		}
	}
	putVolume(tx, v, r.Now)
	return v, nil
})

// AlreadyManaged is why the data of a volume or snapshot cannot be managed.
const AlreadyManaged = "already managed"

// BadReference returns the refusal to manage the data with a name.
func BadReference(name, reason string) error {
	return structs.Errorf(structs.KindInvalid, "Manage existing volume failed due to invalid backend reference %s: %s.",
		name, reason)
}

// UnmanageRequest removes the record of a volume, or with SnapshotID of one of its snapshots, and keeps the
// data. It is KindInvalid if they could not be deleted, or are encrypted.
type UnmanageRequest struct {
	Action
	SnapshotID structs.SnapshotID `codec:"s,omitempty"`
}

// VolumeUnmanage unmanages a volume or snapshot.
var VolumeUnmanage = registerAction(440, "volume-unmanage", func(tx *state.Txn, v *Volume, r *UnmanageRequest) error {
	if v.Encrypted {
		return Invalid("volume", "Unmanaging encrypted volumes is not supported.")
	}
	if r.SnapshotID != "" {
		return unmanageSnapshot(tx, v, r.SnapshotID)
	}
	if err := v.Require("unmanage it", Available, Error, ErrorRestoring, ErrorExtending, ErrorManaging); err != nil {
		return err
	}
	return beginUnmanage(tx, v, r.RequestID)
})

func beginUnmanage(r state.Reader, v *Volume, requestID string) error {
	if snapshotTable.First(r, "volume", string(v.ID)) != nil {
		return Invalid("volume", "Volume %s must not have snapshots to unmanage it.", v.ID)
	}
	if err := cmp.Or(v.CheckUngrouped("unmanage it"), checkUnused(r, v, false)); err != nil {
		return err
	}
	if v.hasWork() || v.Migration == MigrationRunning || v.Doubt != nil || !v.Reachable(r) {
		return Invalid("volume", "The data of volume %s is busy or cannot be reached. Try again later.", v.ID)
	}
	v.Status = Unmanaging
	v.enqueue(Job{Kind: JobUnmanage, RequestID: requestID})
	return nil
}

// unmanaged deletes what is left of a volume. After a failure the volume may have lost its data, unless
// the store has refused to begin.
func unmanaged(tx *state.Txn, v *Volume, j *Job, err *structs.Error, _ structs.Time) {
	switch {
	case err == nil:
		v.Status = Deleting
		v.enqueue(Job{Kind: JobDelete, RequestID: j.RequestID})
	case v.Status != Error:
	case v.NoData:
		v.Status = ErrorManaging
	case err.Kind == structs.KindInvalid || err.Kind == structs.KindNotSupported:
		v.Status = attachedStatus(tx, v.ID)
	}
}

func unmanageSnapshot(tx *state.Txn, v *Volume, id structs.SnapshotID) error {
	s := GetSnapshot(tx, id)
	if s == nil || s.VolumeID != v.ID {
		return NotFound("Snapshot", id)
	}
	if err := cmp.Or(s.Require("unmanage it", Available, Error), s.checkUngrouped(), s.checkUnread(tx)); err != nil {
		return err
	}
	if slices.ContainsFunc(v.Jobs, func(j Job) bool { return j.SnapshotID == id }) {
		return Invalid("snapshot", "Snapshot %s is being worked on. Try again when that has ended.", id)
	}
	removeSnapshot(tx, id)
	return nil
}

// SnapshotManageRequest creates the record of a snapshot that a volume has in its store under a name.
// The store renames it, unless the name is its id.
type SnapshotManageRequest struct {
	Snapshot  Snapshot     `codec:"s"`
	Name      string       `codec:"n"`
	RequestID string       `codec:"r"`
	Now       structs.Time `codec:"now"`
}

// SnapshotManage creates the record of an existing snapshot, and returns it.
var SnapshotManage = register(441, "volume-snapshot-manage",
	func(tx *state.Txn, r *SnapshotManageRequest) (*Snapshot, error) {
		s, sizeGiB := &r.Snapshot, r.Snapshot.SizeGiB
		v, err := edit(tx, s.VolumeID)
		switch {
		case err != nil:
			return nil, err
		case v.Encrypted:
			return nil, Invalid("volume", "Managing snapshots of encrypted volumes is not supported.")
		case GetSnapshot(tx, s.ID) != nil, GetSnapshot(tx, structs.SnapshotID(r.Name)) != nil,
			slices.ContainsFunc(v.Jobs, func(j Job) bool { return j.Reference == r.Name }):
			return nil, BadReference(r.Name, AlreadyManaged)
		}
		v.addSnapshot(s, Job{Kind: JobManageSnapshot, Reference: r.Name, RequestID: r.RequestID}, r.Now)
		s.SizeGiB = sizeGiB
		if err := cmp.Or(v.Require("manage a snapshot of it", Available, InUse),
			checkQuota(tx, s.ProjectID, s.charge())); err != nil {
			return nil, err
		}
		putSnapshot(tx, s, r.Now)
		dispatch(tx, v, r.Now)
		return s, nil
	})
