// Package metadefapi has the routes of the Image API below /v2/metadefs and /v2/schemas/metadefs.
package metadefapi

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/image/metadef"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

type service struct {
	metadefs *metadef.Service
	opts     image.Options
}

// Routes returns the routes, with paths below /v2.
func Routes(i *image.Service) []httpapi.Route {
	s := &service{i.Metadefs(), i.Options()}
	types := handlers[metadefs.Association]{s.metadefs.Associations(), associationSchema, toAssociation,
		associationView}
	properties := handlers[metadefs.Property]{s.metadefs.Properties(), propertySchema, toProperty, propertyView}
	objects := handlers[metadefs.Object]{s.metadefs.Objects(), objectSchema, toObject, objectView}
	tags := handlers[metadefs.Entry]{s.metadefs.Tags(), tagSchema, toEntry, entryView}
	const all, one = "/metadefs/namespaces", "/metadefs/namespaces/{namespace}"
	return []httpapi.Route{
		get(all, metadef.RuleNamespaces, s.listNamespaces),
		post(all, metadef.RuleAddNamespace, s.createNamespace),
		get(one, metadef.RuleNamespace, s.showNamespace),
		put(one, metadef.RuleModifyNamespace, s.updateNamespace),
		remove(one, metadef.RuleDeleteNamespace, s.deleteNamespace),

		get("/metadefs/resource_types", metadef.RuleResourceTypes, s.listResourceTypes),
		get(one+"/resource_types", metadef.RuleResourceTypes, s.listAssociations),
		post(one+"/resource_types", metadef.RuleAddAssociation, types.add),
		remove(one+"/resource_types/{name}", metadef.RuleDeleteAssociation, types.delete),

		get(one+"/properties", metadef.RuleProperties, s.listProperties),
		post(one+"/properties", metadef.RuleAddProperty, properties.add),
		remove(one+"/properties", metadef.RuleDeleteNamespace, properties.deleteAll),
		get(one+"/properties/{name}", metadef.RuleProperty, s.showProperty),
		put(one+"/properties/{name}", metadef.RuleModifyProperty, properties.update),
		remove(one+"/properties/{name}", metadef.RuleDeleteProperty, properties.delete),

		get(one+"/objects", metadef.RuleObjects, s.listObjects),
		post(one+"/objects", metadef.RuleAddObject, objects.add),
		remove(one+"/objects", metadef.RuleDeleteNamespace, objects.deleteAll),
		get(one+"/objects/{name}", metadef.RuleObject, objects.show),
		put(one+"/objects/{name}", metadef.RuleModifyObject, objects.update),
		remove(one+"/objects/{name}", metadef.RuleDeleteObject, objects.delete),

		get(one+"/tags", metadef.RuleTags, s.listTags),
		post(one+"/tags", metadef.RuleAddTags, s.setTags),
		remove(one+"/tags", metadef.RuleDeleteTags, tags.deleteAll),
		get(one+"/tags/{name}", metadef.RuleTag, tags.show),
		post(one+"/tags/{name}", metadef.RuleAddTag, s.addTag),
		put(one+"/tags/{name}", metadef.RuleModifyTag, tags.update),
		remove(one+"/tags/{name}", metadef.RuleDeleteTag, tags.delete),

		schemaRoute("namespace", namespaceSchema.document),
		schemaRoute("namespaces", namespaceSchema.list("namespaces")),
		schemaRoute("resource_type", associationSchema.document),
		schemaRoute("resource_types", associationSchema.list("resource_type_associations")),
		schemaRoute("property", propertySchema.document),
		schemaRoute("properties", propertySchema.list("properties")),
		schemaRoute("object", objectSchema.document),
		schemaRoute("objects", objectSchema.list("objects")),
		schemaRoute("tag", tagSchema.document),
		schemaRoute("tags", tagSchema.list("tags")),
	}
}

func get(path string, rule *policy.Rule, h httpapi.Handler) httpapi.Route {
	return httpapi.Route{Method: http.MethodGet, Path: path, Rule: rule, Handler: h}
}

func post(path string, rule *policy.Rule, h httpapi.Handler) httpapi.Route {
	return httpapi.Route{Method: http.MethodPost, Path: path, Rule: rule, Status: http.StatusCreated, Handler: h}
}

func put(path string, rule *policy.Rule, h httpapi.Handler) httpapi.Route {
	return httpapi.Route{Method: http.MethodPut, Path: path, Rule: rule, Handler: h}
}

func remove(path string, rule *policy.Rule, h httpapi.Handler) httpapi.Route {
	return httpapi.Route{Method: http.MethodDelete, Path: path, Rule: rule, Status: http.StatusNoContent, Handler: h}
}

func schemaRoute(name string, document object) httpapi.Route {
	return get("/schemas/metadefs/"+name, image.RuleSchemas, func(*httpapi.Request) (any, error) {
		return document, nil
	})
}
