package networks

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Actions of shares.
const (
	AccessShared   = "access_as_shared"
	AccessExternal = "access_as_external" // for the gateways of routers, and for floating IPs
)

// Everyone is the target of a share with all projects.
const Everyone structs.ProjectID = "*"

// QuotaShare limits the stored shares of a project.
const QuotaShare = "rbac_policy"

// Reasons of shares.
const (
	ReasonShareNotFound Reason = "RbacPolicyNotFound"
	ReasonShareInUse    Reason = "RbacPolicyInUse"
	ReasonShareExists   Reason = "DuplicateRbacPolicy"
	ReasonShareEnded    Reason = "RbacPolicyWithdrawn"
)

// Share lets a project use an object of another one. The Network API calls it an RBAC policy. An object whose own
// attribute opens it to all projects has an implied share, which is not stored.
type Share struct {
	structs.Meta
	Resource
	ID       structs.ShareID   `codec:"id"`
	Type     string            `codec:"type"` // of the object
	ObjectID string            `codec:"obj"`
	Action   string            `codec:"act"`
	Target   structs.ProjectID `codec:"to"`
	ByAdmin  bool              `codec:"adm,omitempty"` // an administrator or a service has chosen the target
}

// ShareCreateRequest creates all the shares or none.
type ShareCreateRequest struct {
	Shares []Share      `codec:"s"`
	Now    structs.Time `codec:"now"`
}

