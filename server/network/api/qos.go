package api

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// qosRules serves the QoS rules of one type.
type qosRules = resource[structs.QoSRuleID, networks.QoSRule, networks.QoSRule]

type qosRuleAttribute = attribute[networks.QoSRule, networks.QoSRule]

// qos serves QoS policies and their rules.
type qos struct {
	policies *resource[structs.QoSPolicyID, networks.QoSPolicy, networks.QoSPolicy]
	rules    map[networks.QoSRuleType]*qosRules
	aliases  []*qosRules // rules without their policy in the path
}

// qosRuleTypes are those that hosts enforce. Minimum rates would need claims in Placement.
var qosRuleTypes = []networks.QoSRuleType{networks.QoSBandwidth, networks.QoSMarking, networks.QoSPacketRate}

// dscpMarks are the code points that Neutron accepts.
var dscpMarks = []int{0, 8, 10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 30, 32, 34, 36, 38, 40, 44, 46, 48, 56}

func newQoS(s *network.Service) qos {
	type entity = networks.QoSPolicy
	q := qos{rules: map[networks.QoSRuleType]*qosRules{}}
	for _, t := range qosRuleTypes {
		name := string(t) + "_rule"
		k := newResource(s.QoSRules("policy", t), name, name+"s", "/qos/policies/{policy_id}/"+name+"s",
			qosRuleAttributes(t))
		k.parent = &parent[networks.QoSRule, networks.QoSRule]{variable: "policy_id", find: finder(s.QoSPolicies),
			of:  func(v *networks.QoSRule) string { return string(v.PolicyID) },
			set: func(v *networks.QoSRule, id string) { v.PolicyID = structs.QoSPolicyID(id) }}
		if q.rules[t] = k; t != networks.QoSPacketRate { // Neutron has no alias for it
			q.aliases = append(q.aliases, newResource(s.QoSRules("alias", t), "alias_"+name, "",
				"/qos/alias-"+strings.ReplaceAll(name, "_", "-")+"s", qosRuleAttributes(t)))
		}
	}
	q.policies = newResource(s.QoSPolicies, "policy", "policies", "/qos/policies",
		commonAttributes(s.QoSPolicies, true, true), []attribute[entity, entity]{
			{name: "shared", use: creates | updates, def: false, filter: asBool,
				get: sharedWithCaller(networks.QoSSharing),
				set: with(boolean, func(v *entity, on bool) { v.Shared = on })},
			{name: "is_default", use: creates | updates, def: false, filter: asBool,
				get: func(_ view, v *entity) any { return v.IsDefault },
				set: with(boolean, func(v *entity, on bool) { v.IsDefault = on })},
			{name: "rules", get: q.rulesOf},
		})
	return q
}

func (q qos) rulesOf(v view, p *networks.QoSPolicy) any {
	all := []any{}
	for rule := range networks.QoSRules(v, p.ID) {
		o := q.rules[rule.Type].view(v, rule, nil)
		o["qos_policy_id"], o["type"] = p.ID, rule.Type
		all = append(all, o)
	}
	return all
}

// rateUnits has the ends of the names of a limit's attributes.
var rateUnits = map[networks.QoSRuleType]string{networks.QoSBandwidth: "kbps", networks.QoSPacketRate: "kpps"}

func qosRuleAttributes(t networks.QoSRuleType) []qosRuleAttribute {
	type entity = networks.QoSRule
	id := qosRuleAttribute{name: "id", use: sorts, filter: exactly,
		get: func(_ view, v *entity) any { return string(v.ID) }}
	if t == networks.QoSMarking {
		return []qosRuleAttribute{id, {name: "dscp_mark", use: creates | updates | sorts | required, filter: asInt,
			get: func(_ view, v *entity) any { return v.DSCP },
			set: with(dscpMark, func(v *entity, mark int) { v.DSCP = mark })}}
	}
	direction := qosRuleAttribute{name: "direction", use: creates | updates, def: "egress",
		get: func(_ view, v *entity) any {
			if v.Ingress {
				return "ingress"
			}
			return "egress"
		},
		set: with(oneOf("ingress", "egress"), func(v *entity, d string) { v.Ingress = d == "ingress" })}
	if t == networks.QoSPacketRate {
		direction.use, direction.filter = direction.use|sorts, exactly
	}
	return []qosRuleAttribute{id, direction,
		{name: "max_" + rateUnits[t], use: creates | updates | sorts | required, filter: asInt,
			get: func(_ view, v *entity) any { return v.Rate.PerSecond },
			set: with(integer(0, math.MaxInt32), func(v *entity, n int) { v.Rate.PerSecond = n })},
		{name: "max_burst_" + rateUnits[t], use: creates | updates | sorts, def: 0, filter: asInt,
			get: func(_ view, v *entity) any { return v.Rate.Burst },
			set: with(integer(0, math.MaxInt32), func(v *entity, n int) { v.Rate.Burst = n })}}
}

