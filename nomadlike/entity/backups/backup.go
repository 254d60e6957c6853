// Package backups has the records of backups of instances, volumes and the cloud, their policies, and the
// time at which the state was last saved. The data of a backup is in a target, whose manifests decide what
// exists: a scan of the target rebuilds the records.
package backups

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MaxPerSource limits the backups of one instance, volume or cluster.
const MaxPerSource = 200

// Status is the state of a backup.
type Status string

// Statuses of a backup.
const (
	Creating  Status = "creating"
	Available Status = "available"
	Failed    Status = "failed"    // its run has written no manifest
	Cancelled Status = "cancelled" // other work on its source has ended its run
	Damaged   Status = "damaged"   // a verification could not read all of it
	Missing   Status = "missing"   // the target has lost its manifest
	Deleting  Status = "deleting"
)

// Backup is the record of one backup. That of an instance has the id of the operation that makes it.
type Backup struct {
	structs.Meta
	Key
	ID         structs.InstanceBackupID `codec:"id"`
	ProjectID  structs.ProjectID        `codec:"p"` // "" for the cloud
	SourceName string                   `codec:"n"`
	PolicyID   string                   `codec:"pol,omitempty"`
	PolicyName string                   `codec:"poln,omitempty"`
	Status     Status                   `codec:"st"`
	// AllProjects says that the policy was one for all projects.
	AllProjects bool `codec:"all,omitempty" since:"19,drop"`
	// Sequence orders the backups of a source without a clock. The state sets it to the log index at which the run
	// began, or higher if a backup from a lost history has that. Backups without one are older than all others.
	Sequence uint64 `codec:"seq,omitempty" since:"19,drop"`
	// Error is for administrators, and Cause is the same without the names of hosts and files.
	Error string `codec:"e,omitempty"`
	Cause string `codec:"c,omitempty"`
	// Refused marks a run of a policy that did not begin, and so has nothing in the target.
	Refused   bool         `codec:"ref,omitempty"`
	CreatedAt structs.Time `codec:"created"`
	// RestoredTo has the instances whose restore from the backup may not have completed. It is constant.
	RestoredTo []structs.InstanceID `codec:"to,omitempty"`
	// Content is nil until the target has the manifest.
	Content *Content `codec:"con,omitempty"`
}

// Content summarizes a manifest. It is constant.
type Content struct {
	Consistency string `codec:"c"`
	Disks       int    `codec:"d"`
	Size        int64  `codec:"sz"` // bytes of all disks
	Data        int64  `codec:"dt"` // bytes of their chunks that are not zero
	// Volumes are the disks that are volumes.
	Volumes []structs.VolumeID `codec:"v,omitempty"`
	// LostFiles counts the images and objects that a backup of the cloud lacks, because no server had them.
	LostFiles int `codec:"lost,omitempty"`
	// LeftOut names the disks of an instance that the backup lacks.
	LeftOut []string `codec:"out,omitempty" since:"19,drop"`
}

// BegunAfter reports whether the backup's run began after the log entry with an index. The record of a manifest
// that a scan has found is younger than its run, and Sequence may be higher than any index.
func (b *Backup) BegunAfter(index uint64) bool { return min(b.Sequence, b.CreateIndex) > index }

// newerFirst orders backups by the log. Dates only order those without a Sequence.
func newerFirst(a, b *Backup) int {
	return cmp.Or(cmp.Compare(b.Sequence, a.Sequence), cmp.Compare(b.CreatedAt, a.CreatedAt))
}

func inLogOrder(all iter.Seq[*Backup]) iter.Seq[*Backup] {
	return slices.Values(slices.SortedStableFunc(all, newerFirst))
}

// setSequence makes a new backup the newest of its source.
func setSequence(tx *state.Txn, b *Backup) {
	if !settings.Reached(tx, fsm.FormatKeeping) {
		return
	}
	b.Sequence = tx.Index()
	for other := range OfSource(tx, b.SourceID) {
		b.Sequence = max(b.Sequence, other.Sequence+1)
	}
}

// Unsuccessful reports whether the backup's run has ended without a manifest.
func (b *Backup) Unsuccessful() bool { return b.Status == Failed || b.Status == Cancelled }

