package objects

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Checksum is the checksum that a client has asked for. The zero value is none.
type Checksum struct {
	Algorithm string `codec:"a,omitempty"` // CRC32, CRC32C, CRC64NVME, SHA1 or SHA256
	Value     string `codec:"v,omitempty"` // in base64
	// Composite says that Value is the checksum of the parts' checksums, with a dash and their number.
	Composite bool `codec:"c,omitempty"`
}

// Properties are what a client says about an object.
type Properties struct {
	Headers []Pair  `codec:"h,omitempty"` // by their names in lower case
	Tags    []Pair  `codec:"t,omitempty"`
	Grants  []Grant `codec:"g,omitempty"`
	// Encrypted says that each piece with data has a key. It never changes.
	Encrypted bool `codec:"enc,omitempty"`
}

// recordUnit is the number of bytes in a record that count as one more object.
const recordUnit = 2 << 10

// Excess returns the extra objects that a large record takes from the quota: one for each full
// recordUnit of its key and properties. This makes the quota a bound on the servers' memory.
func (p Properties) Excess(key string) int64 {
	const framing = 8 // bytes around each pair or grant
	size := len(key)
	for _, pairs := range [][]Pair{p.Headers, p.Tags} {
		for _, pair := range pairs {
			size += len(pair.Key) + len(pair.Value) + framing
		}
	}
	for _, g := range p.Grants {
		size += len(g.ProjectID) + len(g.Permission) + framing
	}
	return int64(size / recordUnit)
}

// Object is one version of the data under a key.
type Object struct {
	structs.Meta
	Properties
	BucketID string       `codec:"b"`
	Key      string       `codec:"k"` // has no zero byte
	Size     int64        `codec:"s"`
	ETag     string       `codec:"e"` // without quotes
	Modified structs.Time `codec:"at"`
	Checksum Checksum     `codec:"c"`
	Pieces   []Piece      `codec:"p"`           // one, or one for each part
	UploadID string       `codec:"u,omitempty"` // "" unless the data was uploaded in parts

	// The state machine sets the following fields. They are zero for what was written before Versioning was set.
	VersionID  string       `codec:"v,omitempty"`   // "" for the null version
	Sequence   int64        `codec:"seq,omitempty"` // is greater for later versions
	Superseded structs.Time `codec:"sup,omitempty"` // 0 for the latest version of the key
	Marker     bool         `codec:"dm,omitempty"`  // a delete marker, which has no data
}

// Amount returns what the object counts in quotas. o may be nil.
func (o *Object) Amount() Amount {
	if o == nil {
		return Amount{}
	}
	return Amount{int64(max(1, len(o.Pieces))) + o.Excess(o.Key), o.Size}
}

// Condition is what a write requires of the object that it replaces. The zero value requires nothing.
type Condition struct {
	Absent bool     `codec:"a,omitempty"`
	ETags  []string `codec:"e,omitempty"` // one of them must match; * matches all
	Index  uint64   `codec:"i,omitempty"` // the ModifyIndex
}

// Check returns ErrPrecondition if old, which may be nil, fails the condition. It returns ErrNoKey if the
// condition needs an object.
func (c Condition) Check(old *Object) error {
	switch {
	case old == nil && len(c.ETags) > 0:
		return ErrNoKey
	case old == nil:
	case c.Absent, c.Index != 0 && c.Index != old.ModifyIndex,
		len(c.ETags) > 0 && !slices.Contains(c.ETags, old.ETag) && !slices.Contains(c.ETags, "*"):
		return ErrPrecondition
	}
	return nil
}

// PutRequest adds or replaces an object. Its blobs are new if Fresh is set. Otherwise the error is
// structs.IsChanged if one of them is gone. With an Index, it is also that unless the replaced object has it.
type PutRequest struct {
	Bucket BucketRef `codec:"b"`
	Object Object    `codec:"o"`
	Fresh  bool      `codec:"f,omitempty"`
	Index  uint64    `codec:"i,omitempty"`
	If     Condition `codec:"if"`
	Limits Limits    `codec:"l"`
}

// PutResult has the Object.VersionID of a new object.
type PutResult struct {
	VersionID string `codec:"v,omitempty"`
}

// UpdateRequest replaces the properties of an object. The error is structs.IsChanged unless it has the Index.
type UpdateRequest struct {
	Properties
	Bucket  BucketRef `codec:"b"`
	Key     string    `codec:"k"`
	Index   uint64    `codec:"i"`
	Limits  Limits    `codec:"l"`
	Version string    `codec:"v,omitempty"` // "" is the current one
}

// Deletion is an object to delete. In a bucket with Versioning it adds a delete marker, unless it names a Version.
type Deletion struct {
	Key     string    `codec:"k"`
	If      Condition `codec:"if"`
	Version string    `codec:"v,omitempty"`
}

