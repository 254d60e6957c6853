package metadef

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var _ = policy.Register(policy.Service{Project: "Glance", Attributes: []string{"visibility"},
	Common: []policy.Entry{{Name: "metadef_admin", Check: policy.Admin}}})

const (
	reads  = policy.Admin + " or (role:reader and (project_id:%(project_id)s or 'public':%(visibility)s))"
	writes = "rule:metadef_admin"
)

// The policy rules, with Glance's names and defaults (glance/policies/metadef.py).
var (
	RuleNamespaces = policy.Define("get_metadef_namespaces",
		policy.Admin+" or (role:reader and project_id:%(project_id)s)")
	RuleNamespace       = policy.DefineForTarget("get_metadef_namespace", reads)
	RuleAddNamespace    = policy.Define("add_metadef_namespace", writes)
	RuleModifyNamespace = policy.DefineForTarget("modify_metadef_namespace", writes)
	RuleDeleteNamespace = policy.DefineForTarget("delete_metadef_namespace", writes)

	RuleObjects      = policy.DefineForTarget("get_metadef_objects", reads)
	RuleObject       = policy.DefineForTarget("get_metadef_object", reads)
	RuleAddObject    = policy.DefineForTarget("add_metadef_object", writes)
	RuleModifyObject = policy.DefineForTarget("modify_metadef_object", writes)
	RuleDeleteObject = policy.DefineForTarget("delete_metadef_object", writes)

	RuleProperties     = policy.DefineForTarget("get_metadef_properties", reads)
	RuleProperty       = policy.DefineForTarget("get_metadef_property", reads)
	RuleAddProperty    = policy.DefineForTarget("add_metadef_property", writes)
	RuleModifyProperty = policy.DefineForTarget("modify_metadef_property", writes)
	RuleDeleteProperty = policy.DefineForTarget("remove_metadef_property", writes)

	RuleTags       = policy.DefineForTarget("get_metadef_tags", reads)
	RuleTag        = policy.DefineForTarget("get_metadef_tag", reads)
	RuleAddTag     = policy.DefineForTarget("add_metadef_tag", writes)
	RuleAddTags    = policy.DefineForTarget("add_metadef_tags", writes)
	RuleModifyTag  = policy.DefineForTarget("modify_metadef_tag", writes)
	RuleDeleteTag  = policy.DefineForTarget("delete_metadef_tag", writes)
	RuleDeleteTags = policy.DefineForTarget("delete_metadef_tags", writes)

	RuleResourceTypes     = policy.DefineForTarget("list_metadef_resource_types", reads)
	RuleResourceType      = policy.DefineForTarget("get_metadef_resource_type", reads)
	RuleAddAssociation    = policy.DefineForTarget("add_metadef_resource_type_association", writes)
	RuleDeleteAssociation = policy.DefineForTarget("remove_metadef_resource_type_association", writes)
)

// Visibility returns "public" or "private".
func Visibility(n *metadefs.Namespace) string {
	if n.Public {
		return "public"
	}
	return "private"
}

func target(n *metadefs.Namespace) policy.Target {
	return policy.Target{ProjectID: n.Owner, Attributes: map[string]string{"visibility": Visibility(n)}}
}

// visible reports whether the namespace's visibility lets the caller know of it. No policy can show
// what it hides.
func visible(c policy.Caller, n *metadefs.Namespace) bool {
	return n != nil && (n.Public || c.IsAdmin() || c.ProjectID != "" && c.ProjectID == n.Owner)
}

// authorize returns the error of the first rule that refuses the caller.
func authorize(c policy.Caller, t policy.Target, rules ...*policy.Rule) error {
	for _, rule := range rules {
		if err := c.Authorize(rule, t); err != nil {
			return err
		}
	}
	return nil
}

// find returns a namespace if all rules allow the caller to act on it. A namespace that the caller
// may not know of gives the same error as a missing one.
func find(rd state.Reader, c policy.Caller, name string, rules ...*policy.Rule) (*metadefs.Namespace, error) {
	if n := metadefs.GetNamespace(rd, name); visible(c, n) {
		err := authorize(c, target(n), rules...)
		if err == nil {
			return n, nil
		}
		if c.Can(RuleNamespace, target(n)) {
			return nil, err
		}
	}
	return nil, structs.Errorf(structs.KindNotFound, "Metadata definition namespace=%s was not found.", name)
}
