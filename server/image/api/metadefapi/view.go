package metadefapi

import (
	"encoding/json"
	"maps"
	"net/url"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/server/image/metadef"
)

const (
	namespacesPath = "/v2/metadefs/namespaces"
	schemasPath    = "/v2/schemas/metadefs/"
)

func namespacePath(name string) string { return namespacesPath + "/" + url.PathEscape(name) }

// withTimes completes a view. It removes empty strings, because Glance omits values that are not
// set.
func withTimes(e *metadefs.Entry, view object) object {
	maps.DeleteFunc(view, func(_ string, v any) bool { return v == "" })
	view["created_at"] = e.CreatedAt.Time().Format(time.RFC3339)
	view["updated_at"] = e.UpdatedAt.Time().Format(time.RFC3339)
	return view
}

// views converts the definitions of a namespace. The result is never nil.
func views[T any](namespace string, list []T, view func(string, *T) object) []object {
	out := make([]object, len(list))
	for i := range list {
		out[i] = view(namespace, &list[i])
	}
	return out
}

// attributesView returns a namespace without its definitions.
func attributesView(n *metadefs.Namespace) object {
	return withTimes(&n.Entry, object{"namespace": n.Name, "display_name": n.DisplayName, "description": n.Description,
		"visibility": metadef.Visibility(n), "protected": n.Protected, "owner": string(n.Owner),
		"self": namespacePath(n.Name), "schema": schemasPath + "namespace"})
}

// summaryView returns a namespace as lists show it.
func summaryView(n *metadefs.Namespace) object {
	view := attributesView(n)
	if len(n.Associations) > 0 {
		view["resource_type_associations"] = views(n.Name, n.Associations, associationView)
	}
	return view
}

func namespaceView(n *metadefs.Namespace) object {
	view := summaryView(n)
	if len(n.Properties) > 0 {
		view["properties"] = propertiesView(n.Properties)
	}
	if len(n.Objects) > 0 {
		view["objects"] = views(n.Name, n.Objects, objectView)
	}
	if len(n.Tags) > 0 {
		view["tags"] = views(n.Name, n.Tags, nameView)
	}
	return view
}

func associationView(_ string, a *metadefs.Association) object {
	return withTimes(&a.Entry, object{"name": a.Name, "prefix": a.Prefix, "properties_target": a.Target})
}

func objectView(namespace string, o *metadefs.Object) object {
	return withTimes(&o.Entry, object{"name": o.Name, "description": o.Description,
		"required": append([]string{}, o.Required...), "properties": propertiesView(o.Properties),
		"self": namespacePath(namespace) + "/objects/" + url.PathEscape(o.Name), "schema": schemasPath + "object"})
}

func propertyView(_ string, p *metadefs.Property) object {
	var keywords map[string]json.RawMessage
	_ = json.Unmarshal(p.Schema, &keywords) // toProperty has encoded it
	view := object{}
	for k, v := range keywords {
		view[k] = v
	}
	view["name"] = p.Name
	return view
}

func propertiesView(list []metadefs.Property) object {
	view := object{}
	for _, p := range list {
		view[p.Name] = json.RawMessage(p.Schema)
	}
	return view
}

func entryView(_ string, e *metadefs.Entry) object { return withTimes(e, object{"name": e.Name}) }

func nameView(_ string, e *metadefs.Entry) object { return object{"name": e.Name} }