// ShareChangeRequest gives a share another target, or removes it if Target is "". ReasonShareInUse: a project
// that uses the object would lose its access.
type ShareChangeRequest struct {
	ID      structs.ShareID   `codec:"id"`
	Target  structs.ProjectID `codec:"to,omitempty"`
	ByAdmin bool              `codec:"adm,omitempty"`
	IfIndex uint64            `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
	Now     structs.Time      `codec:"now"`
}

var shareTable = state.NewTable("network_shares", func(v *Share) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *Share, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("object", func(v *Share, keys *state.Keys) { keys.Add(v.ObjectID, v.Action, string(v.Target)) }),
	state.NewIndex("target", func(v *Share, keys *state.Keys) { keys.Add(string(v.Target), v.Type, v.Action) }))

// GetShare returns a share, or nil.
func GetShare(r state.Reader, id structs.ShareID) *Share {
	if v := shareTable.Get(r, string(id)); v != nil {
		return v
	}
	for v := range state.Where(impliedShares(r), func(v *Share) bool { return v.ID == id }) {
		return v
	}
	return nil
}

// Shares iterates over all shares.
func Shares(r state.Reader) iter.Seq[*Share] { return chain(shareTable.All(r), impliedShares(r)) }

// ProjectShares iterates over the shares that a project owns.
func ProjectShares(r state.Reader, p structs.ProjectID) iter.Seq[*Share] {
	return chain(shareTable.Scan(r, "project", string(p)),
		state.Where(impliedShares(r), func(v *Share) bool { return v.ProjectID == p }))
}

func impliedShares(r state.Reader) iter.Seq[*Share] {
	var all []iter.Seq[*Share]
	for _, s := range sharings {
		all = append(all, s.implied(r))
	}
	return chain(all...)
}

// chain iterates over the sequences in turn.
func chain[T any](all ...iter.Seq[T]) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, seq := range all {
			for v := range seq {
				if !yield(v) {
					return
				}
			}
		}
	}
}

// ShareNotFound returns the error for a share that does not exist.
func ShareNotFound(id structs.ShareID) error {
	return errorf(ReasonShareNotFound, "RBAC policy of ID %s could not be found.", id)
}

// ShareObject returns the owner of the object of a share, and whether the object is shared with project p. The
// error says why there cannot be such a share.
func ShareObject(r state.Reader, v *Share, p structs.ProjectID) (owner structs.ProjectID, shared bool, err error) {
	var types []string
	for _, s := range sharings {
		if kind, _ := s.names(); !slices.Contains(types, kind) {
			types = append(types, kind)
		}
	}
	s := sharingOf(v)
	switch {
	case !slices.Contains(types, v.Type):
		return "", false, errorf(ReasonInvalidInput, "Invalid input for operation: invalid object_type %q (want one "+
			"of %v)", v.Type, slices.Sorted(slices.Values(types)))
	case s == nil:
		return "", false, errorf(ReasonInvalidAction, "Invalid action '%s' for object type '%s' (want %s, or for a "+
			"network %s).", v.Action, v.Type, AccessShared, AccessExternal)
	}
	owner, found := s.owner(r, v.ObjectID)
	if !found {
		return "", false, ShareObjectNotFound(v)
	}
	return owner, s.admits(r, v.ObjectID, p), nil
}

// ShareObjectNotFound returns the error for a share of an object that does not exist.
func ShareObjectNotFound(v *Share) error {
	return errorf("ObjectNotFound", "The %s %s could not be found.", v.Type, v.ObjectID)
}

// putShare stores a new share, unless the object has one with that action and target.
func putShare(tx *state.Txn, v *Share) error {
	if storedShare(tx, v.ObjectID, v.Action, v.Target) != nil ||
		v.Target == Everyone && sharingOf(v).admits(tx, v.ObjectID, Everyone) {
		return errorf(ReasonShareExists, "An RBAC policy already exists with those values.")
	}
	shareTable.Put(tx, v)
	addUsage(tx, v.ProjectID, QuotaShare, 1)
	return nil
}

func storedShare(r state.Reader, object, action string, target structs.ProjectID) *Share {
	return shareTable.First(r, "object", object, action, string(target))
}

// dropShares removes the stored shares with a prefix in an index.
func dropShares(tx *state.Txn, index string, prefix ...string) {
	for _, v := range slices.Collect(shareTable.Scan(tx, index, prefix...)) {
		shareTable.Delete(tx, string(v.ID))
		addUsage(tx, v.ProjectID, QuotaShare, -1)
	}
}

// handOverShares gives the shares that a deleted project has of the objects of others to their owners. Administrators
// make such shares, and their targets may depend on them.
func handOverShares(tx *state.Txn, id structs.ProjectID) {
	for _, old := range slices.Collect(shareTable.Scan(tx, "project", string(id))) {
		v := *old
		if v.ProjectID, _ = sharingOf(old).owner(tx, v.ObjectID); v.ProjectID != id {
			shareTable.Put(tx, &v)
			addUsage(tx, id, QuotaShare, -1)
			addUsage(tx, v.ProjectID, QuotaShare, 1)
		}
	}
}

// unshare removes the shares of an object that is being deleted.
func unshare[ID ~string](tx *state.Txn, id ID) { dropShares(tx, "object", string(id)) }

// ShareCreate creates shares.
var ShareCreate = fsm.RegisterOnce(600, "share-create", func(tx *state.Txn, r *ShareCreateRequest) ([]*Share, error) {
	var made []*Share
	for i := range r.Shares {
		v := &r.Shares[i]
		if _, _, err := ShareObject(tx, v, ""); err != nil {
			return nil, err
		}
		if err := CheckQuota(tx, v.ProjectID, QuotaShare, 1); err != nil {
			return nil, err
		}
		v.created(r.Now)
		if err := putShare(tx, v); err != nil {
			return nil, err
		}
		if err := sharingOf(v).settle(tx, v.ObjectID, "", r.Now); err != nil {
			return nil, err
		}
		if v.Action == AccessExternal {
			if err := checkExits(tx, structs.NetworkID(v.ObjectID)); err != nil {
				return nil, err
			}
		}
		made = append(made, v)
	}
	return made, nil
})

// ShareChange changes or removes a share.
var ShareChange = fsm.RegisterOnce(601, "share-change", func(tx *state.Txn, r *ShareChangeRequest) (*Share, error) {
	old := GetShare(tx, r.ID)
	if old == nil {
		return nil, ShareNotFound(r.ID)
	}
	if err := checkIndex(old.Meta, r.IfIndex); err != nil || old.Target == r.Target {
		return old, err
	}
	dropShares(tx, "object", old.ObjectID, old.Action, string(old.Target))
	v := *old
	if v.Target, v.ByAdmin = r.Target, r.ByAdmin; v.Target != "" {
		v.changed(r.Now)
		if err := putShare(tx, &v); err != nil {
			return nil, err
		}
	}
	return &v, sharingOf(old).settle(tx, old.ObjectID, old.Target, r.Now)
})
