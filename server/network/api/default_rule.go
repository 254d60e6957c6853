package api

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type defaultRules = resource[structs.SecurityGroupRuleID, networks.DefaultRule, networks.DefaultRule]

func newDefaultRules(s *network.Service) *defaultRules {
	type entity = networks.DefaultRule
	own := []attribute[entity, entity]{
		{name: "description", use: creates, def: "", filter: exactly,
			get: func(_ view, r *entity) any { return r.Description },
			set: with(text(1024), func(r *entity, d string) { r.Description = d })},
		{name: "used_in_default_sg", use: creates | required, filter: asBool,
			get: func(_ view, r *entity) any { return r.InDefault },
			set: with(boolean, func(r *entity, on bool) { r.InDefault = on })},
		{name: "used_in_non_default_sg", use: creates | required, filter: asBool,
			get: func(_ view, r *entity) any { return r.InOthers },
			set: with(boolean, func(r *entity, on bool) { r.InOthers = on })},
	}
	for _, a := range only(securityGroupRuleAttributes(), "remote_group_id", "remote_address_group_id", "direction",
		"protocol", "port_range_min", "port_range_max", "ethertype", "remote_ip_prefix") {
		own = append(own, partOf(a, func(r *entity) *networks.SecurityGroupRule { return &r.SecurityGroupRule }))
	}
	k := newResource(s.DefaultRules, "default_security_group_rule", "default_security_group_rules",
		"/default-security-group-rules", only(commonAttributes(s.DefaultRules, false, false), "id", "project_id"), own)
	k.attribute("ethertype").absent = func(r *entity) { r.IPVersion = 4 }
	k.attribute("project_id").hide()
	return k
}

// hide leaves to an attribute only that new resources may set it.
func (a *attribute[T, S]) hide() { a.use, a.filter = creates|hidden, nil }

// partOf makes an attribute of a part one of the whole.
func partOf[P, T any](a attribute[P, P], part func(*T) *P) attribute[T, T] {
	return attribute[T, T]{name: a.name, use: a.use, def: a.def, filter: a.filter,
		get: func(v view, t *T) any { return a.get(v, part(t)) },
		set: func(raw any) (func(*T), error) {
			set, err := a.set(raw)
			return func(t *T) { set(part(t)) }, err
		}}
}