// DeleteRequest removes objects. With a BucketIndex, the error is structs.IsChanged if the bucket has another.
type DeleteRequest struct {
	Bucket      BucketRef  `codec:"b"`
	BucketIndex uint64     `codec:"i,omitempty"`
	Objects     []Deletion `codec:"o"`
	// Delete markers need Now. Limits may be nil.
	Now    structs.Time `codec:"at,omitempty"`
	Limits *Limits      `codec:"l,omitempty"`
}

// DeleteResult has the positions in the request of the objects that have failed their condition.
type DeleteResult struct {
	Different []int `codec:"d,omitempty"`
	Missing   []int `codec:"m,omitempty"`
	// OverQuota has those whose delete marker a quota has refused.
	OverQuota []int `codec:"q,omitempty"`
	// Markers has for each position the version of the delete marker that was added or removed, or "". It is
	// empty for a bucket without Versioning.
	Markers []string `codec:"dm,omitempty"`
}

// objectTable has the current objects: the latest version of each key, unless that is a delete marker.
var objectTable = state.NewTable("objects", func(o *Object) []string { return []string{o.BucketID, o.Key} }).Packed()

// GetObject returns an object, or nil.
func GetObject(r state.Reader, b *Bucket, key string) *Object { return objectTable.Get(r, b.ID, key) }

// ObjectsFrom iterates over the objects of a bucket in the order of their keys' bytes, from the first key that
// is not below from.
func ObjectsFrom(r state.Reader, b *Bucket, from string) iter.Seq[*Object] {
	return state.ScanWithin(objectTable, r, "id", []string{b.ID}, from)
}

var errChanged = structs.Changedf("The object has changed.")

// unchanged returns a version if it has the ModifyIndex, or nil.
func unchanged(r state.Reader, b *Bucket, key, version string, index uint64) *Object {
	if o := GetVersion(r, b, key, version); o != nil && o.ModifyIndex == index {
		return o
	}
	return nil
}

// Put applies a PutRequest.
var Put = fsm.RegisterOnce(546, "object-put", func(tx *state.Txn, r *PutRequest) (none PutResult, err error) {
	b, err := r.Bucket.find(tx)
	if err != nil {
		return none, err
	}
	o := r.Object
	if r.Index != 0 && unchanged(tx, b, o.Key, "", r.Index) == nil {
		return none, errChanged
	}
	if err := refer(tx, r.Fresh, o.Pieces...); err != nil {
		return none, err
	}
	current := GetObject(tx, b, o.Key)
	if err := r.If.Check(current); err != nil {
		return none, err
	}
	gone := Overwritten(tx, b, o.Key, current)
	more := addVersion(tx, b, &o, current)
	if gone != nil && !gone.isCurrent() {
		// This write replaces a hidden version, so check the quota as for a new object. Delete markers may exceed
		// the quota: without this check, a project could write and delete in turn, and add markers without limit.
		refund(tx, b.ProjectID, gone.Amount())
		more = o.Amount()
	}
	return PutResult{o.VersionID}, r.Limits.charge(tx, b.ProjectID, more)
})

// Update applies an UpdateRequest.
var Update = fsm.RegisterOnce(547, "object-update", func(tx *state.Txn, r *UpdateRequest) (fsm.None, error) {
	b, err := r.Bucket.find(tx)
	if err != nil {
		return fsm.None{}, errChanged
	}
	old := unchanged(tx, b, r.Key, r.Version, r.Index)
	if old == nil {
		return fsm.None{}, errChanged
	}
	o := *old
	o.Properties = r.Properties
	putRecord(tx, &o)
	return fsm.None{}, r.Limits.charge(tx, b.ProjectID, o.Amount().Minus(old.Amount()))
})

// Delete applies a DeleteRequest.
var Delete = fsm.RegisterOnce(548, "object-delete", deleteObjects)

func deleteObjects(tx *state.Txn, r *DeleteRequest) (result DeleteResult, err error) {
	b, err := r.Bucket.find(tx)
	if err != nil {
		return result, err
	}
	if r.BucketIndex != 0 && r.BucketIndex != b.ModifyIndex {
		return result, structs.Changedf("The bucket has changed.")
	}
	if b.Versioning != "" {
		result.Markers = make([]string, len(r.Objects))
	}
	for i, d := range r.Objects {
		switch old := GetVersion(tx, b, d.Key, d.Version); {
		case old == nil && d.If.Check(old) != nil:
			result.Missing = append(result.Missing, i)
		case d.If.Check(old) != nil:
			result.Different = append(result.Different, i)
		case old == nil && d.If.Index != 0: // another request has deleted it
		case b.Versioning != "" && d.Version == "":
			if r.Now == 0 { // the proposer knew nothing of the versioning
				return result, structs.Changedf("The bucket has changed.")
			}
			result.Markers[i] = addMarker(tx, b, &Object{Key: d.Key, Modified: r.Now, Marker: true}, old, r.Limits)
			if result.Markers[i] == "" {
				result.OverQuota = append(result.OverQuota, i)
			}
		case old != nil:
			removeVersion(tx, b, old)
			if old.Marker {
				result.Markers[i] = d.Version
			}
		}
	}
	return result, nil
}