var backupTable = state.NewTable("backups", func(v *Backup) []string { return []string{string(v.ID)} },
	state.NewIndex("created", func(v *Backup, keys *state.Keys) { keys.Add(state.NewestFirst(v.CreatedAt)) }),
	state.NewIndex("project", func(v *Backup, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("source", func(v *Backup, keys *state.Keys) {
		keys.Add(v.SourceID, state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("volume", func(v *Backup, keys *state.Keys) {
		for _, id := range cmp.Or(v.Content, &Content{}).Volumes {
			keys.Add(string(id), state.NewestFirst(v.CreatedAt))
		}
	}),
	state.NewIndex("status", func(v *Backup, keys *state.Keys) {
		if v.Status != Available {
			keys.Add(string(v.Status), v.Target, v.SourceID)
		}
	}))

// Get returns a backup, or nil.
func Get(r state.Reader, id structs.InstanceBackupID) *Backup { return backupTable.Get(r, string(id)) }

// NotFound returns the error for a backup that does not exist.
func NotFound(id structs.InstanceBackupID) error {
	return structs.Errorf(structs.KindNotFound, "backup %.80q does not exist", id)
}

// All iterates over all backups, latest date first.
func All(r state.Reader) iter.Seq[*Backup] { return backupTable.Scan(r, "created") }

// OfProject iterates over a project's backups, latest date first.
func OfProject(r state.Reader, p structs.ProjectID) iter.Seq[*Backup] {
	return backupTable.Scan(r, "project", string(p))
}

// OfSource iterates over the backups of an instance, volume or cluster in all targets, newest first.
func OfSource[ID ~string](r state.Reader, id ID) iter.Seq[*Backup] {
	return inLogOrder(backupTable.Scan(r, "source", string(id)))
}

// WithVolume iterates over the backups that have a volume, alone or with its instance, newest first.
func WithVolume(r state.Reader, id structs.VolumeID) iter.Seq[*Backup] {
	return inLogOrder(backupTable.Scan(r, "volume", string(id)))
}

// InFolder iterates over the backups in a folder, newest first.
func InFolder(r state.Reader, k Key) iter.Seq[*Backup] {
	return state.Where(OfSource(r, k.SourceID), func(b *Backup) bool { return b.Key == k })
}

// WithStatus iterates over the backups with a status other than Available, by folder.
func WithStatus(r state.Reader, s Status) iter.Seq[*Backup] {
	return backupTable.Scan(r, "status", string(s))
}

// HasStatus reports whether a folder has a backup with a status other than Available.
func HasStatus(r state.Reader, k Key, s Status) bool {
	return backupTable.First(r, "status", string(s), k.Target, k.SourceID) != nil
}

// ReadOnly reports whether a backup is in a target to which this cloud does not write.
func (b *Backup) ReadOnly(r state.Reader) bool {
	f := GetFolder(r, b.Key)
	return f != nil && f.ReadOnly
}

// CheckRestorable returns KindNotFound or KindConflict unless a backup can be restored. A damaged one is
// accepted, because a later run may have sent its chunks again.
func CheckRestorable(r state.Reader, id structs.InstanceBackupID) error {
	b := Get(r, id)
	if b == nil {
		return NotFound(id)
	}
	if b.Status != Available && b.Status != Damaged {
		return structs.Errorf(structs.KindConflict, "backup %s is %s (want available)", id, b.Status)
	}
	return nil
}

// SetRestoredTo sets that field of a backup, if it exists.
func SetRestoredTo(tx *state.Txn, id structs.InstanceBackupID, to []structs.InstanceID) {
	if old := Get(tx, id); old != nil {
		b := *old
		b.RestoredTo = to
		backupTable.Put(tx, &b)
	}
}

// Begin adds the record of a run that begins. quota limits the bytes that the project stores; nil is no limit.
func Begin(tx *state.Txn, b Backup, quota *int64) error {
	if AwaitsTakeOver(tx) {
		return ErrAwaitsTakeOver
	}
	n := 0
	for other := range OfSource(tx, b.SourceID) {
		if other.Content != nil && other.Status != Deleting {
			n++
		}
	}
	if n >= MaxPerSource {
		return structs.Errorf(structs.KindQuota, "%s has %d backups, which is the limit: delete some", b.Source(), n)
	}
	if quota != nil && Stored(tx, b.ProjectID) >= *quota {
		return structs.Errorf(structs.KindQuota, "the project's backups fill its quota of %d GiB: delete some",
			*quota>>30)
	}
	if GetFolder(tx, b.Key) == nil {
		folderTable.Put(tx, &Folder{Key: b.Key, ProjectID: b.ProjectID, VerifiedAt: b.CreatedAt})
	}
	b.Status = Creating
	setSequence(tx, &b)
	backupTable.Put(tx, &b)
	return nil
}

// End records that a run has ended with Failed or Cancelled, unless it has written its manifest.
func End(tx *state.Txn, id structs.InstanceBackupID, status Status, text, cause string) {
	old := Get(tx, id)
	if old == nil || old.Status != Creating {
		return
	}
	b := *old
	b.Status = status
	b.Error, b.Cause = text, cause
	backupTable.Put(tx, &b)
	dropEarlierFailures(tx, &b)
}

// dropEarlierFailures removes the unsuccessful runs that a later one of the same policy replaces. Until then
// their chunks stay in the target, for that run to use. A refusal replaces only refusals, because it has used
// nothing.
func dropEarlierFailures(tx *state.Txn, later *Backup) {
	for b := range OfSource(tx, later.SourceID) {
		// A policy may have had another target, or none, at its refusal.
		related := b.Key == later.Key || (b.Refused && later.Sequence > 0)
		replaced := related && b.Unsuccessful() && b.ID != later.ID && b.PolicyID == later.PolicyID
		if replaced && newerFirst(later, b) <= 0 && (b.Refused || !later.Refused) {
			discard(tx, b)
		}
	}
}

// discard leaves a backup to the next prune of its folder, or removes a record that has nothing there.
func discard(tx *state.Txn, old *Backup) {
	if old.Refused {
		remove(tx, old)
		return
	}
	b := *old
	b.Status = Deleting
	backupTable.Put(tx, &b)
}

// remove deletes a record, and its folder's with the last one.
func remove(tx *state.Txn, b *Backup) {
	backupTable.Delete(tx, string(b.ID))
	for range InFolder(tx, b.Key) {
		return
	}
	folderTable.Delete(tx, b.Target, b.SourceID)
}

// Refuse records why a policy's run could not begin.
var Refuse = fsm.RegisterOnce(981, "backup-refuse", func(tx *state.Txn, b *Backup) (fsm.None, error) {
	if Get(tx, b.ID) != nil {
		return fsm.None{}, nil
	}
	b.Status, b.Refused = Failed, true
	setSequence(tx, b)
	backupTable.Put(tx, b)
	dropEarlierFailures(tx, b)
	return fsm.None{}, nil
})

// Discard begins to delete a backup. With forget it removes only the record. It is KindConflict for a backup
// that is being made, or that is in a read-only target.
func Discard(tx *state.Txn, id structs.InstanceBackupID, forget bool) error {
	b := Get(tx, id)
	switch {
	case b == nil:
		return NotFound(id)
	case b.Status == Creating:
		return structs.Errorf(structs.KindConflict, "backup %s is being made: wait for its end", id)
	case forget:
		remove(tx, b)
	case AwaitsTakeOver(tx):
		return ErrAwaitsTakeOver
	case b.ReadOnly(tx):
		return structs.Errorf(structs.KindConflict, "backup %s is in the read-only target %s", id, b.Target)
	default:
		discard(tx, b)
		retryPrune(tx, b.Key)
	}
	return nil
}

// ScanRequest says how a folder in a target differs from its records.
type ScanRequest struct {
	Key
	ServerID structs.ServerID `codec:"srv"`
	ReadOnly bool             `codec:"ro,omitempty"`
	// Found are manifests, each with an Error if the target lacks some of its data. Lost are the backups without one.
	Found []Backup                   `codec:"f,omitempty"`
	Lost  []structs.InstanceBackupID `codec:"l,omitempty"`
	// Stored is the size of the folder in bytes, or nil if the proposer has not measured it.
	Stored *int64       `codec:"sz,omitempty"`
	Now    structs.Time `codec:"now"`
}

// Scan records the manifests of a folder. It is also how a run completes its backup.
var Scan = fsm.RegisterOnce(982, "backup-scan", func(tx *state.Txn, r *ScanRequest) (fsm.None, error) {
	for i := range r.Found {
		found(tx, r, &r.Found[i])
	}
	editFolder(tx, r.Key, func(f *Folder) {
		f.ServerID, f.ReadOnly = r.ServerID, r.ReadOnly
		if r.Stored != nil {
			f.Stored = *r.Stored
		}
	})
	for _, id := range r.Lost {
		old := Get(tx, id)
		switch {
		case old == nil || old.Status == Deleting:
		case r.ReadOnly: // its own cloud has pruned it
			remove(tx, old)
		default:
			b := *old
			b.Status = Missing
			backupTable.Put(tx, &b)
		}
	}
	return fsm.None{}, nil
})

// NeedsManifest reports whether a manifest with the record's id changes the record. b may be nil.
func (b *Backup) NeedsManifest() bool {
	return b == nil || b.Status == Creating || b.Status == Missing || b.Unsuccessful()
}

func found(tx *state.Txn, r *ScanRequest, b *Backup) {
	if b.Content == nil || !Get(tx, b.ID).NeedsManifest() {
		return
	}
	if GetFolder(tx, r.Key) == nil {
		// Until a run or a prune measures the folder, its first backup stands for its size.
		folderTable.Put(tx, &Folder{Key: r.Key, ProjectID: b.ProjectID, Stored: b.Content.Data, VerifiedAt: r.Now})
	}
	b.Key, b.Status = r.Key, Available
	if b.Error != "" && settings.Reached(tx, fsm.FormatKeeping) {
		b.Status, b.Cause = Damaged, damagedCause
	}
	backupTable.Put(tx, b)
	dropEarlierFailures(tx, b)
}
