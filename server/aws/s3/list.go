package s3

import (
	"context"
	"iter"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Listing says what to list.
type Listing struct {
	Prefix string
	// Delimiter makes one entry, a common prefix, of the keys that are equal up to it after Prefix.
	Delimiter string
	After     string // the key or common prefix after which to begin
	Max       int    // entries
}

// Page is a part of a list, in the order of the keys' bytes.
type Page[T any] struct {
	Bucket    *objects.Bucket
	Items     []*T
	Prefixes  []string
	Truncated bool
	Last      string // the last key or common prefix
}

// List returns objects of a bucket.
func (s *Service) List(ctx context.Context, c policy.Caller, bucket string, l Listing) (Page[objects.Object], error) {
	r, b, err := s.bucket(ctx, c, Read, bucket)
	if err != nil {
		return Page[objects.Object]{}, err
	}
	return list(b, l, l.After+"\x00", func(o *objects.Object) string { return o.Key },
		func(from string) iter.Seq[*objects.Object] { return objects.ObjectsFrom(r, b, from) }), nil
}

// Versions returns versions and delete markers of a bucket. With afterID it begins after that version of the key
// l.After. Public access shows no history, so it is enough only for a bucket without versioning.
func (s *Service) Versions(ctx context.Context, c policy.Caller, bucket string, l Listing,
	afterID string) (none Page[objects.Object], _ error) {
	r, b, err := s.bucket(ctx, c, Read, bucket)
	if err != nil {
		return none, err
	}
	if b.Versioning != "" {
		if err := authorize(r, c, Read, b, without(b.Grants, objects.Everyone)); err != nil {
			return none, err
		}
		if afterID != "" && (l.After == "" || !objects.ValidVersion(afterID)) {
			return none, invalid("InvalidArgument", "The marker of a version must be its id, with the marker of a key.")
		}
	}
	return list(b, l, objects.AfterVersion(r, b, l.After, afterID), func(o *objects.Object) string { return o.Key },
		func(from string) iter.Seq[*objects.Object] { return objects.VersionsFrom(r, b, from) }), nil
}

// NextVersion returns the afterID for the page that follows a page of Versions, or "".
func NextVersion(page Page[objects.Object]) string {
	if !page.Truncated {
		return ""
	}
	if n := len(page.Items); n > 0 && page.Items[n-1].Key == page.Last {
		return page.Items[n-1].Bookmark()
	}
	return objects.NullVersion // after a common prefix, any will do
}

// Uploads returns the unfinished uploads of a bucket. With afterID it begins after that upload of the key l.After.
func (s *Service) Uploads(ctx context.Context, c policy.Caller, bucket string, l Listing,
	afterID string) (Page[objects.Upload], error) {
	r, b, err := s.bucket(ctx, c, Read, bucket)
	if err != nil {
		return Page[objects.Upload]{}, err
	}
	from := l.After + "\x01"
	if afterID != "" {
		from = l.After + "\x00" + afterID + "\x00"
	}
	return list(b, l, from, func(u *objects.Upload) string { return u.Key },
		func(from string) iter.Seq[*objects.Upload] { return objects.UploadsFrom(r, b, from) }), nil
}

// list seeks past each common prefix, so that its time depends on the page and not on the bucket.
func list[T any](b *objects.Bucket, l Listing, from string, keyOf func(*T) string,
	scan func(from string) iter.Seq[*T]) Page[T] {
	page := Page[T]{Bucket: b}
	if l.After == "" {
		from = ""
	}
	from = max(from, l.Prefix)
	for again := l.Max > 0; again; {
		again = false
		for v := range scan(from) {
			key := keyOf(v)
			rest, ok := strings.CutPrefix(key, l.Prefix)
			if !ok {
				return page
			}
			if i := strings.Index(rest, l.Delimiter); l.Delimiter != "" && i >= 0 {
				key = key[:len(l.Prefix)+i+len(l.Delimiter)]
				if from, again = key+"\xff", true; key <= l.After { // UTF-8 has no such byte
					break
				}
			}
			if page.Truncated = len(page.Items)+len(page.Prefixes) == l.Max; page.Truncated {
				return page
			}
			if page.Last = key; again {
				page.Prefixes = append(page.Prefixes, key)
				break
			}
			page.Items = append(page.Items, v)
		}
	}
	return page
}
