// Package s3 is the object storage: buckets, objects and multipart uploads, callable from Go. Its functions
// authorize the caller, and return errors whose Reason is one of S3's codes. Package api serves it over HTTP.
package s3

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Options configure a Service.
type Options struct {
	Limits objects.Limits
	// Now dates objects and uploads; nil is the Stamp of the server's clock, because they expire by that date.
	Now func() time.Time
}

// Service is the object storage. Safe for concurrent use.
type Service struct {
	core  objectstore.Cluster
	store *objectstore.Store
	Options

	turns turns

	mu        sync.Mutex
	receiving map[structs.ProjectID]int64 // announced bytes of the running uploads to a project's buckets
	downloads map[structs.ProjectID]*downloads
}

// New returns a service whose data is in store.
func New(core objectstore.Cluster, store *objectstore.Store, o Options) *Service {
	if o.Now == nil {
		o.Now = func() time.Time { return core.WallClock().Stamp() } // core is nil for a list of routes
	}
	return &Service{core: core, store: store, Options: o, turns: newTurns(),
		receiving: map[structs.ProjectID]int64{}, downloads: map[structs.ProjectID]*downloads{}}
}

func (s *Service) now() structs.Time { return structs.TimeOf(s.Now()) }

// The rules. Their target is the bucket's project, or the caller's if a grant names it.
var (
	RuleRead   = policy.DefineForTarget("s3:read", policy.ReaderOrAdmin)
	RuleWrite  = policy.DefineForTarget("s3:write", policy.MemberOrAdmin)
	RuleManage = policy.DefineForTarget("s3:manage", policy.MemberOrAdmin)
)

// Access is a kind of request: its rule, and the permission that lets other projects make it.
type Access struct {
	Rule       *policy.Rule
	Permission objects.Permission // "" if only the owner may
}

// The kinds of request.
var (
	Read     = Access{RuleRead, objects.Read}
	Write    = Access{RuleWrite, objects.Write}
	ReadACL  = Access{RuleRead, objects.ReadACL}
	WriteACL = Access{RuleManage, objects.WriteACL}
	Inspect  = Access{Rule: RuleRead}   // to read tags and settings
	Label    = Access{Rule: RuleWrite}  // to change an object's tags
	Destroy  = Access{Rule: RuleWrite}  // to delete a version for good
	Manage   = Access{Rule: RuleManage} // to change or delete a bucket
)

// Effective returns the grants of a bucket or of one of its objects, unless its ownership turns them off.
func Effective(b *objects.Bucket, grants []objects.Grant) []objects.Grant {
	if b.Ownership == objects.OwnerEnforced {
		return nil
	}
	return grants
}

// authorize decides with the grants of the bucket or of one of its objects. They have no effect while the bucket's
// project or its domain is disabled or deleted.
func authorize(r state.Reader, c policy.Caller, a Access, b *objects.Bucket, grants []objects.Grant) error {
	grants = Effective(b, grants)
	granted := func(to structs.ProjectID) bool {
		if !slices.ContainsFunc(grants, func(g objects.Grant) bool {
			return g.ProjectID == to && (g.Permission == a.Permission || g.Permission == objects.FullControl)
		}) || a.Permission == "" {
			return false
		}
		return identity.EnabledProject(r, b.ProjectID) != nil
	}
	target := policy.Target{ProjectID: b.ProjectID}
	if granted(objects.Everyone) && (b.PublicBlock == nil || !b.PublicBlock.IgnoreGrants) {
		c.Refused = nil
		_ = c.Authorize(a.Rule, target) // the route must have asked its rule
		return nil
	}
	if granted(c.ProjectID) {
		target.ProjectID = c.ProjectID
	}
	return c.Authorize(a.Rule, target)
}

func bucketIn(r state.Reader, c policy.Caller, a Access, name string) (*objects.Bucket, error) {
	b := objects.GetBucket(r, name)
	if b == nil {
		return nil, objects.ErrNoBucket
	}
	return b, authorize(r, c, a, b, b.Grants)
}

// bucket returns the newest state, and a bucket that the caller has an access to.
func (s *Service) bucket(ctx context.Context, c policy.Caller, a Access, name string) (state.Reader, *objects.Bucket,
	error) {
	r, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	b, err := bucketIn(r, c, a, name)
	return r, b, err
}

// checkGrants refuses grants in a bucket that are not enforced, are blocked, or name no project. One of the old
// grants may name a deleted project, so that a client can write back what it has read.
func checkGrants(r state.Reader, b *objects.Bucket, grants, old []objects.Grant) error {
	if len(grants) > maxGrants {
		return invalid("MalformedACLError", "An access control list can have %d grants.", maxGrants)
	}
	for _, g := range grants {
		switch {
		case !slices.Contains([]objects.Permission{objects.Read, objects.Write, objects.ReadACL, objects.WriteACL,
			objects.FullControl}, g.Permission):
			return invalid("MalformedACLError", "Invalid permission %q.", g.Permission)
		case b.Ownership == objects.OwnerEnforced:
			return invalid("AccessControlListNotSupported", "The bucket allows no grants: it is BucketOwnerEnforced.")
		case g.ProjectID == objects.Everyone && g.Permission != objects.Read:
			return objects.Refuse(structs.KindNotSupported, "NotImplemented", "Everyone can only be granted READ.")
		case g.ProjectID == objects.Everyone && b.PublicBlock != nil && b.PublicBlock.RefuseGrants:
			return objects.Refuse(structs.KindForbidden, "AccessDenied", "The bucket has BlockPublicAcls.")
		case g.ProjectID != objects.Everyone && identities.GetProject(r, g.ProjectID) == nil &&
			!slices.Contains(old, g):
			return invalid("InvalidArgument", "Invalid id %q in a grant (want the id of a project).", g.ProjectID)
		}
	}
	return nil
}

// without returns the grants to other projects. The owner needs none: it always has full control.
func without(grants []objects.Grant, project structs.ProjectID) []objects.Grant {
	return slices.DeleteFunc(slices.Clone(grants), func(g objects.Grant) bool { return g.ProjectID == project })
}

func invalid(code, format string, args ...any) error {
	return objects.Refuse(structs.KindInvalid, code, format, args...)
}
