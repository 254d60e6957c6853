package s3

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Path names an object.
type Path struct{ Bucket, Key string }

// Object is an object with its bucket.
type Object struct {
	*objects.Object
	Bucket *objects.Bucket
}

// objectIn returns an object that the caller has an access to. Only those who may list the bucket learn that a
// key is missing.
func objectIn(r state.Reader, c policy.Caller, a Access, p Path) (Object, error) {
	b := objects.GetBucket(r, p.Bucket)
	if b == nil {
		return Object{}, objects.ErrNoBucket
	}
	o := objects.GetObject(r, b, p.Key)
	if o == nil {
		return Object{}, cmp.Or(authorize(r, c, Read, b, b.Grants), objects.ErrNoKey)
	}
	if err := authorize(r, c, a, b, o.Grants); err != nil {
		return Object{}, err
	}
	return Object{o, b}, nil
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
	_, data, err = s.Get(ctx, c, Path{bucket, key}, func(o Object) (Range, error) {
		size = o.Size
		return Range{0, size}, nil
	})
	return data, size, err
}

// Target is an object to write.
type Target struct {
	Path
	objects.Properties
	If objects.Condition
}

// prepare checks a new object, and returns its bucket and properties. A writer from another project gets a
// grant of full control.
func prepare(r state.Reader, c policy.Caller, t Target) (*objects.Bucket, objects.Properties, error) {
	b, err := bucketIn(r, c, Write, t.Bucket)
	if err != nil {
		return nil, t.Properties, err
	}
	if t.Grants = withoutOwner(t.Grants, b.ProjectID); len(t.Grants) > 0 {
		err = authorize(r, c, Access{RuleManage, objects.Write}, b, b.Grants)
	}
	if c.ProjectID != b.ProjectID && !c.Can(RuleWrite, policy.Target{ProjectID: b.ProjectID}) {
		t.Grants = append(withoutOwner(t.Grants, c.ProjectID),
			objects.Grant{ProjectID: c.ProjectID, Permission: objects.FullControl})
	}
	return b, t.Properties, cmp.Or(err, checkKey(t.Key), checkHeaders(t.Headers), checkTags(t.Tags, maxObjectTags),
		checkGrants(r, b, t.Grants))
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
	old := objects.GetObject(r, b, t.Key)
	more := objects.Amount{Objects: 1 + properties.Excess(t.Key), Bytes: min(body.Size, MaxSize)}
	if err := cmp.Or(t.If.Check(old), s.Limits.Check(r, b.ProjectID, more.Minus(old.Amount()))); err != nil {
		return Object{}, err
	}
	req := &objects.PutRequest{Bucket: b.Ref(), Fresh: true, If: t.If, Limits: s.Limits}
	return Object{&req.Object, b}, s.receive(ctx, c, b, body, func(d Data, piece objects.Piece) error {
		req.Object = objects.Object{Properties: properties, Key: t.Key, Size: d.Size, ETag: d.ETag, Modified: s.now(),
			Checksum: d.Checksum, Pieces: []objects.Piece{piece}}
		_, err := objects.Put.Propose(ctx, s.core, req)
		return err
	})
}

// Copying says how to copy an object.
type Copying struct {
	Source                Path
	Check                 func(Object) error // of the source; may be nil
	KeepHeaders, KeepTags bool               // the source's, instead of the target's
	Algorithm             string             // of a new checksum; "" keeps the source's
}

// checkInPlace refuses a copy of an object onto itself that asks for nothing, or whose metadata would be ignored.
func (how Copying) checkInPlace(t Target) error {
	if how.Source != t.Path || !how.KeepHeaders {
		return nil
	}
	hasMetadata := slices.ContainsFunc(t.Headers, func(h objects.Pair) bool {
		return strings.HasPrefix(h.Key, MetaPrefix)
	})
	if hasMetadata || (how.KeepTags && how.Algorithm == "") {
		return invalid("InvalidRequest", "A copy of an object onto itself needs the metadata directive REPLACE.")
	}
	return nil
}

