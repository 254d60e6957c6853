package objects

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Versioning says what a write does with the earlier versions of its key. Once set, it is never "" again.
type Versioning string

// The states of versioning.
const (
	VersioningEnabled   Versioning = "Enabled"   // each write adds a version
	VersioningSuspended Versioning = "Suspended" // a write replaces the null version, and keeps the others
)

// NullVersion names the one version of a key that was not written with VersioningEnabled.
const NullVersion = "null"

// The id of any other version is its rank and then the Era, so that no id is used again after a restore.
const rankDigits = 16

// rank sorts later versions first.
func (o *Object) rank() string { return fmt.Sprintf("%0*x", rankDigits, math.MaxInt64-o.Sequence) }

// ValidVersion reports whether a version can have this id.
func ValidVersion(id string) bool {
	return id == NullVersion || (len(id) == rankDigits+eraDigits && strings.Trim(id, "0123456789abcdef") == "")
}

// VersionOf returns the id by which requests name a version. It is "" in a bucket without Versioning.
func (b *Bucket) VersionOf(o *Object) string {
	if b.Versioning == "" {
		return o.VersionID // set if b was read before Versioning was enabled
	}
	return cmp.Or(o.VersionID, NullVersion)
}

// versionTable has the superseded versions and the delete markers. Reads and lists of current objects never
// pay for them.
var versionTable = state.NewTable("object_versions",
	func(o *Object) []string { return []string{o.BucketID, o.Key, o.rank()} },
	state.NewIndex("null", func(o *Object, keys *state.Keys) {
		if o.VersionID == "" {
			keys.Add(o.BucketID, o.Key)
		}
	})).Packed()

// GetVersion returns a version or delete marker, or nil. With the id "" it is GetObject.
func GetVersion(r state.Reader, b *Bucket, key, id string) *Object {
	o := GetObject(r, b, key)
	switch {
	case id == "" || (o != nil && id == cmp.Or(o.VersionID, NullVersion)):
		return o
	case id == NullVersion:
		return versionTable.First(r, "null", b.ID, key)
	case !ValidVersion(id):
		return nil
	}
	o = versionTable.Get(r, b.ID, key, id[:rankDigits])
	if o == nil || o.VersionID != id {
		return nil
	}
	return o
}

// Latest returns the current object of a key, its delete marker, or nil.
func Latest(r state.Reader, b *Bucket, key string) *Object {
	if o := GetObject(r, b, key); o != nil || b.Versioning == "" {
		return o
	}
	return versionTable.First(r, "id", b.ID, key)
}

// Overwritten returns the version that a write to a key destroys, or nil. current is the result of GetObject.
func Overwritten(r state.Reader, b *Bucket, key string, current *Object) *Object {
	switch b.Versioning {
	case VersioningEnabled:
		return nil
	case VersioningSuspended:
		return GetVersion(r, b, key, NullVersion)
	}
	return current
}

// VersionsFrom is ObjectsFrom for all versions and delete markers, with the latest of each key first. from may
// also be a result of AfterVersion.
func VersionsFrom(r state.Reader, b *Bucket, from string) iter.Seq[*Object] {
	if b.Versioning == "" {
		return ObjectsFrom(r, b, from)
	}
	return func(yield func(*Object) bool) {
		nextOther, stop := iter.Pull(state.ScanWithin(versionTable, r, "id", []string{b.ID}, from))
		defer stop()
		other, _ := nextOther()
		key, rank, _ := strings.Cut(from, "\x00")
		for current := range ObjectsFrom(r, b, key) {
			if current.Key == key && current.rank() < rank {
				continue
			}
			for ; other != nil && other.Key < current.Key; other, _ = nextOther() {
				if !yield(other) {
					return
				}
			}
			if !yield(current) {
				return
			}
		}
		for other != nil && yield(other) {
			other, _ = nextOther()
		}
	}
}

// Bookmark returns an id for AfterVersion that keeps its meaning when the version is deleted. It differs from
// the version's own id only for a null version that may have older ones.
func (o *Object) Bookmark() string {
	if o.VersionID == "" && o.Sequence != 0 {
		return o.rank() + strings.Repeat("0", eraDigits)
	}
	return cmp.Or(o.VersionID, NullVersion)
}

// AfterVersion returns the place in VersionsFrom after a version, which need not exist. Without a valid id, that
// is after all versions of the key.
func AfterVersion(r state.Reader, b *Bucket, key, id string) string {
	if id == NullVersion {
		if o := GetVersion(r, b, key, id); o != nil {
			id = o.Bookmark()
		}
	}
	if id == NullVersion || !ValidVersion(id) {
		return key + "\x01"
	}
	return key + "\x00" + id[:rankDigits] + "\x00"
}

func (o *Object) isCurrent() bool { return o.Superseded == 0 && !o.Marker }

func putRecord(tx *state.Txn, o *Object) {
	if o.isCurrent() {
		objectTable.Put(tx, o)
	} else {
		versionTable.Put(tx, o)
	}
}

func deleteRecord(tx *state.Txn, o *Object) {
	if o.isCurrent() {
		objectTable.Delete(tx, o.BucketID, o.Key)
	} else {
		versionTable.Delete(tx, o.BucketID, o.Key, o.rank())
	}
}

// setSuperseded also changes the version's ModifyIndex, so that an expiry which was decided earlier spares it.
func setSuperseded(tx *state.Txn, old *Object, at structs.Time) {
	deleteRecord(tx, old)
	o := *old
	o.Superseded = at
	putRecord(tx, &o)
}

// addVersion makes o the latest version of its key, and returns the growth of the usage. The caller has counted
// its references. current is the result of GetObject.
func addVersion(tx *state.Txn, b *Bucket, o, current *Object) Amount {
	gone := Overwritten(tx, b, o.Key, current)
	if gone != nil {
		release(tx, gone.Pieces...)
	}
	if b.Versioning != "" {
		if gone != nil {
			deleteRecord(tx, gone)
		}
		if previous := Latest(tx, b, o.Key); previous != nil && previous.Superseded == 0 {
			setSuperseded(tx, previous, max(o.Modified, 1))
		}
		o.Sequence = tx.NextNum("object_versions")
	}
	if b.Versioning == VersioningEnabled {
		o.VersionID = o.rank() + Era(tx)
	}
	o.BucketID = b.ID
	putRecord(tx, o)
	return o.Amount().Minus(gone.Amount())
}

// addMarker adds a delete marker and returns its version, or "" if a quota refuses it. None refuses a marker that
// hides an object: a full project must be able to delete, and there is at most one such marker for each object.
func addMarker(tx *state.Txn, b *Bucket, marker, current *Object, limits *Limits) string {
	if current == nil && limits != nil {
		more := marker.Amount().Minus(Overwritten(tx, b, marker.Key, nil).Amount())
		if limits.Check(tx, b.ProjectID, more) != nil {
			return ""
		}
	}
	more := addVersion(tx, b, marker, current)
	refund(tx, b.ProjectID, Amount{}.Minus(more))
	return b.VersionOf(marker)
}

// removeVersion destroys a version. If it was the latest, the one before it takes its place.
func removeVersion(tx *state.Txn, b *Bucket, o *Object) {
	release(tx, o.Pieces...)
	refund(tx, b.ProjectID, o.Amount())
	deleteRecord(tx, o)
	if b.Versioning == "" || o.Superseded != 0 {
		return
	}
	if previous := Latest(tx, b, o.Key); previous != nil {
		setSuperseded(tx, previous, 0)
	}
}
