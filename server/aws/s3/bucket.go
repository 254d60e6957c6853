package s3

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Buckets returns the buckets of the caller's project in the order of their names. An administrator also gets
// those of deleted projects, which nobody else could find.
func (s *Service) Buckets(ctx context.Context, c policy.Caller) ([]*objects.Bucket, error) {
	if err := c.Authorize(RuleRead, c.Own()); err != nil {
		return nil, err
	}
	r, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if !c.IsAdmin() {
		return slices.Collect(objects.BucketsOf(r, c.ProjectID)), nil
	}
	return slices.Collect(state.Where(objects.Buckets(r), func(b *objects.Bucket) bool {
		return b.ProjectID == c.ProjectID || identities.GetProject(r, b.ProjectID) == nil
	})), nil
}

// Bucket returns a bucket if the caller has an access to it.
func (s *Service) Bucket(ctx context.Context, c policy.Caller, a Access, name string) (*objects.Bucket, error) {
	_, b, err := s.bucket(ctx, c, a, name)
	return b, err
}

// Peek returns a bucket or nil, without authorization. It is for what precedes that, such as CORS.
func (s *Service) Peek(ctx context.Context, name string) (*objects.Bucket, error) {
	r, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return objects.GetBucket(r, name), nil
}

// CreateBucket makes a bucket in the caller's project. It changes nothing if the project has one of that name,
// and is KindConflict if that one lacks the grants or tags of the request, or has further grants.
func (s *Service) CreateBucket(ctx context.Context, c policy.Caller, name string, p objects.Properties) error {
	if err := c.Authorize(RuleManage, c.Own()); err != nil {
		return err
	}
	r, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	b := objects.Bucket{Name: name, ID: nomadlike.NewUUID(), ProjectID: c.ProjectID, CreatedAt: s.now(), Tags: p.Tags,
		Grants: withoutOwner(p.Grants, c.ProjectID)}
	if err := cmp.Or(checkName(name), checkTags(b.Tags, maxBucketTags), checkGrants(r, &b, b.Grants)); err != nil {
		return err
	}
	_, err = objects.BucketCreate.Propose(ctx, s.core, &objects.BucketCreateRequest{Bucket: b, Limits: s.Limits})
	if err != nil {
		return err
	}
	stored, err := s.Peek(ctx, name) // after the proposal, because another request may have come first
	if err != nil || stored == nil || stored.ID == b.ID {
		return err
	}
	if !hasAll(stored.Grants, b.Grants) || !hasAll(b.Grants, stored.Grants) || !hasAll(stored.Tags, b.Tags) {
		return objects.Refuse(structs.KindConflict, "BucketAlreadyOwnedByYou",
			"The project has this bucket already, with another ACL or other tags. They were not changed.")
	}
	return nil
}

func hasAll[T comparable](list, wanted []T) bool {
	return !slices.ContainsFunc(wanted, func(v T) bool { return !slices.Contains(list, v) })
}

// BucketChange has what to change in a bucket. Nil fields stay as they are.
type BucketChange struct {
	// Tags returns the new tags. It must not change the old ones.
	Tags        func(old []objects.Pair) []objects.Pair
	CORS        *[]objects.CORSRule
	Lifecycle   *Lifecycle
	PublicBlock **objects.PublicBlock // a pointer to nil removes it
}

// Lifecycle has the fields of objects.Bucket for expiry.
type Lifecycle struct {
	Rules    []objects.ExpiryRule
	Document string
}

// UpdateBucket changes a bucket's settings.
func (s *Service) UpdateBucket(ctx context.Context, c policy.Caller, name string, change BucketChange) error {
	return s.updateBucket(ctx, c, Manage, name, func(_ state.Reader, b *objects.Bucket) error {
		if change.Tags != nil {
			b.Tags = change.Tags(b.Tags)
		}
		if change.CORS != nil {
			b.CORS = *change.CORS
		}
		if change.PublicBlock != nil {
			b.PublicBlock = *change.PublicBlock
		}
		if l := change.Lifecycle; l != nil {
			b.Expiry, b.Lifecycle = l.Rules, l.Document
			for _, rule := range l.Rules {
				if err := checkTags(rule.Tags, maxObjectTags); err != nil {
					return err
				}
			}
		}
		return checkTags(b.Tags, maxBucketTags)
	})
}

// SetBucketGrants replaces a bucket's grants.
func (s *Service) SetBucketGrants(ctx context.Context, c policy.Caller, name string, grants []objects.Grant) error {
	return s.updateBucket(ctx, c, WriteACL, name, func(r state.Reader, b *objects.Bucket) error {
		b.Grants = withoutOwner(grants, b.ProjectID)
		return checkGrants(r, b, b.Grants)
	})
}

func (s *Service) updateBucket(ctx context.Context, c policy.Caller, a Access, name string,
	change func(state.Reader, *objects.Bucket) error) error {
	_, err := fsm.Retry(ctx, s.core, func(r state.Reader) (none fsm.None, err error) {
		old, err := bucketIn(r, c, a, name)
		if err != nil {
			return none, err
		}
		b := *old
		if err := change(r, &b); err != nil {
			return none, err
		}
		return objects.BucketUpdate.Propose(ctx, s.core, &b)
	})
	return err
}

// DeleteBucket removes a bucket that has no objects, and aborts its uploads.
func (s *Service) DeleteBucket(ctx context.Context, c policy.Caller, name string) error {
	_, b, err := s.bucket(ctx, c, Manage, name)
	if err == nil {
		_, err = objects.BucketDelete.Propose(ctx, s.core, new(b.Ref()))
	}
	return err
}
