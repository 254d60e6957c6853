package networks

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// QoSPolicy limits or marks the packets of ports, floating IPs and gateways. Each of them has the whole limit.
type QoSPolicy struct {
	structs.Meta
	Resource

	ID        structs.QoSPolicyID `codec:"id"`
	Shared    bool                `codec:"shared,omitempty"`  // all projects may use it
	IsDefault bool                `codec:"default,omitempty"` // new networks of the project get it
	Limits    Limits              `codec:"limits"`            // the sum of its rules
}

// Limits is what hosts enforce of a QoS policy. Directions are those of the instance.
type Limits struct {
	Ingress Rates `codec:"in"`
	Egress  Rates `codec:"out"`
	Marks   bool  `codec:"mark,omitempty"` // egress packets get DSCP
	DSCP    int   `codec:"dscp,omitempty"`
}

// Rates limits one direction.
type Rates struct {
	Bits    Rate `codec:"b"`
	Packets Rate `codec:"p"`
}

// Rate is a limit in thousands. 0 is no limit, and a burst that the host chooses.
type Rate struct {
	PerSecond int `codec:"r,omitempty"`
	Burst     int `codec:"b,omitempty"`
}

// maxQoSPolicies limits the policies of a project. The Network API has no quota for them.
const maxQoSPolicies = 1000

// Reasons of QoS policies.
const (
	ReasonQoSPolicyNotFound Reason = "QosPolicyNotFound"
	ReasonQoSPolicyInUse    Reason = "QosPolicyInUse"
	ReasonQoSDefaultExists  Reason = "QoSPolicyDefaultAlreadyExists"
)

// QoSPolicyPutRequest creates or replaces all the policies or none. One that exists must have its ModifyIndex,
// or the request fails with structs.IsChanged.
type QoSPolicyPutRequest struct {
	Policies []QoSPolicy  `codec:"p"`
	Now      structs.Time `codec:"now"`
}

var qosPolicyTable = state.NewTable("qos_policies", func(v *QoSPolicy) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *QoSPolicy, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("public", func(v *QoSPolicy, keys *state.Keys) {
		if v.Shared {
			keys.Add()
		}
	}),
	state.NewIndex("default", func(v *QoSPolicy, keys *state.Keys) {
		if v.IsDefault {
			keys.Add(string(v.ProjectID))
		}
	}))

// addQoSKey adds a policy, which may be "", to the index "qos" of a table whose entities use policies.
func addQoSKey(keys *state.Keys, id structs.QoSPolicyID) {
	if id != "" {
		keys.Add(string(id))
	}
}

// QoSSharing says which projects may use a QoS policy.
var QoSSharing = newSharing("qos_policy", qosPolicyTable, func(v *QoSPolicy) structs.QoSPolicyID { return v.ID },
	func(v *QoSPolicy) *bool { return &v.Shared }, qosUsers)

func qosUsers(r state.Reader, v *QoSPolicy) iter.Seq[structs.ProjectID] {
	id := string(v.ID)
	return chain(projectsOf(networkTable.Scan(r, "qos", id)), projectsOf(portTable.Scan(r, "qos", id)),
		projectsOf(routerTable.Scan(r, "qos", id)), projectsOf(floatingIPTable.Scan(r, "qos", id)))
}

// GetQoSPolicy returns a QoS policy, or nil.
func GetQoSPolicy(r state.Reader, id structs.QoSPolicyID) *QoSPolicy {
	return qosPolicyTable.Get(r, string(id))
}

// QoSPolicies iterates over all QoS policies by id.
func QoSPolicies(r state.Reader) iter.Seq[*QoSPolicy] { return qosPolicyTable.All(r) }

// ProjectQoSPolicies iterates over the QoS policies that a project owns.
func ProjectQoSPolicies(r state.Reader, p structs.ProjectID) iter.Seq[*QoSPolicy] {
	return qosPolicyTable.Scan(r, "project", string(p))
}

// QoSPolicyNotFound returns the error for a QoS policy that does not exist.
func QoSPolicyNotFound(id structs.QoSPolicyID) error {
	return errorf(ReasonQoSPolicyNotFound, "QoS policy %s could not be found.", id)
}

// checkQoSPolicy refuses a policy that does not exist. id may be "".
func checkQoSPolicy(r state.Reader, id structs.QoSPolicyID) error {
	if id != "" && GetQoSPolicy(r, id) == nil {
		return QoSPolicyNotFound(id)
	}
	return nil
}

// chooseQoSPolicy gives a new network without a policy the default of its project, if that has one.
func chooseQoSPolicy(r state.Reader, n *Network) error {
	if v := qosPolicyTable.First(r, "default", string(n.ProjectID)); v != nil && n.QoSPolicyID == "" {
		n.QoSPolicyID = v.ID
	}
	return checkQoSPolicy(r, n.QoSPolicyID)
}

