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

// Object is data under a key.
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

// UpdateRequest replaces the properties of an object. The error is structs.IsChanged unless it has the Index.
type UpdateRequest struct {
	Properties
	Bucket BucketRef `codec:"b"`
	Key    string    `codec:"k"`
	Index  uint64    `codec:"i"`
	Limits Limits    `codec:"l"`
}

// Deletion is an object to delete.
type Deletion struct {
	Key string    `codec:"k"`
	If  Condition `codec:"if"`
}

// DeleteRequest removes objects. With a BucketIndex, the error is structs.IsChanged if the bucket has another.
type DeleteRequest struct {
	Bucket      BucketRef  `codec:"b"`
	BucketIndex uint64     `codec:"i,omitempty"`
	Objects     []Deletion `codec:"o"`
}

// DeleteResult has the positions in the request of the objects that have failed their condition.
type DeleteResult struct {
	Different []int `codec:"d,omitempty"`
	Missing   []int `codec:"m,omitempty"`
}

var objectTable = state.NewTable("objects", func(o *Object) []string { return []string{o.BucketID, o.Key} }).Packed()

// GetObject returns an object, or nil.
func GetObject(r state.Reader, b *Bucket, key string) *Object { return objectTable.Get(r, b.ID, key) }

// ObjectsFrom iterates over the objects of a bucket in the order of their keys' bytes, from the first key that
// is not below from.
func ObjectsFrom(r state.Reader, b *Bucket, from string) iter.Seq[*Object] {
	return objectTable.ScanWithin(r, "id", []string{b.ID}, from)
}

var errChanged = structs.Changedf("The object has changed.")

// unchanged returns an object if it has the ModifyIndex, or nil.
func unchanged(r state.Reader, b BucketRef, key string, index uint64) *Object {
	if o := objectTable.Get(r, b.ID, key); o != nil && o.ModifyIndex == index {
		return o
	}
	return nil
}

// Put applies a PutRequest.
var Put = fsm.RegisterOnce(546, "object-put", func(tx *state.Txn, r *PutRequest) (fsm.None, error) {
	b, err := r.Bucket.find(tx)
	if err != nil {
		return fsm.None{}, err
	}
	o := r.Object
	if r.Index != 0 && unchanged(tx, r.Bucket, o.Key, r.Index) == nil {
		return fsm.None{}, errChanged
	}
	if err := refer(tx, r.Fresh, o.Pieces...); err != nil {
		return fsm.None{}, err
	}
	more, err := replace(tx, b, &o, r.If)
	if err != nil {
		return fsm.None{}, err
	}
	return fsm.None{}, r.Limits.charge(tx, b.ProjectID, more)
}).Since(fsm.FormatAWS)

// replace stores an object whose references are counted, and returns the growth of the usage.
func replace(tx *state.Txn, b *Bucket, o *Object, c Condition) (Amount, error) {
	old := GetObject(tx, b, o.Key)
	if err := c.Check(old); err != nil {
		return Amount{}, err
	}
	if old != nil {
		release(tx, old.Pieces...)
	}
	o.BucketID = b.ID
	objectTable.Put(tx, o)
	return o.Amount().Minus(old.Amount()), nil
}

// Update applies an UpdateRequest.
var Update = fsm.RegisterOnce(547, "object-update", func(tx *state.Txn, r *UpdateRequest) (fsm.None, error) {
	b, err := r.Bucket.find(tx)
	old := unchanged(tx, r.Bucket, r.Key, r.Index)
	if err != nil || old == nil {
		return fsm.None{}, errChanged
	}
	o := *old
	o.Properties = r.Properties
	objectTable.Put(tx, &o)
	return fsm.None{}, r.Limits.charge(tx, b.ProjectID, o.Amount().Minus(old.Amount()))
}).Since(fsm.FormatAWS)

// Delete applies a DeleteRequest.
var Delete = fsm.RegisterOnce(548, "object-delete", func(tx *state.Txn, r *DeleteRequest) (DeleteResult, error) {
	var result DeleteResult
	b, err := r.Bucket.find(tx)
	if err != nil {
		return result, err
	}
	if r.BucketIndex != 0 && r.BucketIndex != b.ModifyIndex {
		return result, structs.Changedf("The bucket has changed.")
	}
	for i, d := range r.Objects {
		switch old := GetObject(tx, b, d.Key); {
		case old == nil && d.If.Check(old) != nil:
			result.Missing = append(result.Missing, i)
		case d.If.Check(old) != nil:
			result.Different = append(result.Different, i)
		case old != nil:
			release(tx, old.Pieces...)
			refund(tx, b.ProjectID, old.Amount())
			objectTable.Delete(tx, b.ID, d.Key)
		}
	}
	return result, nil
}).Since(fsm.FormatAWS)
