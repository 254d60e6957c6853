package backups

import (
	"cmp"
	"iter"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// Kind says what a backup has.
type Kind string

// Kinds of backups.
const (
	KindInstance Kind = ""
	KindVolume   Kind = "volume" // one that no guest uses
	KindCloud    Kind = "cloud"  // the state, with the data of images and objects
)

func (k Kind) String() string { return cmp.Or(string(k), "instance") }

// Key names a folder in a target.
type Key struct {
	Target string `codec:"t"`
	Kind   Kind   `codec:"knd,omitempty"`
	// SourceID is the id of the instance, volume or cluster.
	SourceID string `codec:"i"`
}

// Source names what the folder's backups are of, as in "volume ID".
func (k Key) Source() string { return k.Kind.String() + " " + k.SourceID }

// Subject returns the subject of the folder's tasks.
func (k Key) Subject() string {
	if k.Kind == KindInstance {
		return k.SourceID + "/" + k.Target
	}
	return k.SourceID + "/" + k.Target + "/" + string(k.Kind)
}

// KeyOf is the inverse of Subject.
func KeyOf(subject string) Key {
	id, rest, _ := strings.Cut(subject, "/")
	target, kind, _ := strings.Cut(rest, "/")
	return Key{Target: target, Kind: Kind(kind), SourceID: id}
}

// Folder has the backups of one source in one target, which share their chunks. Its record exists while it
// has a backup.
type Folder struct {
	structs.Meta
	Key
	ProjectID structs.ProjectID `codec:"p"`
	// ServerID is a server that reaches the target, or "".
	ServerID structs.ServerID `codec:"srv,omitempty"`
	ReadOnly bool             `codec:"ro,omitempty"`
	Stored   int64            `codec:"sz"` // bytes

	// Verify asks for a verification. VerifiedAt is the end of the last one, or else the folder's creation.
	Verify     bool         `codec:"v,omitempty"`
	Verified   bool         `codec:"vd,omitempty"` // at least once
	VerifiedAt structs.Time `codec:"vat"`
	// PruneHeld is set from a failed prune until the next try is due.
	PruneHeld bool `codec:"held,omitempty"`
	// PruneError and VerifyError are those of the last such task, and FailedAt is the time of the later one.
	PruneError  string       `codec:"pe,omitempty"`
	VerifyError string       `codec:"ve,omitempty"`
	FailedAt    structs.Time `codec:"fat,omitempty"`
}

var folderTable = state.NewTable("backup_folders",
	func(v *Folder) []string { return []string{v.Target, v.SourceID} },
	state.NewIndex("project", func(v *Folder, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("verify", func(v *Folder, keys *state.Keys) {
		if v.Verify {
			keys.Add()
		}
	}))

// GetFolder returns a folder, or nil.
func GetFolder(r state.Reader, k Key) *Folder {
	return folderTable.Get(r, k.Target, k.SourceID)
}

// Folders iterates over all folders, by target.
func Folders(r state.Reader) iter.Seq[*Folder] { return folderTable.All(r) }

// Stored returns the bytes that a project has in the targets to which this cloud writes.
func Stored(r state.Reader, p structs.ProjectID) (bytes int64) {
	for f := range folderTable.Scan(r, "project", string(p)) {
		if !f.ReadOnly {
			bytes += f.Stored
		}
	}
	return bytes
}

// editFolder changes a folder if it exists.
func editFolder(tx *state.Txn, k Key, change func(*Folder)) {
	old := GetFolder(tx, k)
	if old == nil {
		return
	}
	f := *old
	change(&f)
	if f != *old {
		folderTable.Put(tx, &f)
	}
}

func retryPrune(tx *state.Txn, k Key) { editFolder(tx, k, func(f *Folder) { f.PruneHeld = false }) }

// The only steps of PruneTask and VerifyTask.
const (
	StepPrune  steps.Name = "prune"
	StepVerify steps.Name = "verify"
)

func oneStep(name steps.Name, deadline time.Duration) steps.Table {
	return steps.Table{Steps: []steps.Step{
		{Name: name, On: steps.OnServer, Deadline: deadline, Retries: 2, Backoff: time.Second}}}
}

func ownerOf(r state.Reader, subject string) structs.ProjectID {
	if f := GetFolder(r, KeyOf(subject)); f != nil {
		return f.ProjectID
	}
	return ""
}

// wantsPrune is false while a run may rely on chunks that no manifest names yet. A run that begins later waits
// for the end of the task.
func wantsPrune(r state.Reader, k Key) bool {
	f := GetFolder(r, k)
	return f != nil && !f.PruneHeld && HasStatus(r, k, Deleting) && !HasStatus(r, k, Creating) && !AwaitsTakeOver(r)
}

const pruneKind = "backup-prune"

// Pruning reports whether a server may be removing chunks from a folder.
func Pruning(r state.Reader, k Key) bool { return tasks.Get(r, pruneKind, k.Subject()) != nil }

// PruneTask removes the manifests of a folder's deleted backups, and the chunks that no manifest names.
var PruneTask = tasks.Register(tasks.Kind{
	Name: pruneKind, Table: oneStep(StepPrune, 6*time.Hour), Owner: ownerOf,
	Wants: func(r state.Reader, subject string) bool { return wantsPrune(r, KeyOf(subject)) },
	Open: func(r state.Reader) iter.Seq2[string, structs.ServerID] {
		return func(yield func(string, structs.ServerID) bool) {
			var last Key
			for b := range WithStatus(r, Deleting) {
				if b.Key != last && wantsPrune(r, b.Key) && !yield(b.Subject(), GetFolder(r, b.Key).ServerID) {
					return
				}
				last = b.Key
			}
		}
	},
	Ended: func(tx *state.Txn, t *tasks.Task, now structs.Time) {
		editFolder(tx, KeyOf(t.Subject), func(f *Folder) {
			f.PruneHeld, f.PruneError = t.Status == steps.Failed, ""
			if f.PruneHeld {
				f.PruneError, f.FailedAt = t.Error, now
			}
		})
	},
})

// VerifyTask reads all backups of a folder. They share chunks, so damage to one may concern all.
var VerifyTask = tasks.Register(tasks.Kind{
	Name: "backup-verify", Table: oneStep(StepVerify, 7*24*time.Hour), Owner: ownerOf,
	Wants: func(r state.Reader, subject string) bool {
		f := GetFolder(r, KeyOf(subject))
		return f != nil && f.Verify
	},
	Open: func(r state.Reader) iter.Seq2[string, structs.ServerID] {
		return func(yield func(string, structs.ServerID) bool) {
			for f := range folderTable.Scan(r, "verify") {
				if !yield(f.Subject(), f.ServerID) {
					return
				}
			}
		}
	},
	Ended: func(tx *state.Txn, t *tasks.Task, now structs.Time) {
		editFolder(tx, KeyOf(t.Subject), func(f *Folder) {
			f.Verify, f.VerifyError = false, ""
			if t.Status == steps.Failed {
				f.VerifyError, f.FailedAt = t.Error, now
				return
			}
			f.Verified, f.VerifiedAt = true, now
		})
	},
})

// UpkeepRequest lets a failed prune begin again, and may ask for a verification.
type UpkeepRequest struct {
	Key
	Verify bool `codec:"v,omitempty"`
}

// Upkeep applies an UpkeepRequest.
var Upkeep = fsm.RegisterOnce(984, "backup-upkeep", func(tx *state.Txn, r *UpkeepRequest) (fsm.None, error) {
	editFolder(tx, r.Key, func(f *Folder) { f.PruneHeld, f.Verify = false, f.Verify || r.Verify })
	return fsm.None{}, nil
})

// PrunedRequest names the backups that a prune has removed.
type PrunedRequest struct {
	Key
	IDs    []structs.InstanceBackupID `codec:"ids"`
	Stored int64                      `codec:"sz"` // bytes that are left in the folder
}

// Pruned removes the records of deleted backups.
var Pruned = fsm.RegisterOnce(985, "backup-pruned", func(tx *state.Txn, r *PrunedRequest) (fsm.None, error) {
	editFolder(tx, r.Key, func(f *Folder) { f.Stored = r.Stored })
	for _, id := range r.IDs {
		if b := Get(tx, id); b != nil && b.Status == Deleting {
			remove(tx, b)
		}
	}
	return fsm.None{}, nil
})

// damagedCause is the Cause of a damaged backup.
const damagedCause = "a part of it is missing or corrupt"

// Verdict is the result of the verification of one backup.
type Verdict struct {
	ID     structs.InstanceBackupID `codec:"id"`
	Damage string                   `codec:"d,omitempty"` // "" if it is intact
}

// VerifiedRequest has the results of a verification.
type VerifiedRequest struct {
	Verdicts []Verdict `codec:"v"`
}

// Verified marks backups as damaged, or as available again.
var Verified = fsm.RegisterOnce(986, "backup-verified", func(tx *state.Txn, r *VerifiedRequest) (fsm.None, error) {
	for _, v := range r.Verdicts {
		if CheckRestorable(tx, v.ID) != nil {
			continue
		}
		b := *Get(tx, v.ID)
		if b.Error == v.Damage {
			continue
		}
		b.Status, b.Error = Available, v.Damage
		b.Cause = ""
		if v.Damage != "" {
			b.Status, b.Cause = Damaged, damagedCause
		}
		backupTable.Put(tx, &b)
	}
	return fsm.None{}, nil
})