// qosPolicyOf returns the policy of a port, or else that of its network; "" for none.
func qosPolicyOf(r state.Reader, p *Port) structs.QoSPolicyID {
	if p.QoSPolicyID == "" {
		if n := GetNetwork(r, p.NetworkID); n != nil {
			return n.QoSPolicyID
		}
	}
	return p.QoSPolicyID
}

// qosLimits returns the limits of a policy, or nil if it has none. id may be "".
func qosLimits(r state.Reader, id structs.QoSPolicyID) *Limits {
	if id == "" {
		return nil
	}
	if v := GetQoSPolicy(r, id); v != nil && v.Limits != (Limits{}) {
		return &v.Limits
	}
	return nil
}

// QoSPolicyPut creates or replaces QoS policies.
var QoSPolicyPut = fsm.RegisterOnce(634, "qos-policy-put",
	func(tx *state.Txn, r *QoSPolicyPutRequest) ([]*QoSPolicy, error) {
		var made []*QoSPolicy
		for i := range r.Policies {
			v := &r.Policies[i]
			if err := putQoSPolicy(tx, v, r.Now); err != nil {
				return nil, err
			}
			made = append(made, v)
		}
		return made, nil
	})

func putQoSPolicy(tx *state.Txn, v *QoSPolicy, now structs.Time) error {
	old := GetQoSPolicy(tx, v.ID)
	if err := stamp(v, old, now); err != nil {
		return err
	}
	if o := qosPolicyTable.First(tx, "default", string(v.ProjectID)); v.IsDefault && o != nil && o.ID != v.ID {
		return errorf(ReasonQoSDefaultExists, "A default QoS policy exists for project %s: %s.", v.ProjectID, o.ID)
	}
	if old != nil {
		if err := QoSSharing.reopened(tx, old, v); err != nil {
			return err
		}
	} else if len(slices.Collect(ProjectQoSPolicies(tx, v.ProjectID))) >= maxQoSPolicies {
		return errorf(ReasonOverQuota, "Quota exceeded for resources: ['policy']. A project can have at most %d.",
			maxQoSPolicies)
	}
	qosPolicyTable.Put(tx, v)
	return nil
}

// QoSPolicyDelete removes a QoS policy with its rules. ReasonQoSPolicyInUse: something has it.
var QoSPolicyDelete = fsm.RegisterOnce(635, "qos-policy-delete",
	func(tx *state.Txn, r *DeleteRequest[structs.QoSPolicyID]) (fsm.None, error) {
		v := GetQoSPolicy(tx, r.ID)
		if v == nil {
			return fsm.None{}, QoSPolicyNotFound(r.ID)
		}
		if err := checkIndex(v.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		if !deleteUnusedQoSPolicy(tx, v) {
			return fsm.None{}, errorf(ReasonQoSPolicyInUse, "QoS Policy %s is used by a network, port, router or "+
				"floating IP.", v.ID)
		}
		return fsm.None{}, nil
	})

func deleteUnusedQoSPolicy(tx *state.Txn, v *QoSPolicy) (deleted bool) {
	for range qosUsers(tx, v) {
		return false
	}
	for _, rule := range slices.Collect(QoSRules(tx, v.ID)) {
		qosRuleTable.Delete(tx, string(rule.ID))
	}
	unshare(tx, v.ID)
	qosPolicyTable.Delete(tx, string(v.ID))
	return true
}

// dropQoSPolicies removes the unused QoS policies of a project.
func dropQoSPolicies(tx *state.Txn, id structs.ProjectID) {
	for _, v := range slices.Collect(ProjectQoSPolicies(tx, id)) {
		deleteUnusedQoSPolicy(tx, v)
	}
}

// qosPolicy notifies the hosts that enforce a policy whose limits have changed.
func (u *cacheUpdate) qosPolicy(old, now *QoSPolicy) {
	if old == nil || now == nil || old.Limits == now.Limits {
		return // what gets or loses the policy changes, too
	}
	id := string(now.ID)
	for n := range networkTable.Scan(u.r, "qos", id) {
		u.ownPorts(NetworkPorts(u.r, n.ID))
	}
	u.ownPorts(portTable.Scan(u.r, "qos", id))
	for v := range routerTable.Scan(u.r, "qos", id) {
		u.staleRouter(v.ID)
	}
	for f := range floatingIPTable.Scan(u.r, "qos", id) {
		u.staleRouter(f.RouterID)
	}
}

func (u *cacheUpdate) ownPorts(all iter.Seq[*Port]) {
	for p := range all {
		u.ownPort(p, p)
	}
}
