package objects

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Bucket is a named set of objects. Its project owns them, whoever has written them.
type Bucket struct {
	structs.Meta
	Name      string            `codec:"n"`
	ID        string            `codec:"id"` // a UUID, which differs from that of an earlier bucket of this name
	ProjectID structs.ProjectID `codec:"p"`
	CreatedAt structs.Time      `codec:"at"`
	Tags      []Pair            `codec:"t,omitempty"`
	Grants    []Grant           `codec:"g,omitempty"`
	CORS      []CORSRule        `codec:"cors,omitempty"`
	Expiry    []ExpiryRule      `codec:"exp,omitempty"`
	// Lifecycle is the document that Expiry is from. Clients compare it with the one that they have sent.
	Lifecycle   string       `codec:"doc,omitempty"`
	PublicBlock *PublicBlock `codec:"block,omitempty"`
	Versioning  Versioning   `codec:"ver,omitempty"`
	Ownership   Ownership    `codec:"own,omitempty"`
	Encryption  *Encryption  `codec:"enc,omitempty"`
	// AccelerationOff says that a client has suspended the transfer acceleration, which is never on.
	AccelerationOff bool `codec:"acc,omitempty"`
}

// Ownership says which rights other projects can have in a bucket. The zero value works as ObjectWriter.
type Ownership string

// The values of S3's ownership controls.
const (
	ObjectWriter   Ownership = "ObjectWriter"         // a writer gets full control of its objects
	OwnerPreferred Ownership = "BucketOwnerPreferred" // unless it hands them over
	OwnerEnforced  Ownership = "BucketOwnerEnforced"  // no grant has an effect
)

// Encryption makes a bucket encrypt all new objects. Its fields need no enforcement: they are about keys of KMS
// and of customers, which are always refused.
type Encryption struct {
	BucketKey bool   `codec:"k,omitempty"`
	Blocked   string `codec:"b,omitempty"`
}

// PublicBlock restricts public access to a bucket and its objects. RefusePolicy and IgnorePolicy
// need no enforcement, because buckets cannot have policies.
type PublicBlock struct {
	RefuseGrants bool `codec:"rg,omitempty"` // new grants to Everyone are refused
	IgnoreGrants bool `codec:"ig,omitempty"` // grants to Everyone have no effect
	RefusePolicy bool `codec:"rp,omitempty"`
	IgnorePolicy bool `codec:"ip,omitempty"`
}

// CORSRule lets the pages of other origins send requests.
type CORSRule struct {
	ID      string   `codec:"id,omitempty"`
	Origins []string `codec:"o"` // each of them, and of Headers, may have one *
	Methods []string `codec:"m"`
	Headers []string `codec:"h,omitempty"`
	Expose  []string `codec:"e,omitempty"`
	MaxAge  int      `codec:"age,omitempty"` // seconds
}

// ExpiryRule deletes the objects that match all of its filters, and aborts the uploads with its prefix.
type ExpiryRule struct {
	ID         string       `codec:"id,omitempty"`
	Prefix     string       `codec:"p,omitempty"`
	Tags       []Pair       `codec:"t,omitempty"`
	MinSize    int64        `codec:"min,omitempty"`
	BelowSize  int64        `codec:"below,omitempty"` // 0 is no limit
	Days       int          `codec:"d,omitempty"`
	Date       structs.Time `codec:"at,omitempty"`
	UploadDays int          `codec:"ud,omitempty"`
	// A version is removed NoncurrentDays after it was superseded, unless it is among the KeepNoncurrent newest
	// such versions of its key.
	NoncurrentDays int  `codec:"nd,omitempty"`
	KeepNoncurrent int  `codec:"nk,omitempty"`
	LoneMarkers    bool `codec:"lm,omitempty"` // removes delete markers that hide no version
}

// BucketRef names a bucket in a request. A missing bucket, or a later one of that name, is ErrNoBucket.
type BucketRef struct {
	Name string `codec:"n"`
	ID   string `codec:"id"`
}

// Ref returns the reference to b.
func (b *Bucket) Ref() BucketRef { return BucketRef{b.Name, b.ID} }

// BucketCreateRequest adds a bucket. It changes nothing if the project has a bucket of that name. The name of
// another project's bucket is KindConflict.
type BucketCreateRequest struct {
	Bucket Bucket `codec:"b"`
	Limits Limits `codec:"l"`
}

var bucketTable = state.NewTable("buckets", func(b *Bucket) []string { return []string{b.Name} },
	state.NewIndex("project", func(b *Bucket, keys *state.Keys) { keys.Add(string(b.ProjectID)) }))

// GetBucket returns a bucket, or nil.
func GetBucket(r state.Reader, name string) *Bucket { return bucketTable.Get(r, name) }

// Buckets iterates over all buckets in the order of their names.
func Buckets(r state.Reader) iter.Seq[*Bucket] { return bucketTable.All(r) }

// BucketsOf is Buckets for one project.
func BucketsOf(r state.Reader, project structs.ProjectID) iter.Seq[*Bucket] {
	return bucketTable.Scan(r, "project", string(project))
}

func (ref BucketRef) find(r state.Reader) (*Bucket, error) {
	if b := GetBucket(r, ref.Name); b != nil && b.ID == ref.ID {
		return b, nil
	}
	return nil, ErrNoBucket
}

// BucketCreate applies a BucketCreateRequest.
var BucketCreate = fsm.RegisterOnce(543, "bucket-create", createBucket)

func createBucket(tx *state.Txn, r *BucketCreateRequest) (none fsm.None, err error) {
	b := r.Bucket
	switch old, limit := GetBucket(tx, b.Name), r.Limits.Buckets; {
	case old != nil && old.ProjectID == b.ProjectID:
	case old != nil:
		err = Refuse(structs.KindConflict, "BucketAlreadyExists",
			"The requested bucket name is not available. All projects share the names of buckets.")
	case limit >= 0 && int64(state.Count(bucketTable, tx, "project", string(b.ProjectID))) >= limit:
		err = exceeded("project", limit, "buckets")
	default:
		bucketTable.Put(tx, &b)
	}
	return none, err
}

// BucketUpdate replaces a bucket. The error is structs.IsChanged unless its ModifyIndex is the stored one.
var BucketUpdate = fsm.RegisterOnce(544, "bucket-update", func(tx *state.Txn, b *Bucket) (fsm.None, error) {
	if old, err := b.Ref().find(tx); err != nil || old.ModifyIndex != b.ModifyIndex || old.ProjectID != b.ProjectID {
		return fsm.None{}, structs.Changedf("The bucket has changed.")
	}
	bucketTable.Put(tx, b)
	return fsm.None{}, nil
})

// BucketDelete removes a bucket with its uploads. One that has objects or versions is KindConflict.
var BucketDelete = fsm.RegisterOnce(545, "bucket-delete", func(tx *state.Txn, ref *BucketRef) (fsm.None, error) {
	b, err := ref.find(tx)
	if err != nil {
		return fsm.None{}, err
	}
	if objectTable.First(tx, "id", b.ID) != nil {
		return fsm.None{}, Refuse(structs.KindConflict, "BucketNotEmpty", "The bucket you tried to delete is not empty")
	}
	if versionTable.First(tx, "id", b.ID) != nil {
		return fsm.None{}, Refuse(structs.KindConflict, "BucketNotEmpty",
			"The bucket you tried to delete is not empty. Delete its older versions and delete markers, too.")
	}
	for _, u := range slices.Collect(UploadsFrom(tx, b, "")) {
		removeUpload(tx, b, u)
	}
	bucketTable.Delete(tx, b.Name)
	return fsm.None{}, nil
})
