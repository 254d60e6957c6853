package s3

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Copying says how to copy an object.
type Copying struct {
	Source                Path
	Check                 func(Object) error // of the source; may be nil
	KeepHeaders, KeepTags bool               // the source's, instead of the target's
	Algorithm             string             // of a new checksum; "" keeps the source's
}

// sourceIn is objectIn for the source of a copy.
func sourceIn(r state.Reader, c policy.Caller, p Path) (Object, error) {
	o, err := objectIn(r, c, Read, p)
	if errors.Is(err, ErrMarker) {
		return o, invalid("InvalidRequest", "The source of a copy cannot be a delete marker.")
	}
	return o, err
}

// source returns the object to copy, if the caller may have all that the copy takes from it.
func (how Copying) source(r state.Reader, c policy.Caller) (Object, error) {
	from, err := sourceIn(r, c, how.Source)
	if err == nil && how.Check != nil {
		err = how.Check(from)
	}
	if err == nil && how.KeepTags && len(from.Tags) > 0 {
		_, err = objectIn(r, c, Inspect, how.Source)
	}
	if err == nil && from.Size > MaxSize {
		err = invalid("InvalidRequest", "One request can copy %d GiB. Copy more in parts.", MaxSize>>30)
	}
	return from, err
}

// checkInPlace refuses a copy onto the same key whose headers or tags would be ignored, or whose only effect would
// be the loss of grants that the request does not mention.
func (how Copying) checkInPlace(from Object, t Target) error {
	changes := !how.KeepHeaders || !how.KeepTags || how.Algorithm != "" || t.Encrypted || how.Source.Version != ""
	// Clients guess a type or add a default one, so it counts only where it may be the purpose of the request.
	headers := slices.DeleteFunc(slices.Clone(t.Headers), func(h objects.Pair) bool {
		return h.Key == "content-type" && changes
	})
	switch {
	case how.KeepHeaders && !hasAll(from.Headers, headers):
		return invalid("InvalidRequest", "New metadata of an object needs the metadata directive REPLACE.")
	case how.KeepTags && !hasAll(from.Tags, t.Tags):
		return invalid("InvalidRequest", "New tags of an object need the tagging directive REPLACE.")
	case !changes && !t.HasACL && len(from.Grants) > 0:
		return invalid("InvalidRequest", "A copy of the object onto itself would remove its grants (want an ACL).")
	}
	return nil
}

// Copy makes an object with the data of another one. They share it, unless only the copy is encrypted. The copy
// of an encrypted object is always encrypted.
func (s *Service) Copy(ctx context.Context, c policy.Caller, t Target, how Copying) (Object, error) {
	return fsm.Retry(ctx, s.core, func(r state.Reader) (Object, error) {
		b, properties, err := prepare(r, c, t)
		if err != nil {
			return Object{}, err
		}
		from, err := how.source(r, c)
		if err != nil {
			return Object{}, err
		}
		req := &objects.PutRequest{Object: objects.Object{Properties: properties, Key: t.Key}, If: t.If}
		if from.BucketID == b.ID && from.Key == t.Key {
			if err := how.checkInPlace(from, t); err != nil {
				return Object{}, err
			}
			if from.Superseded == 0 { // a change of headers must not undo a write
				req.Index = from.ModifyIndex
			}
		}
		o := &req.Object
		if how.KeepHeaders {
			o.Headers = from.Headers
		}
		if how.KeepTags {
			o.Tags = from.Tags
		}
		algorithm := cmp.Or(how.Algorithm, from.Checksum.Algorithm)
		if o.Encrypted && !from.Encrypted {
			data, err := s.store.Open(ctx, from.Pieces, 0, from.Size)
			if err != nil {
				return Object{}, err
			}
			defer data.Close()
			return s.putData(ctx, r, c, b, req, &Body{Reader: data, Size: from.Size, Algorithm: algorithm})
		}
		if err := s.share(ctx, from, o, algorithm); err != nil {
			return Object{}, err
		}
		return Object{o, b}, s.commit(ctx, b, req)
	})
}

// share makes an object refer to the data of another one, with a checksum in the given algorithm.
func (s *Service) share(ctx context.Context, from Object, to *objects.Object, algorithm string) error {
	to.Size, to.ETag = from.Size, from.ETag
	to.Pieces, to.UploadID = from.Pieces, from.UploadID
	to.Checksum, to.Encrypted = from.Checksum, from.Encrypted
	if algorithm == from.Checksum.Algorithm {
		return nil
	}
	d, err := s.digest(ctx, from, Range{0, from.Size}, algorithm)
	to.Checksum, to.Pieces = d.Checksum, slices.Clone(from.Pieces)
	for i := range to.Pieces {
		to.Pieces[i].Checksum = ""
	}
	return err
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
