package network

import (
	"context"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) qosPolicyKind() kind[structs.QoSPolicyID, networks.QoSPolicy, networks.QoSPolicy] {
	type entity = networks.QoSPolicy
	put := func(ctx context.Context, list []entity, at structs.Time) ([]*entity, error) {
		return networks.QoSPolicyPut.Propose(ctx, s.core, &networks.QoSPolicyPutRequest{Policies: list, Now: at})
	}
	return kind[structs.QoSPolicyID, entity, entity]{
		name: "policy",
		get:  networks.GetQoSPolicy, all: networks.QoSPolicies, owned: networks.ProjectQoSPolicies,
		foreign: networks.QoSSharing.To, missing: networks.QoSPolicyNotFound,
		id:     func(v *entity) *structs.QoSPolicyID { return &v.ID },
		record: func(v *entity) *entity { return v },
		spec:   func(v *entity) *entity { return new(*v) },
		object: sharedObject("policies:shared", networks.QoSSharing),
		check:  checkQoSPolicy,
		create: put, update: putOne(put), remove: removeBy(s, networks.QoSPolicyDelete),
	}
}

// checkQoSPolicy leaves sharing with all projects to those who may do it by an RBAC policy.
func checkQoSPolicy(rd state.Reader, caller policy.Caller, old, v *networks.QoSPolicy, _ Given) error {
	if old != nil && old.Shared && !v.Shared {
		return checkWithdrawal(rd, &networks.Share{Type: "qos_policy", ObjectID: string(v.ID),
			Action: networks.AccessShared, Target: networks.Everyone})
	}
	if !v.Shared || old != nil && old.Shared {
		return nil
	}
	return caller.Authorize(rules["create_rbac_policy:target_tenant"],
		policy.Target{ProjectID: v.ProjectID, Object: shareObject{&networks.Share{Target: networks.Everyone}}})
}

// QoSRules is the QoS rules of one type.
type QoSRules = Collection[structs.QoSRuleID, networks.QoSRule, networks.QoSRule]

// QoSRules returns the rules of a type. prefix is "policy" or "alias", and selects the policy rules.
func (s *Service) QoSRules(prefix string, t networks.QoSRuleType) QoSRules {
	type entity = networks.QoSRule
	put := func(ctx context.Context, list []entity, at structs.Time) ([]*entity, error) {
		return networks.QoSRulePut.Propose(ctx, s.core, &networks.QoSRulePutRequest{Rules: list, Now: at})
	}
	return newCollection(s.core, kind[structs.QoSRuleID, entity, entity]{
		name: prefix + "_" + string(t) + "_rule",
		get:  networks.GetQoSRule, missing: networks.QoSRuleNotFound,
		deleted: func(v *entity) bool { return v.Type != t }, // the types share a table
		indexes: []index[entity]{{ParentIndex, func(rd state.Reader, id string) iter.Seq[*entity] {
			return networks.QoSRules(rd, structs.QoSPolicyID(id))
		}}},
		id:     func(v *entity) *structs.QoSRuleID { return &v.ID },
		record: func(v *entity) *entity { return v },
		spec:   func(v *entity) *entity { return new(*v) },
		object: func(_ state.Reader, v *entity) policy.Object { return parentObject(v.ProjectID) },
		parent: func(rd state.Reader, caller policy.Caller, v *entity) error {
			p, err := s.QoSPolicies.find(rd, caller, v.PolicyID)
			if err == nil {
				v.ProjectID, v.Type = p.ProjectID, t
			}
			return err
		},
		check:  func(state.Reader, policy.Caller, *entity, *entity, Given) error { return nil },
		create: put, update: putOne(put), remove: removeBy(s, networks.QoSRuleDelete),
	})
}

// allowQoS extends the check of a kind whose resources can have a QoS policy. A new policy must be visible to the
// caller, and enforced by the hosts that may serve the resource. checkHosts may be nil.
func allowQoS[ID ~string, T, S any](s *Service, k *kind[ID, T, S], of func(*T) structs.QoSPolicyID,
	checkHosts func(state.Reader, *T) error) {
	check := k.check
	k.borrows = func(rd state.Reader, v *T) networks.Borrowed {
		return networks.QoSSharing.Borrow(rd, string(of(v)), common(v).ProjectID)
	}
	k.check = func(rd state.Reader, caller policy.Caller, old *T, spec *S, given Given) error {
		v := k.record(spec)
		if err := check(rd, caller, old, spec, given); err != nil {
			return err
		}
		var had structs.QoSPolicyID
		if old != nil {
			had = of(old)
		}
		if had == of(v) {
			return nil
		}
		if err := s.checkQoSRemoval(rd, caller, had, v); err != nil {
			return err
		}
		if of(v) == "" || of(v) == had {
			return nil
		}
		if _, err := s.QoSPolicies.find(rd, caller, of(v)); err != nil {
			return err
		}
		if checkHosts == nil {
			return nil
		}
		return checkHosts(rd, v)
	}
}

// checkQoSRemoval refuses to take a policy from a resource unless the caller may use that policy. Operators
// impose limits with policies that they do not share. A router that loses its gateway keeps such a policy for the
// next one, as in Neutron. id may be "".
func (s *Service) checkQoSRemoval(rd state.Reader, caller policy.Caller, id structs.QoSPolicyID, resource any) error {
	old := networks.GetQoSPolicy(rd, id)
	if old == nil || s.QoSPolicies.Shows(rd, caller, old) {
		return nil
	}
	if router, ok := resource.(*networks.Router); ok && router.ExternalID == "" {
		router.QoSPolicyID = id
		return nil
	}
	e := structs.Errorf(structs.KindForbidden, "Only a user with access to QoS policy %s can remove or replace it.", id)
	e.Reason = "PolicyRemoveAuthorizationError"
	return e
}

// addQoS lets networks, ports, routers and floating IPs have QoS policies.
func (s *Service) addQoS() {
	const what = "QoS policies"
	s.QoSPolicies = newCollection(s.core, s.qosPolicyKind())
	allowQoS(s, s.Networks.details(),
		func(n *networks.Network) structs.QoSPolicyID { return n.QoSPolicyID },
		func(rd state.Reader, n *networks.Network) error {
			for p := range networks.NetworkPorts(rd, n.ID) {
				if err := checkEnforced(rd, p, what); err != nil {
					return err
				}
			}
			return nil
		})
	allowQoS(s, s.Ports.details(), func(p *networks.Port) structs.QoSPolicyID { return p.QoSPolicyID },
		func(rd state.Reader, p *networks.Port) error { return checkEnforced(rd, p, what) })
	allowQoS(s, s.Routers.details(), func(v *networks.Router) structs.QoSPolicyID { return v.QoSPolicyID }, nil)
	allowQoS(s, s.FloatingIPs.details(), func(f *networks.FloatingIP) structs.QoSPolicyID { return f.QoSPolicyID }, nil)
}
