package objects

import (
	"fmt"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Upload is a multipart upload. Each new part changes its ModifyIndex.
type Upload struct {
	structs.Meta
	Properties
	BucketID  string       `codec:"b"`
	Key       string       `codec:"k"`
	ID        string       `codec:"id"` // later ids sort after earlier ones
	CreatedAt structs.Time `codec:"at"`
	Checksum  Checksum     `codec:"c"` // without a Value
}

func (u *Upload) amount() Amount { return Amount{Objects: 1 + u.Excess(u.Key)} }

// Part is a part of an upload.
type Part struct {
	structs.Meta
	UploadID string       `codec:"u"`
	Number   int          `codec:"n"`
	Blob     BlobID       `codec:"b,omitempty"`
	Size     int64        `codec:"s"`
	ETag     string       `codec:"e"`
	Checksum Checksum     `codec:"c"`
	Modified structs.Time `codec:"at"`
	Key      []byte       `codec:"k,omitempty"` // that of Piece
}

// Amount returns what the part counts in quotas. p may be nil.
func (p *Part) Amount() Amount {
	if p == nil {
		return Amount{}
	}
	return Amount{1, p.Size}
}

func (p *Part) piece() Piece { return Piece{Blob: p.Blob, Size: p.Size, Key: p.Key} }

// UploadRef names an upload in a request. A missing one is ErrNoUpload.
type UploadRef struct {
	Bucket BucketRef `codec:"b"`
	Key    string    `codec:"k"`
	ID     string    `codec:"id"`
}

// UploadCreateRequest begins an upload.
type UploadCreateRequest struct {
	Bucket BucketRef `codec:"b"`
	Upload Upload    `codec:"u"`
	Limits Limits    `codec:"l"`
}

// PartRequest adds or replaces a part. Fresh is that of PutRequest.
type PartRequest struct {
	Upload UploadRef `codec:"u"`
	Part   Part      `codec:"p"`
	Fresh  bool      `codec:"f,omitempty"`
	Limits Limits    `codec:"l"`
}

// CompleteRequest makes an object of some parts, and removes the upload. The error is structs.IsChanged
// unless the upload exists and has the Index.
type CompleteRequest struct {
	Upload   UploadRef    `codec:"u"`
	Index    uint64       `codec:"i"`
	Numbers  []int        `codec:"n"`
	ETag     string       `codec:"e"`
	Checksum Checksum     `codec:"c"`
	If       Condition    `codec:"if"`
	Now      structs.Time `codec:"at"`
}

func partNumber(n int) string { return fmt.Sprintf("%05d", n) }

var (
	uploadTable = state.NewTable("object_uploads", func(u *Upload) []string {
		return []string{u.BucketID, u.Key, u.ID}
	}).Packed()
	partTable = state.NewTable("object_parts", func(p *Part) []string {
		return []string{p.UploadID, partNumber(p.Number)}
	}).Packed()
)

// GetUpload returns an upload, or nil.
func GetUpload(r state.Reader, b *Bucket, key, id string) *Upload {
	return uploadTable.Get(r, b.ID, key, id)
}

// UploadsFrom is ObjectsFrom for uploads. Those of one key are in the order of their ids, which follow the key
// in from after a zero byte.
func UploadsFrom(r state.Reader, b *Bucket, from string) iter.Seq[*Upload] {
	return state.ScanWithin(uploadTable, r, "id", []string{b.ID}, from)
}

// GetPart returns a part, or nil.
func GetPart(r state.Reader, u *Upload, number int) *Part {
	return partTable.Get(r, u.ID, partNumber(number))
}

// PartsFrom iterates over the parts of an upload from a number on, which is below 100,000.
func PartsFrom(r state.Reader, u *Upload, number int) iter.Seq[*Part] {
	return state.ScanWithin(partTable, r, "id", []string{u.ID}, partNumber(number))
}

func (ref UploadRef) find(r state.Reader) (*Bucket, *Upload, error) {
	b, err := ref.Bucket.find(r)
	if err != nil {
		return nil, nil, err
	}
	if u := GetUpload(r, b, ref.Key, ref.ID); u != nil {
		return b, u, nil
	}
	return nil, nil, ErrNoUpload
}

func removeUpload(tx *state.Txn, b *Bucket, u *Upload) {
	freed := u.amount()
	for _, p := range slices.Collect(PartsFrom(tx, u, 0)) {
		freed = Amount{freed.Objects + 1, freed.Bytes + p.Size}
		release(tx, p.piece())
		partTable.Delete(tx, u.ID, partNumber(p.Number))
	}
	refund(tx, b.ProjectID, freed)
	uploadTable.Delete(tx, b.ID, u.Key, u.ID)
}

// UploadCreate applies an UploadCreateRequest.
var UploadCreate = fsm.RegisterOnce(549, "object-upload-create", createUpload)

func createUpload(tx *state.Txn, r *UploadCreateRequest) (fsm.None, error) {
	b, err := r.Bucket.find(tx)
	if err != nil {
		return fsm.None{}, err
	}
	u := r.Upload
	u.BucketID = b.ID
	uploadTable.Put(tx, &u)
	return fsm.None{}, r.Limits.charge(tx, b.ProjectID, u.amount())
}

// PartPut applies a PartRequest.
var PartPut = fsm.RegisterOnce(550, "object-part-put", func(tx *state.Txn, r *PartRequest) (fsm.None, error) {
	b, u, err := r.Upload.find(tx)
	if err != nil {
		return fsm.None{}, err
	}
	p, old := r.Part, GetPart(tx, u, r.Part.Number)
	if err := refer(tx, r.Fresh, p.piece()); err != nil {
		return fsm.None{}, err
	}
	if old != nil {
		release(tx, old.piece())
	}
	p.UploadID = u.ID
	partTable.Put(tx, &p)
	uploadTable.Put(tx, new(*u))
	return fsm.None{}, r.Limits.charge(tx, b.ProjectID, p.Amount().Minus(old.Amount()))
})

// UploadComplete applies a CompleteRequest. It never adds to the usage, so no quota refuses it.
var UploadComplete = fsm.RegisterOnce(551, "object-upload-complete", completeUpload)

func completeUpload(tx *state.Txn, r *CompleteRequest) (none PutResult, err error) {
	b, u, err := r.Upload.find(tx)
	if err != nil || u.ModifyIndex != r.Index {
		return none, structs.Changedf("The upload has changed.")
	}
	o := &Object{Properties: u.Properties, Key: u.Key, ETag: r.ETag, Modified: r.Now, Checksum: r.Checksum,
		UploadID: u.ID}
	for _, n := range r.Numbers {
		p := GetPart(tx, u, n)
		if p == nil {
			return none, Refuse(structs.KindInvalid, "InvalidPart", "Part %d was not uploaded.", n)
		}
		piece := p.piece()
		if r.Checksum.Algorithm != "" {
			piece.Checksum = p.Checksum.Value
		}
		o.Pieces, o.Size = append(o.Pieces, piece), o.Size+p.Size
	}
	if err := refer(tx, false, o.Pieces...); err != nil {
		return none, err
	}
	current := GetObject(tx, b, o.Key)
	if err := r.If.Check(current); err != nil {
		return none, err
	}
	more := addVersion(tx, b, o, current)
	refund(tx, b.ProjectID, Amount{}.Minus(more))
	removeUpload(tx, b, u)
	return PutResult{o.VersionID}, nil
}

// UploadAbort removes an upload with its parts.
var UploadAbort = fsm.RegisterOnce(552, "object-upload-abort", func(tx *state.Txn, ref *UploadRef) (fsm.None, error) {
	b, u, err := ref.find(tx)
	if err == nil {
		removeUpload(tx, b, u)
	}
	return fsm.None{}, err
})
