package s3

import (
	"cmp"
	"context"
	"io"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Path names an object.
type Path struct {
	Bucket, Key string
	Version     string // "" is the current one; a new object cannot choose it
}

// Object is an object with its bucket.
type Object struct {
	*objects.Object
	Bucket *objects.Bucket
}

// Version returns the id of the object's version, or "" in a bucket without versioning.
func (o Object) Version() string { return o.Bucket.VersionOf(o.Object) }

// MarkerError says that a path leads to a delete marker.
type MarkerError struct {
	error
	Marker Object
}

// Unwrap returns objects.ErrNoKey, or ErrMarker if the path has named the version.
func (e MarkerError) Unwrap() error { return e.error }

// Errors for the version in a Path.
var (
	ErrMarker  = invalid("MethodNotAllowed", "The version is a delete marker, which can only be deleted.")
	ErrVersion = invalid("InvalidArgument", "Invalid version id specified (want null, or one from the bucket's list).")
)

func checkVersion(b *objects.Bucket, id string) error {
	if id == "" || id == objects.NullVersion || (b.Versioning != "" && objects.ValidVersion(id)) {
		return nil
	}
	return ErrVersion
}

// objectIn returns an object that the caller has an access to.
func objectIn(r state.Reader, c policy.Caller, a Access, p Path) (Object, error) {
	if err := checkKey(p.Key); err != nil {
		return Object{}, err
	}
	b := objects.GetBucket(r, p.Bucket)
	if b == nil {
		return Object{}, objects.ErrNoBucket
	}
	o := objects.GetVersion(r, b, p.Key, p.Version)
	if o == nil || o.Marker { // only those who may list the bucket learn that
		return Object{}, cmp.Or(authorize(r, c, Read, b, b.Grants), missing(r, b, p, o))
	}
	grants := o.Grants
	if o.Superseded != 0 { // whoever replaces or deletes a public object wants to withdraw it
		grants = without(grants, objects.Everyone)
	}
	if err := authorize(r, c, a, b, grants); err != nil {
		return Object{}, err
	}
	return Object{o, b}, nil
}

// missing returns the error for a path without data. named is the delete marker that it names, or nil.
func missing(r state.Reader, b *objects.Bucket, p Path, named *objects.Object) error {
	if named != nil {
		return MarkerError{ErrMarker, Object{named, b}}
	}
	if p.Version != "" {
		return cmp.Or(checkVersion(b, p.Version), objects.ErrNoVersion)
	}
	if marker := objects.Latest(r, b, p.Key); marker != nil {
		return MarkerError{objects.ErrNoKey, Object{marker, b}}
	}
	return objects.ErrNoKey
}

// Object returns an object if the caller has an access to it.
func (s *Service) Object(ctx context.Context, c policy.Caller, a Access, p Path) (Object, error) {
	r, err := s.core.Read(ctx)
	if err != nil {
		return Object{}, err
	}
	return objectIn(r, c, a, p)
}

// Range is a part of an object's data.
type Range struct{ Offset, Length int64 }

// Select chooses what to read of an object. Its error ends the request. It may be called more than once.
type Select func(Object) (Range, error)

// Get returns an object and a range of its data, which the caller must close. Reading fails rather than return
// damaged bytes. It ends with ctx.
func (s *Service) Get(ctx context.Context, c policy.Caller, p Path, choose Select) (o Object, data io.ReadCloser,
	err error) {
	data, err = fsm.Retry(ctx, s.core, func(r state.Reader) (io.ReadCloser, error) {
		if o, err = objectIn(r, c, Read, p); err != nil {
			return nil, err
		}
		part, err := choose(o)
		if err != nil {
			return nil, err
		}
		return s.startDownload(ctx, o, part)
	})
	if err != nil {
		return Object{}, nil, err
	}
	return o, data, nil
}

// Open is Get for all data of an object.
func (s *Service) Open(ctx context.Context, c policy.Caller, bucket, key string) (data io.ReadCloser, size int64,
	err error) {
	o, data, err := s.Get(ctx, c, Path{Bucket: bucket, Key: key}, Whole)
	if err != nil {
		return nil, 0, err
	}
	return data, o.Size, nil
}

// Whole is the Select for all data.
func Whole(o Object) (Range, error) { return Range{0, o.Size}, nil }

// Target is an object to write.
type Target struct {
	Path
	objects.Properties
	If       objects.Condition
	HasACL   bool // the request names an ACL, which may be private
	HandOver bool // that ACL is bucket-owner-full-control
}

// prepare checks a new object, and returns its bucket and properties. A writer from another project gets a
// grant of full control, unless it hands the object over to an owner who prefers that.
func prepare(r state.Reader, c policy.Caller, t Target) (*objects.Bucket, objects.Properties, error) {
	b, err := bucketIn(r, c, Write, t.Bucket)
	if err != nil {
		return nil, t.Properties, err
	}
	if t.Grants = without(t.Grants, b.ProjectID); len(t.Grants) > 0 {
		err = authorize(r, c, Access{RuleManage, objects.Write}, b, b.Grants)
	}
	if b.Encryption != nil {
		t.Encrypted = true
	}
	handsOver := t.HandOver && b.Ownership == objects.OwnerPreferred
	if c.ProjectID != b.ProjectID && !handsOver && !c.Can(RuleWrite, policy.Target{ProjectID: b.ProjectID}) {
		t.Grants = append(without(t.Grants, c.ProjectID),
			objects.Grant{ProjectID: c.ProjectID, Permission: objects.FullControl})
	}
	return b, t.Properties, cmp.Or(err, checkKey(t.Key), checkHeaders(t.Headers), checkTags(t.Tags, maxObjectTags),
		checkGrants(r, b, t.Grants, nil))
}

// Put stores an object. It checks what it can before it reads the body.
func (s *Service) Put(ctx context.Context, c policy.Caller, t Target, body *Body) (Object, error) {
	r, err := s.core.Read(ctx)
	if err != nil {
		return Object{}, err
	}
	b, properties, err := prepare(r, c, t)
	if err != nil {
		return Object{}, err
	}
	req := &objects.PutRequest{Object: objects.Object{Properties: properties, Key: t.Key}, If: t.If}
	return s.putData(ctx, r, c, b, req, body)
}

// putData stores a body as the data of the object in req.
func (s *Service) putData(ctx context.Context, r state.Reader, c policy.Caller, b *objects.Bucket,
	req *objects.PutRequest, body *Body) (Object, error) {
	o := &req.Object
	current := objects.GetObject(r, b, o.Key)
	more := objects.Amount{Objects: 1 + o.Excess(o.Key), Bytes: min(body.Size, MaxSize)}
	more = more.Minus(objects.Overwritten(r, b, o.Key, current).Amount())
	if err := cmp.Or(req.If.Check(current), s.Limits.Check(r, b.ProjectID, more)); err != nil {
		return Object{}, err
	}
	return Object{o, b}, s.receive(ctx, c, b, body, o.Encrypted, func(d Data, piece objects.Piece) error {
		o.Size, o.ETag = d.Size, d.ETag
		o.Checksum, o.Pieces = d.Checksum, []objects.Piece{piece}
		req.Fresh = true
		return s.commit(ctx, b, req)
	})
}

// commit proposes a request, and gives its object the time and the version.
func (s *Service) commit(ctx context.Context, b *objects.Bucket, req *objects.PutRequest) error {
	req.Bucket, req.Limits = b.Ref(), s.Limits
	req.Object.Modified = s.now()
	result, err := objects.Put.Propose(ctx, s.core, req)
	req.Object.VersionID = result.VersionID
	return err
}

// SetTags replaces an object's tags, and returns its Version.
func (s *Service) SetTags(ctx context.Context, c policy.Caller, p Path, tags []objects.Pair) (string, error) {
	if err := checkTags(tags, maxObjectTags); err != nil {
		return "", err
	}
	return s.update(ctx, c, Label, p, func(_ state.Reader, _ *objects.Bucket, to *objects.Properties) error {
		to.Tags = tags
		return nil
	})
}

// SetGrants replaces an object's grants, and returns its Version.
func (s *Service) SetGrants(ctx context.Context, c policy.Caller, p Path, grants []objects.Grant) (string, error) {
	return s.update(ctx, c, WriteACL, p, func(r state.Reader, b *objects.Bucket, to *objects.Properties) error {
		old := to.Grants
		to.Grants = without(grants, b.ProjectID)
		return checkGrants(r, b, to.Grants, old)
	})
}

func (s *Service) update(ctx context.Context, c policy.Caller, a Access, p Path,
	change func(state.Reader, *objects.Bucket, *objects.Properties) error) (version string, err error) {
	if _, err := s.Object(ctx, c, a, p); err != nil { // strangers must not delay the owner's turn
		return "", err
	}
	err = s.rewrite(ctx, p, func(r state.Reader) error {
		o, err := objectIn(r, c, a, p)
		if err != nil {
			return err
		}
		version = o.Version()
		req := &objects.UpdateRequest{Properties: o.Properties, Bucket: o.Bucket.Ref(), Key: o.Key, Version: version,
			Index: o.ModifyIndex, Limits: s.Limits}
		if err := change(r, o.Bucket, &req.Properties); err != nil {
			return err
		}
		_, err = objects.Update.Propose(ctx, s.core, req)
		return err
	})
	return version, err
}
