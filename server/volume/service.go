// Package volume is the Block Storage service: volumes, snapshots, backups, attachments, transfers,
// types and quotas. Its functions authorize the caller with Cinder's rules and propose the commands
// of nomadlike/entity/volumes, which check statuses and quotas. Package api below it serves Cinder's API.
//
// A record of another project is KindNotFound, unless the caller is an administrator. Functions
// that return a state.Reader return the state in which they found the records.
package volume

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
	"github.com/kilonova-cloud/kilonova/server/image/store"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Options are the settings of the service.
type Options struct {
	Images Images
	// ImageLimits apply to each project for which Keystone has no limit; nil is no limit.
	ImageLimits images.ImageLimits
	// Stores have the data of backups; nil is the servers' own store alone.
	Stores *store.Set
	// RootKey returns the cluster's present root key. Without it, backups have no exported records.
	RootKey func() rootkey.Key
}

// Service is the Block Storage service on a cluster. It is safe for concurrent use and has no state
// of its own.
type Service struct {
	core       nomadlike.Core
	opts       Options
	signatures *signature.Verifier
}

// New returns the Block Storage service. core may be nil if only the routes are needed.
func New(core nomadlike.Core, o Options) *Service {
	return &Service{core, o, signature.NewVerifier(core, o.Images)}
}

// Scope selects the projects of a list. The zero Scope is the caller's project, and the only one
// for a caller who is not an administrator.
type Scope struct {
	AllProjects bool
	ProjectID   structs.ProjectID // narrows AllProjects
}

// kind describes records that belong to projects.
type kind[ID ~string, T any] struct {
	noun      string
	get       func(state.Reader, ID) *T
	all       func(state.Reader) iter.Seq[*T]
	ofProject func(state.Reader, structs.ProjectID) iter.Seq[*T]
	owner     func(state.Reader, *T) policy.Target
	// newest and created are for Newest. newest has at least the records that are not newer than a time,
	// of a project or, for nil, of all.
	newest  func(state.Reader, *structs.ProjectID, structs.Time) iter.Seq[*T]
	created func(*T) structs.Time
	// hides, if not nil, makes a record KindNotFound for callers whom it refuses.
	hides *policy.Rule
}

// in returns a record if all rules allow the caller to act on it.
func (k *kind[ID, T]) in(rd state.Reader, caller policy.Caller, id ID, rules ...*policy.Rule) (*T, error) {
	v := k.get(rd, id)
	if v == nil {
		return nil, volumes.NotFound(k.noun, id)
	}
	owner := k.owner(rd, v)
	if !caller.Can(policy.SeeProject, owner) || k.hides != nil && caller.Authorize(k.hides, owner) != nil {
		return nil, volumes.NotFound(k.noun, id)
	}
	for _, rule := range rules {
		if err := caller.Authorize(rule, owner); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// find calls in with the newest state.
func (k *kind[ID, T]) find(ctx context.Context, s *Service, caller policy.Caller, id ID,
	rules ...*policy.Rule) (state.Reader, *T, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	v, err := k.in(rd, caller, id, rules...)
	return rd, v, err
}

// list returns the records of a scope. Those of one project are ordered from new to old.
func (k *kind[ID, T]) list(ctx context.Context, s *Service, caller policy.Caller, rule *policy.Rule,
	scope Scope) (state.Reader, []*T, error) {
	rd, err := s.read(ctx, caller, rule)
	if err != nil {
		return nil, nil, err
	}
	found := k.all(rd)
	if p := scope.project(caller); p != nil {
		found = k.ofProject(rd, *p)
	}
	return rd, slices.Collect(state.Until(ctx, found)), state.Interrupted(ctx)
}

// project returns the project whose records the caller gets, or nil for all.
func (s Scope) project(caller policy.Caller) *structs.ProjectID {
	switch {
	case !s.AllProjects || !caller.IsAdmin():
		return &caller.ProjectID
	case s.ProjectID != "":
		return &s.ProjectID
	}
	return nil
}

// Newest is a list from new to old that is read only as far as it is needed.
type Newest[T any] struct {
	State  state.Reader
	Marker *T // nil if the scope has no record with the marker's id
	// Records has at least those of the scope that are not newer than Marker. It ends early if the
	// context ends; see state.Interrupted.
	Records iter.Seq[*T]
}

// listNewest is list for a page that begins at the record with the id marker, or at the newest for "".
func (k *kind[ID, T]) listNewest(ctx context.Context, s *Service, caller policy.Caller, rule *policy.Rule,
	scope Scope, marker string) (list Newest[T], err error) {
	if list.State, err = s.read(ctx, caller, rule); err != nil {
		return list, err
	}
	from, p := structs.MaxTime, scope.project(caller)
	if v := k.get(list.State, ID(marker)); v != nil && (p == nil || k.owner(list.State, v).ProjectID == *p) {
		list.Marker, from = v, k.created(v)
	}
	list.Records = state.Until(ctx, k.newest(list.State, p, from))
	return list, nil
}

// read authorizes the caller with a rule that has no target, and returns the newest state.
func (s *Service) read(ctx context.Context, caller policy.Caller, rule *policy.Rule) (state.Reader, error) {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return nil, err
	}
	return s.core.Read(ctx)
}

// propose commits a command whose result is not needed.
func propose[Req, Resp any](ctx context.Context, s *Service, c fsm.Command[Req, Resp], r *Req) error {
	_, err := c.Propose(ctx, s.core, r)
	return err
}

// proposeAs is propose after a rule that has no target has allowed the caller.
func proposeAs[Req, Resp any](ctx context.Context, s *Service, caller policy.Caller, rule *policy.Rule,
	c fsm.Command[Req, Resp], r *Req) error {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return err
	}
	return propose(ctx, s, c, r)
}

// errNoProject refuses a caller whom a policy file allows to own volumes without a project.
var errNoProject = structs.Errorf(structs.KindForbidden, "The request needs a token for a project.")

func now() structs.Time { return structs.TimeOf(time.Now()) }

func invalidInput(format string, args ...any) error {
	return volumes.Invalid("input received", format, args...)
}
