package api

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// only returns some of the attributes, for kinds that lack the standard ones.
func only[T, S any](all []attribute[T, S], names ...string) []attribute[T, S] {
	return slices.DeleteFunc(all, func(a attribute[T, S]) bool { return !slices.Contains(names, a.name) })
}

// sharedWithCaller returns the get function of an attribute shared.
func sharedWithCaller[T any](s *networks.Sharing[T]) func(view, *T) any {
	return func(v view, t *T) any { return s.With(v, t, v.caller.ProjectID) }
}

func newShares(s *network.Service) *resource[structs.ShareID, networks.Share, networks.Share] {
	type entity = networks.Share
	k := newResource(s.Shares, "rbac_policy", "rbac_policies", "/rbac-policies",
		only(commonAttributes(s.Shares, false, false), "id", "project_id"), []attribute[entity, entity]{
			{name: "object_type", use: creates, def: nil, filter: exactly,
				get: func(_ view, v *entity) any { return v.Type },
				set: with(optional(text(255)), func(v *entity, kind string) { v.Type = kind })},
			{name: "object_id", use: creates | required, filter: exactly,
				get: func(_ view, v *entity) any { return v.ObjectID },
				set: with(uuid[string], func(v *entity, id string) { v.ObjectID = id })},
			{name: "target_tenant", use: creates | updates | required, filter: exactly,
				get: func(_ view, v *entity) any { return string(v.Target) },
				set: with(text(255), func(v *entity, p string) { v.Target = structs.ProjectID(p) })},
			{name: "action", use: creates | required, filter: exactly,
				get: func(_ view, v *entity) any { return v.Action },
				set: with(text(255), func(v *entity, action string) { v.Action = action })},
		})
	k.attribute("id").use &^= sorts
	k.attribute("project_id").use &^= sorts
	return k
}
