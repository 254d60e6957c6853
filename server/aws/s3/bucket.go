package s3

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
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

// Exists reports whether there is a bucket, without authorization. It is false if the cluster cannot tell.
func (s *Service) Exists(ctx context.Context, name string) bool {
	if objects.GetBucket(s.core.Stale(), name) != nil {
		return true
	}
	if checkName(name) != nil {
		return false
	}
	b, _ := s.Peek(ctx, name) // this server may lag
	return b != nil
}

// NewBucket has the settings with which a bucket begins. As in AWS, it also encrypts objects and blocks public access.
type NewBucket struct {
	Tags      []objects.Pair
	Grants    []objects.Grant
	Ownership objects.Ownership // "" is objects.OwnerEnforced
	AnyGrants bool              // the request names no ACL, so it accepts that of an existing bucket
}

// CreateBucket makes a bucket in the caller's project. It changes nothing if the project has one of that name,
// and is KindConflict if that one lacks a setting of the request, or has more grants than it accepts.
func (s *Service) CreateBucket(ctx context.Context, c policy.Caller, name string, p NewBucket) error {
	if err := c.Authorize(RuleManage, c.Own()); err != nil {
		return err
	}
	r, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	b := objects.Bucket{Name: name, ID: nomadlike.NewUUID(), ProjectID: c.ProjectID, CreatedAt: s.now(), Tags: p.Tags,
		Grants: without(p.Grants, c.ProjectID), Ownership: cmp.Or(p.Ownership, objects.OwnerEnforced),
		Encryption: &objects.Encryption{}}
	b.PublicBlock = &objects.PublicBlock{RefuseGrants: true, IgnoreGrants: true, RefusePolicy: true, IgnorePolicy: true}
	isPublic := slices.ContainsFunc(b.Grants, func(g objects.Grant) bool { return g.ProjectID == objects.Everyone })
	if isPublic && b.Ownership != objects.OwnerEnforced { // checkSettings has the refusal for that ownership
		return invalid("InvalidBucketAclWithBlockPublicAccessError", "A new bucket has BlockPublicAcls. Create it "+
			"without a public ACL, and delete its public access block first.")
	}
	if err := cmp.Or(checkName(name), checkSettings(&b), checkGrants(r, &b, b.Grants, nil)); err != nil {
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
	sameGrants := p.AnyGrants || (hasAll(stored.Grants, b.Grants) && hasAll(b.Grants, stored.Grants))
	sameOwnership := p.Ownership == "" || p.Ownership == cmp.Or(stored.Ownership, objects.ObjectWriter)
	if !sameGrants || !sameOwnership || !hasAll(stored.Tags, b.Tags) {
		return objects.Refuse(structs.KindConflict, "BucketAlreadyOwnedByYou",
			"The project has this bucket already, with other grants, tags or ownership. They were not changed.")
	}
	return nil
}

func hasAll[T comparable](list, wanted []T) bool {
	return !slices.ContainsFunc(wanted, func(v T) bool { return !slices.Contains(list, v) })
}

// checkSettings refuses invalid tags, and grants that the ownership would turn off.
func checkSettings(b *objects.Bucket) error {
	if b.Ownership == objects.OwnerEnforced && len(b.Grants) > 0 {
		return invalid("InvalidBucketAclWithObjectOwnership", "A bucket with BucketOwnerEnforced can have no grants.")
	}
	for _, rule := range b.Expiry {
		if err := checkTags(rule.Tags, maxObjectTags); err != nil {
			return err
		}
	}
	return checkTags(b.Tags, maxBucketTags)
}

// UpdateBucket changes a bucket's settings other than its grants. change gets a shallow copy, and may be called
// more than once.
func (s *Service) UpdateBucket(ctx context.Context, c policy.Caller, name string, change func(*objects.Bucket)) error {
	return s.updateBucket(ctx, c, Manage, name, func(_ state.Reader, b *objects.Bucket) error {
		change(b)
		return checkSettings(b)
	})
}

// SetBucketGrants replaces a bucket's grants.
func (s *Service) SetBucketGrants(ctx context.Context, c policy.Caller, name string, grants []objects.Grant) error {
	return s.updateBucket(ctx, c, WriteACL, name, func(r state.Reader, b *objects.Bucket) error {
		old := b.Grants
		b.Grants = without(grants, b.ProjectID)
		return checkGrants(r, b, b.Grants, old)
	})
}

func (s *Service) updateBucket(ctx context.Context, c policy.Caller, a Access, name string,
	change func(state.Reader, *objects.Bucket) error) error {
	if _, _, err := s.bucket(ctx, c, a, name); err != nil { // strangers must not delay the owner's turn
		return err
	}
	return s.rewrite(ctx, Path{Bucket: name}, func(r state.Reader) error {
		old, err := bucketIn(r, c, a, name)
		if err != nil {
			return err
		}
		b := *old
		if err := change(r, &b); err != nil {
			return err
		}
		_, err = objects.BucketUpdate.Propose(ctx, s.core, &b)
		return err
	})
}

// DeleteBucket removes a bucket that has no objects or versions, and aborts its uploads.
func (s *Service) DeleteBucket(ctx context.Context, c policy.Caller, name string) error {
	_, b, err := s.bucket(ctx, c, Manage, name)
	if err == nil {
		_, err = objects.BucketDelete.Propose(ctx, s.core, new(b.Ref()))
	}
	return err
}
