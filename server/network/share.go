package network

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) shareKind() kind[structs.ShareID, networks.Share, networks.Share] {
	type share = networks.Share
	return kind[structs.ShareID, share, share]{
		name: "rbac_policy", quota: networks.QuotaShare,
		get: networks.GetShare, all: networks.Shares, owned: networks.ProjectShares,
		missing: networks.ShareNotFound,
		id:      func(v *share) *structs.ShareID { return &v.ID },
		record:  func(v *share) *share { return v },
		spec:    func(v *share) *share { return new(*v) },
		object:  func(_ state.Reader, v *share) policy.Object { return shareObject{v} },
		check:   s.checkShare,
		inUse:   func(rd state.Reader, _ policy.Caller, v *share) error { return checkWithdrawal(rd, v) },
		create: func(ctx context.Context, list []share, at structs.Time) ([]*share, error) {
			return networks.ShareCreate.Propose(ctx, s.core, &networks.ShareCreateRequest{Shares: list, Now: at})
		},
		update: func(ctx context.Context, v *share, at structs.Time) (*share, error) {
			return networks.ShareChange.Propose(ctx, s.core, &networks.ShareChangeRequest{ID: v.ID, Target: v.Target,
				ByAdmin: v.ByAdmin, IfIndex: v.ModifyIndex, Now: at})
		},
		remove: func(ctx context.Context, caller policy.Caller, id structs.ShareID, ifIndex uint64) error {
			rd, v, err := s.Shares.Find(ctx, caller, id)
			if err != nil {
				return err
			}
			if err := s.authorizeReach(rd, caller, v); err != nil {
				return err
			}
			_, err = networks.ShareChange.Propose(ctx, s.core, &networks.ShareChangeRequest{ID: id, IfIndex: ifIndex,
				Now: now()})
			return err
		},
	}
}

// checkShare lets only the owner of an object share it.
func (s *Service) checkShare(rd state.Reader, caller policy.Caller, old, v *networks.Share, _ Given) error {
	owner, visible, err := networks.ShareObject(rd, v, caller.ProjectID)
	v.ByAdmin = anyProject(caller)
	switch foreign := owner != caller.ProjectID && !v.ByAdmin; {
	case err != nil:
		return err
	case foreign && !visible:
		return networks.ShareObjectNotFound(v)
	case foreign:
		return invalidInput("only the project that owns the %s %s can share it", v.Type, v.ObjectID)
	case v.Target == "":
		return invalidInput("target_tenant is empty (want the id of a project, or *)")
	}
	if err := s.authorizeReach(rd, caller, cmp.Or(old, v)); err != nil {
		return err
	}
	if old != nil && old.Target == v.Target {
		return nil
	}
	if old != nil {
		if err := checkWithdrawal(rd, old); err != nil {
			return err
		}
	}
	if pool := networks.GetSubnetPool(rd, structs.SubnetPoolID(v.ObjectID)); pool != nil {
		return checkScopeReach(rd, pool, v)
	}
	return nil
}

// checkWithdrawal refuses to remove or narrow a share with all projects that is still needed.
func checkWithdrawal(rd state.Reader, v *networks.Share) error {
	if v.Target != networks.Everyone {
		return nil
	}
	const refusal = "RBAC policy on object %s cannot be removed because other objects depend on it. Details: %s"
	if v.Action == networks.AccessExternal {
		if networks.GetNetwork(rd, structs.NetworkID(v.ObjectID)).IsDefault {
			return conflict(networks.ReasonShareInUse, refusal, v.ObjectID,
				"Default external networks must be shared to everyone.")
		}
		return nil
	}
	if networks.NeedsWildcard(rd, v) {
		return conflict(networks.ReasonShareInUse, refusal, v.ObjectID,
			"A project that uses it has no RBAC policy of its own.")
	}
	return nil
}