// Copy makes an object that refers to the data of another one.
func (s *Service) Copy(ctx context.Context, c policy.Caller, t Target, how Copying) (Object, error) {
	return fsm.Retry(ctx, s.core, func(r state.Reader) (Object, error) {
		b, properties, err := prepare(r, c, t)
		if err != nil {
			return Object{}, err
		}
		from, err := objectIn(r, c, Read, how.Source)
		if err == nil && how.Check != nil {
			err = how.Check(from)
		}
		if err == nil && how.KeepTags && len(from.Tags) > 0 {
			_, err = objectIn(r, c, Inspect, how.Source)
		}
		if err != nil {
			return Object{}, err
		}
		if from.Size > MaxSize {
			return Object{}, invalid("InvalidRequest", "One request can copy %d GiB. Copy more in parts.", MaxSize>>30)
		}
		if err := how.checkInPlace(t); err != nil {
			return Object{}, err
		}
		o := *from.Object
		o.Meta, o.Key, o.Modified, o.Properties = structs.Meta{}, t.Key, s.now(), properties
		if how.KeepHeaders {
			o.Headers = from.Headers
		}
		if how.KeepTags {
			o.Tags = from.Tags
		}
		if how.Algorithm != "" && how.Algorithm != o.Checksum.Algorithm {
			d, err := s.digest(ctx, from, Range{0, o.Size}, how.Algorithm)
			if err != nil {
				return Object{}, err
			}
			o.Checksum, o.Pieces = d.Checksum, slices.Clone(o.Pieces)
			for i := range o.Pieces {
				o.Pieces[i].Checksum = ""
			}
		}
		req := &objects.PutRequest{Bucket: b.Ref(), Object: o, If: t.If, Limits: s.Limits}
		if how.Source == t.Path { // a change of headers must not undo a write
			req.Index = from.ModifyIndex
		}
		_, err = objects.Put.Propose(ctx, s.core, req)
		return Object{&o, b}, err
	})
}

// digest reads a range of an object for its MD5 and checksum.
func (s *Service) digest(ctx context.Context, o Object, part Range, algorithm string) (Data, error) {
	data, err := s.store.Open(ctx, o.Pieces, part.Offset, part.Length)
	if err != nil {
		return Data{}, err
	}
	defer data.Close()
	return (&Body{Reader: data, Size: part.Length, Algorithm: algorithm}).Copy(io.Discard)
}

// SetTags replaces an object's tags.
func (s *Service) SetTags(ctx context.Context, c policy.Caller, p Path, tags []objects.Pair) error {
	return s.update(ctx, c, Label, p, func(_ state.Reader, _ *objects.Bucket, to *objects.Properties) error {
		to.Tags = tags
		return checkTags(tags, maxObjectTags)
	})
}

// SetGrants replaces an object's grants.
func (s *Service) SetGrants(ctx context.Context, c policy.Caller, p Path, grants []objects.Grant) error {
	return s.update(ctx, c, WriteACL, p, func(r state.Reader, b *objects.Bucket, to *objects.Properties) error {
		to.Grants = withoutOwner(grants, b.ProjectID)
		return checkGrants(r, b, to.Grants)
	})
}

func (s *Service) update(ctx context.Context, c policy.Caller, a Access, p Path,
	change func(state.Reader, *objects.Bucket, *objects.Properties) error) error {
	_, err := fsm.Retry(ctx, s.core, func(r state.Reader) (none fsm.None, err error) {
		o, err := objectIn(r, c, a, p)
		if err != nil {
			return none, err
		}
		req := &objects.UpdateRequest{Properties: o.Properties, Bucket: o.Bucket.Ref(), Key: o.Key,
			Index: o.ModifyIndex, Limits: s.Limits}
		if err := change(r, o.Bucket, &req.Properties); err != nil {
			return none, err
		}
		return objects.Update.Propose(ctx, s.core, req)
	})
	return err
}

// deletionsAtOnce keeps a request with the longest keys within one log entry.
const deletionsAtOnce = 250

// Delete removes objects, and returns an error or nil for each. A missing key is no error, unless it has a
// condition. After an error of the whole call, some may be deleted.
func (s *Service) Delete(ctx context.Context, c policy.Caller, bucket string, all []objects.Deletion) ([]error, error) {
	_, b, err := s.bucket(ctx, c, Write, bucket)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		if err := checkKey(d.Key); err != nil {
			return nil, err
		}
	}
	var results []error
	for some := range slices.Chunk(all, deletionsAtOnce) {
		result, err := objects.Delete.Propose(ctx, s.core, &objects.DeleteRequest{Bucket: b.Ref(), Objects: some})
		if err != nil {
			return nil, err
		}
		errs := make([]error, len(some))
		for _, i := range result.Different {
			errs[i] = objects.ErrPrecondition
		}
		for _, i := range result.Missing {
			errs[i] = objects.ErrNoKey
		}
		results = append(results, errs...)
	}
	return results, nil
}
