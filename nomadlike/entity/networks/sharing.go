package networks

import (
	"iter"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Sharing says which projects may use the objects of one type with one action. A type joins with newSharing. It
// calls unshare when it deletes an object, and reopened when it replaces one that has an attribute for sharing.
type Sharing[T any] struct {
	kind, action string
	table        *state.Table[T]
	id           func(*T) string
	// users iterates over the projects that use an object. It may repeat them.
	users func(state.Reader, *T) iter.Seq[structs.ProjectID]
	// open, unless nil, reads the attribute that shares an object with everyone. The table has such objects in its
	// index "public". setOpen writes it.
	open    func(*T) bool
	setOpen func(r state.Reader, v *T, open bool)
}

// sharing is a Sharing of any type.
type sharing interface {
	names() (kind, action string)
	owner(r state.Reader, id string) (p structs.ProjectID, found bool)
	admits(r state.Reader, id string, p structs.ProjectID) bool
	implied(state.Reader) iter.Seq[*Share]
	needsWildcard(r state.Reader, id string) bool
	settle(tx *state.Txn, id string, lost structs.ProjectID, now structs.Time) error
}

var sharings []sharing

// newSharing registers a type. kind is its object_type in the API. shared, which may be nil, returns the object's
// attribute for Sharing.open.
func newSharing[T any, ID ~string](kind string, table *state.Table[T], id func(*T) ID, shared func(*T) *bool,
	users func(state.Reader, *T) iter.Seq[structs.ProjectID]) *Sharing[T] {
	s := &Sharing[T]{kind: kind, action: AccessShared, table: table, users: users,
		id: func(v *T) string { return string(id(v)) }}
	if shared != nil {
		s.open = func(v *T) bool { return *shared(v) }
		s.setOpen = func(_ state.Reader, v *T, open bool) { *shared(v) = open }
	}
	sharings = append(sharings, s)
	return s
}

func sharingOf(v *Share) sharing {
	for _, s := range sharings {
		if kind, action := s.names(); kind == v.Type && action == v.Action {
			return s
		}
	}
	return nil
}

func resourceOf[T any](v *T) *Resource {
	return any(v).(interface{ GetResource() *Resource }).GetResource()
}

// projectsOf iterates over the projects of resources.
func projectsOf[T any](all iter.Seq[*T]) iter.Seq[structs.ProjectID] {
	return func(yield func(structs.ProjectID) bool) {
		for v := range all {
			if !yield(resourceOf(v).ProjectID) {
				return
			}
		}
	}
}

// With reports whether an object is shared with a project. Ownership does not count. v may be nil.
func (s *Sharing[T]) With(r state.Reader, v *T, p structs.ProjectID) bool {
	return v != nil && (s.open != nil && s.open(v) || storedShare(r, s.id(v), s.action, Everyone) != nil ||
		p != "" && storedShare(r, s.id(v), s.action, p) != nil)
}

// Allows reports whether a project owns an object, or the object is shared with it.
func (s *Sharing[T]) Allows(r state.Reader, v *T, p structs.ProjectID) bool {
	return v != nil && resourceOf(v).ProjectID == p || s.With(r, v, p)
}

// Unsolicited reports whether a project may use an object only by a share that no administrator has made. Any project
// can make such a share, so the object must not answer to its name.
func (s *Sharing[T]) Unsolicited(r state.Reader, v *T, p structs.ProjectID) bool {
	share := storedShare(r, s.id(v), s.action, p)
	return share != nil && !share.ByAdmin && resourceOf(v).ProjectID != p && !s.With(r, v, "")
}

// Borrowed has the shared objects that a request needs. The request fails with ReasonShareEnded if a project has lost
// its access since the proposer has checked it.
type Borrowed []SharedUse

// SharedUse is the use of an object by a project with which it is shared.
type SharedUse struct {
	Type      string            `codec:"type"`
	ObjectID  string            `codec:"obj"`
	ProjectID structs.ProjectID `codec:"p"`
}

// Borrow returns the use of an object by a project, or nil if the project needs no share or has none, as in the
// request of an administrator. id may be "".
func (s *Sharing[T]) Borrow(r state.Reader, id string, p structs.ProjectID) Borrowed {
	if v := s.table.Get(r, id); s.With(r, v, p) && resourceOf(v).ProjectID != p {
		return Borrowed{{s.kind, id, p}}
	}
	return nil
}

func (b Borrowed) check(r state.Reader) error {
	for _, u := range b {
		s := sharingOf(&Share{Type: u.Type, Action: AccessShared})
		if s == nil || !s.admits(r, u.ObjectID, u.ProjectID) {
			return shareEnded(u.ProjectID)
		}
	}
	return nil
}

// To iterates over the objects that are shared with a project, each once.
func (s *Sharing[T]) To(r state.Reader, p structs.ProjectID) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		seen := map[string]bool{}
		for v := range chain(s.implied(r), shareTable.Scan(r, "target", string(Everyone), s.kind, s.action),
			shareTable.Scan(r, "target", string(p), s.kind, s.action)) {
			if !seen[v.ObjectID] && !yield(s.table.Get(r, v.ObjectID)) {
				return
			}
			seen[v.ObjectID] = true
		}
	}
}