// checkScopeReach keeps anybody from passing on an address scope by sharing a subnet pool.
// Routers would send from the target's subnets without translation.
func checkScopeReach(rd state.Reader, pool *networks.SubnetPool, v *networks.Share) error {
	scope := networks.GetAddressScope(rd, pool.ScopeID)
	if scope == nil || networks.ScopeSharing.Allows(rd, scope, v.Target) {
		return nil
	}
	return invalidInput("project %s has no access to address scope %s of the pool: its owner has to share that first",
		v.Target, scope.ID)
}

// authorizeReach applies the rules for a share with all projects, and for one as an external network. They also
// guard its removal, which changes the attribute shared or router:external.
func (s *Service) authorizeReach(rd state.Reader, caller policy.Caller, v *networks.Share) error {
	if v.Target == networks.Everyone {
		if err := caller.Authorize(rules["create_rbac_policy:target_tenant"], s.Shares.Target(rd, v)); err != nil {
			return err
		}
	}
	if v.Action != networks.AccessExternal {
		return nil
	}
	return caller.Authorize(rules["update_network:router:external"],
		s.Networks.Target(rd, networks.GetNetwork(rd, structs.NetworkID(v.ObjectID))))
}

type borrowedKey struct{}

// borrowing returns the context for kind.create and kind.update of resources that were checked against rd.
func (c *collection[ID, T, S]) borrowing(ctx context.Context, rd state.Reader, specs ...S) context.Context {
	if c.kind.borrows == nil {
		return ctx
	}
	var all networks.Borrowed
	for i := range specs {
		all = append(all, c.kind.borrows(rd, c.kind.record(&specs[i]))...)
	}
	return context.WithValue(ctx, borrowedKey{}, all)
}

// borrowedIn returns the shares that the state machine has to check again.
func borrowedIn(ctx context.Context) networks.Borrowed {
	all, _ := ctx.Value(borrowedKey{}).(networks.Borrowed)
	return all
}

// shareObject is a share as policy rules see it.
type shareObject struct{ share *networks.Share }

// PolicyAttribute implements policy.Object.
func (o shareObject) PolicyAttribute(name string) (value string, present bool) {
	return string(o.share.Target), name == "rbac_policy:target_tenant" || name == "rbac_policy:target_project"
}

// sharedObject returns kind.object for resources whose only attribute in policy rules is a flag, such as
// security_groups:shared, that says whether they are shared with the caller.
func sharedObject[T any](flag string, s *networks.Sharing[T]) func(state.Reader, *T) policy.Object {
	return func(rd state.Reader, v *T) policy.Object { return &shared[T]{flag, s, rd, v} }
}

type shared[T any] struct {
	flag    string
	sharing *networks.Sharing[T]
	rd      state.Reader
	object  *T
}

// PolicyAttribute implements policy.Object.
func (*shared[T]) PolicyAttribute(string) (value string, present bool) { return "", false }

// PolicyFieldFor implements policy.Relative.
func (o *shared[T]) PolicyFieldFor(name string, p structs.ProjectID) (value string, present bool) {
	if name != o.flag {
		return "", false
	}
	return policy.Flag(o.sharing.With(o.rd, o.object, p)), true
}

// ExternalFor reports whether the caller may have gateways and floating IPs on a network, which may be nil.
func ExternalFor(rd state.Reader, caller policy.Caller, n *networks.Network) bool {
	return networks.ExternalFor(rd, n, caller.ProjectID) || n != nil && n.External && anyProject(caller)
}

// usableExternal returns an error if the caller may not see a network, or if it is external only for others. The
// state machine refuses networks that are not external at all.
func (s *Service) usableExternal(rd state.Reader, caller policy.Caller, id structs.NetworkID) error {
	n, err := s.Networks.find(rd, caller, id)
	if err == nil && n.External && !ExternalFor(rd, caller, n) {
		return invalid(networks.ReasonBadRequest, "Bad request: Network %s is not an external network.", id)
	}
	return err
}