func dscpMark(raw any) (int, error) {
	mark, err := integer(0, 63)(raw)
	if err == nil && !slices.Contains(dscpMarks, mark) {
		err = fmt.Errorf("%d is not in %v", mark, dscpMarks)
	}
	return mark, err
}

// qosPolicyID returns the attribute qos_policy_id. record returns the part of a request that is stored.
func qosPolicyID[T, S any](record func(*S) *T, field func(*T) *structs.QoSPolicyID) attribute[T, S] {
	return attribute[T, S]{name: "qos_policy_id", use: creates | updates, def: nil,
		get: func(_ view, v *T) any { return orNull(*field(v)) },
		set: with(optional(uuid[structs.QoSPolicyID]), func(s *S, id structs.QoSPolicyID) { *field(record(s)) = id })}
}

func (q qos) routes() []httpapi.Route {
	all := slices.Concat(q.policies.routes(), q.policies.updateRoute(q.policies.update), q.policies.tagRoutes())
	for _, t := range qosRuleTypes {
		all = append(all, q.rules[t].partRoutes(q.rules[t].update)...)
	}
	for _, k := range q.aliases {
		all = slices.Concat(all, k.itemRoutes(), k.updateRoute(k.update))
	}
	rule := network.Rule("get_rule_type")
	return append(all,
		httpapi.Route{Method: http.MethodGet, Path: "/qos/rule-types", Rule: rule, Handler: listRuleTypes},
		httpapi.Route{Method: http.MethodGet, Path: "/qos/rule-types/{type}", Rule: rule, Handler: showRuleType})
}

// listRuleTypes answers GET /qos/rule-types. There is one driver, so all_rules and all_supported select the same.
func listRuleTypes(r *httpapi.Request) (any, error) {
	if err := r.Caller.Authorize(network.Rule("get_rule_type"), r.Caller.Own()); err != nil {
		return nil, err
	}
	var all []map[string]any
	for _, t := range qosRuleTypes {
		all = append(all, map[string]any{"type": string(t)})
	}
	either := func(text string) (any, error) { _, err := boolean(text); return nil, err }
	return listObjects(r, "rule_types", all, map[string]filter{"all_rules": either, "all_supported": either})
}

// showRuleType answers GET /qos/rule-types/{type}.
func showRuleType(r *httpapi.Request) (any, error) {
	if err := r.Caller.Authorize(network.Rule("get_rule_type"), r.Caller.Own()); err != nil {
		return nil, err
	}
	t := networks.QoSRuleType(r.Vars["type"])
	if !slices.Contains(qosRuleTypes, t) {
		return nil, httpapi.Statusf(http.StatusNotFound, "QoS rule type %s is not supported (want one of %v).", t,
			qosRuleTypes)
	}
	parameter := func(name, kind string, values any) any {
		return map[string]any{"parameter_name": name, "parameter_type": kind, "parameter_values": values}
	}
	parameters := []any{parameter("dscp_mark", "choices", dscpMarks)}
	if unit, rates := rateUnits[t], map[string]int{"start": 0, "end": math.MaxInt32}; unit != "" {
		parameters = []any{parameter("max_"+unit, "range", rates), parameter("max_burst_"+unit, "range", rates),
			parameter("direction", "choices", []string{"ingress", "egress"})}
	}
	return map[string]any{"rule_type": map[string]any{"type": t,
		"drivers": []any{map[string]any{"name": "kilonova", "supported_parameters": parameters}}}}, nil
}