func (s *Sharing[T]) names() (kind, action string) { return s.kind, s.action }

func (s *Sharing[T]) owner(r state.Reader, id string) (structs.ProjectID, bool) {
	if v := s.table.Get(r, id); v != nil {
		return resourceOf(v).ProjectID, true
	}
	return "", false
}

func (s *Sharing[T]) admits(r state.Reader, id string, p structs.ProjectID) bool {
	return s.With(r, s.table.Get(r, id), p)
}

func (s *Sharing[T]) implied(r state.Reader) iter.Seq[*Share] {
	return func(yield func(*Share) bool) {
		if s.open == nil {
			return
		}
		for v := range s.table.Scan(r, "public") {
			if s.open(v) && storedShare(r, s.id(v), s.action, Everyone) == nil && !yield(s.wildcard(v, "")) {
				return
			}
		}
	}
}

// wildcard returns the share of an object with everyone. Its id depends on the object and on salt.
func (s *Sharing[T]) wildcard(v *T, salt string) *Share {
	return &Share{Resource: Resource{ProjectID: resourceOf(v).ProjectID}, Type: s.kind, ObjectID: s.id(v),
		ID: structs.ShareID(derivedID(s.id(v), s.action+salt)), Action: s.action, Target: Everyone}
}

// settle updates the attribute of an object after a change of its shares. lost is the target of a share that was
// taken away, or "".
func (s *Sharing[T]) settle(tx *state.Txn, id string, lost structs.ProjectID, now structs.Time) error {
	v := s.table.Get(tx, id)
	if s.open != nil {
		v = new(*v)
		s.setOpen(tx, v, s.open(v) && lost != Everyone || storedShare(tx, id, s.action, Everyone) != nil)
		resourceOf(v).changed(now)
		s.table.Put(tx, v)
	}
	if lost != "" && s.strands(tx, v, lost) {
		return errorf(ReasonShareInUse, "RBAC policy on object %s cannot be removed because other objects depend "+
			"on it: a project that uses the %s would lose its access.", id, s.kind)
	}
	return nil
}

// strands reports whether a project that was the target of a lost share uses an object without access to it.
func (s *Sharing[T]) strands(r state.Reader, v *T, lost structs.ProjectID) bool {
	for p := range s.users(r, v) {
		if p != "" && (lost == Everyone || lost == p) && !s.Allows(r, v, p) {
			return true
		}
	}
	return false
}

// NeedsWildcard reports whether a project uses the object of a share without a share that names that project.
func NeedsWildcard(r state.Reader, v *Share) bool { return sharingOf(v).needsWildcard(r, v.ObjectID) }

func (s *Sharing[T]) needsWildcard(r state.Reader, id string) bool {
	v := s.table.Get(r, id)
	for p := range s.users(r, v) {
		// For a QoS policy, Neutron also counts the uses by its owner.
		exempt := p == "" || (p == resourceOf(v).ProjectID && s.kind != "qos_policy")
		if !exempt && storedShare(r, id, s.action, p) == nil {
			return true
		}
	}
	return false
}

// reopened makes the shares of an object follow its attribute, which may differ from that of old. After an error
// the command must fail.
func (s *Sharing[T]) reopened(tx *state.Txn, old, v *T) error {
	switch was, is := s.open(old), s.open(v); {
	case was && !is:
		dropShares(tx, "object", s.id(v), s.action, string(Everyone))
		if s.strands(tx, v, Everyone) {
			return errorf(ReasonInvalidSharedSetting, "Unable to reconfigure sharing settings for %s %s. Multiple "+
				"projects are using it.", s.kind, s.id(v))
		}
	case !was && is && shareTable.Get(tx, string(s.wildcard(v, "").ID)) != nil:
		// The id of the implied share belongs to an earlier one, which has got another target.
		share := s.wildcard(v, strconv.FormatInt(resourceOf(v).Revision, 10))
		shareTable.Put(tx, share)
		addUsage(tx, share.ProjectID, QuotaShare, 1)
	}
	return nil
}
