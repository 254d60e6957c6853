package networks

import (
	"cmp"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// QoSRule is a rule of a QoS policy, which has at most one of each type for each direction.
type QoSRule struct {
	structs.Meta
	Resource // ProjectID is that of the policy

	ID       structs.QoSRuleID   `codec:"id"`
	PolicyID structs.QoSPolicyID `codec:"policy"`
	Type     QoSRuleType         `codec:"type"`
	Ingress  bool                `codec:"in,omitempty"`
	Rate     Rate                `codec:"rate"`           // of a limit
	DSCP     int                 `codec:"dscp,omitempty"` // of QoSMarking
}

// QoSRuleType says what a rule does.
type QoSRuleType string

// Types of QoS rules, as in the Network API.
const (
	QoSBandwidth  QoSRuleType = "bandwidth_limit"
	QoSPacketRate QoSRuleType = "packet_rate_limit"
	QoSMarking    QoSRuleType = "dscp_marking"
)

// Reasons of QoS rules.
const (
	ReasonQoSRuleNotFound  Reason = "QosRuleNotFound"
	ReasonQoSRulesConflict Reason = "QoSRulesConflict"
)

// QoSRulePutRequest creates or replaces all the rules or none. One that exists must have its ModifyIndex, or the
// request fails with structs.IsChanged.
type QoSRulePutRequest struct {
	Rules []QoSRule    `codec:"r"`
	Now   structs.Time `codec:"now"`
}

var qosRuleTable = state.NewTable("qos_rules", func(v *QoSRule) []string { return []string{string(v.ID)} },
	state.NewIndex("policy", func(v *QoSRule, keys *state.Keys) { keys.Add(string(v.PolicyID)) }))

// GetQoSRule returns a QoS rule, or nil.
func GetQoSRule(r state.Reader, id structs.QoSRuleID) *QoSRule {
	return qosRuleTable.Get(r, string(id))
}

// QoSRules iterates over the rules of a policy.
func QoSRules(r state.Reader, id structs.QoSPolicyID) iter.Seq[*QoSRule] {
	return qosRuleTable.Scan(r, "policy", string(id))
}

// QoSRuleNotFound returns the error for a QoS rule that does not exist.
func QoSRuleNotFound(id structs.QoSRuleID) error {
	return errorf(ReasonQoSRuleNotFound, "QoS rule %s could not be found.", id)
}

// QoSRulePut creates or replaces QoS rules.
var QoSRulePut = fsm.RegisterOnce(636, "qos-rule-put", func(tx *state.Txn, r *QoSRulePutRequest) ([]*QoSRule, error) {
	var made []*QoSRule
	for i := range r.Rules {
		v := &r.Rules[i]
		if err := cmp.Or(stamp(v, GetQoSRule(tx, v.ID), r.Now), checkQoSRule(tx, v)); err != nil {
			return nil, err
		}
		qosRuleTable.Put(tx, v)
		sumQoSRules(tx, v.PolicyID, r.Now)
		made = append(made, v)
	}
	return made, nil
})

func checkQoSRule(r state.Reader, v *QoSRule) error {
	if GetQoSPolicy(r, v.PolicyID) == nil {
		return QoSPolicyNotFound(v.PolicyID)
	}
	for o := range QoSRules(r, v.PolicyID) {
		if o.ID != v.ID && o.Type == v.Type && o.Ingress == v.Ingress {
			return errorf(ReasonQoSRulesConflict, "Rule %s conflicts with rule %s which already exists in QoS "+
				"Policy %s.", v.Type, o.ID, v.PolicyID)
		}
	}
	return nil
}

// QoSRuleDelete removes a QoS rule.
var QoSRuleDelete = fsm.RegisterOnce(637, "qos-rule-delete",
	func(tx *state.Txn, r *DeleteRequest[structs.QoSRuleID]) (fsm.None, error) {
		v := GetQoSRule(tx, r.ID)
		if v == nil {
			return fsm.None{}, QoSRuleNotFound(r.ID)
		}
		if err := checkIndex(v.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		qosRuleTable.Delete(tx, string(v.ID))
		sumQoSRules(tx, v.PolicyID, r.Now)
		return fsm.None{}, nil
	})

// sumQoSRules sets the limits of a policy after a change of its rules.
func sumQoSRules(tx *state.Txn, id structs.QoSPolicyID, now structs.Time) {
	v := *GetQoSPolicy(tx, id)
	v.Limits = Limits{}
	for rule := range QoSRules(tx, id) {
		rates := &v.Limits.Egress
		if rule.Ingress {
			rates = &v.Limits.Ingress
		}
		switch rule.Type {
		case QoSBandwidth:
			rates.Bits = rule.Rate
		case QoSPacketRate:
			rates.Packets = rule.Rate
		case QoSMarking:
			v.Limits.Marks, v.Limits.DSCP = true, rule.DSCP
		}
	}
	v.changed(now)
	qosPolicyTable.Put(tx, &v)
}
