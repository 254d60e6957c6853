package metadefapi

import (
	"maps"

	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/image/metadef"
)

type object = map[string]any

func typed(name string) object { return object{"type": name} }

func ref(name string) object { return object{"$ref": "#/definitions/" + name} }

func arrayOf(items object) object { return object{"type": "array", "items": items} }

func objectOf(properties object) object { return object{"type": "object", "properties": properties} }

func limited(length int, description string) object {
	return object{"type": "string", "maxLength": length, "description": description}
}

var (
	anyText   = typed("string")
	shownText = object{"type": "string", "readOnly": true}
	createdAt = object{"type": "string", "readOnly": true, "format": "date-time", "description": "Time of creation"}
	updatedAt = object{"type": "string", "readOnly": true, "format": "date-time",
		"description": "Time of the last change"}
	nameText  = object{"type": "string", "maxLength": metadef.MaxName}
	valueType = object{"type": "string",
		"enum": []any{"array", "boolean", "integer", "number", "object", "string", nil}}
)

// propertyKeywords are the keywords of JSON Schema that the definition of a property may have.
var propertyKeywords = object{
	"name": nameText, "title": anyText, "description": anyText, "operators": arrayOf(anyText), "type": valueType,
	"required": ref("stringArray"), "minimum": typed("number"), "maximum": typed("number"),
	"minLength": ref("positiveIntegerDefault0"), "maxLength": ref("positiveInteger"),
	"pattern": object{"type": "string", "format": "regex"}, "enum": typed("array"), "readonly": typed("boolean"),
	"default": object{}, "items": objectOf(object{"type": valueType, "enum": typed("array")}),
	"minItems": ref("positiveIntegerDefault0"), "maxItems": ref("positiveInteger"),
	"uniqueItems": object{"type": "boolean", "default": false}, "additionalItems": typed("boolean"),
}

var definitions = object{
	"positiveInteger":         object{"type": "integer", "minimum": 0},
	"positiveIntegerDefault0": object{"allOf": []any{ref("positiveInteger"), object{"default": 0}}},
	"stringArray":             object{"type": "array", "items": anyText, "uniqueItems": true},
	"property": object{"type": "object", "additionalProperties": object{
		"type": "object", "required": []string{"title", "type"}, "properties": propertyKeywords}},
}

var (
	namespaceSchema = newSchema("namespace", definitions, object{
		"namespace":    limited(metadef.MaxName, "Unique name of the namespace"),
		"display_name": limited(80, "Name for user interfaces"),
		"description":  limited(500, "Description for users"),
		"visibility": object{"type": "string", "enum": []string{"public", "private"},
			"description": "Whether other projects see the namespace"},
		"protected":  object{"type": "boolean", "description": "Whether the namespace is protected from deletion"},
		"owner":      limited(255, "Project that owns the namespace"),
		"created_at": createdAt, "updated_at": updatedAt, "schema": shownText, "self": shownText,
		"resource_type_associations": arrayOf(objectOf(object{
			"name": anyText, "prefix": anyText, "properties_target": anyText})),
		"properties": ref("property"),
		"objects": arrayOf(objectOf(object{
			"name": anyText, "description": anyText, "required": ref("stringArray"), "properties": ref("property")})),
		"tags": arrayOf(objectOf(object{"name": anyText})),
	}, "namespace")
	associationSchema = newSchema("resource_type_association", nil, object{
		"name":              limited(metadef.MaxName, "Name of the resource type, such as OS::Nova::Flavor"),
		"prefix":            limited(80, "Prefix of property names on such resources, with its separator"),
		"properties_target": limited(80, "The set of properties that is meant, if the resource has several"),
		"created_at":        createdAt, "updated_at": updatedAt,
	}, "name")
	propertySchema = newSchema("property", definitions, propertyKeywords, "type", "title", "name")
	objectSchema   = newSchema("object", definitions, object{
		"name": nameText, "description": anyText, "required": ref("stringArray"), "properties": ref("property"),
		"created_at": createdAt, "updated_at": updatedAt, "schema": shownText, "self": shownText,
	}, "name")
	tagSchema = newSchema("tag", nil, object{
		"name": nameText, "created_at": createdAt, "updated_at": updatedAt}, "name")
	tagsSchema = newSchema("tags", nil, object{"tags": arrayOf(object{"type": "object",
		"properties": object{"name": anyText}, "required": []string{"name"}, "additionalProperties": false})}, "tags")
)

// bodySchema is a schema in the form that clients get, and in the form that validates requests.
type bodySchema struct {
	name      string
	document  object
	validator *schema.Schema
}

func newSchema(name string, definitions, properties object, required ...string) *bodySchema {
	document := object{"name": name, "properties": properties, "required": required, "additionalProperties": false}
	if definitions != nil {
		document["definitions"] = definitions
	}
	return &bodySchema{name, document, schema.Must(withoutFormats(document))}
}

// withoutFormats returns a schema without the keyword format. Glance does not check formats, and
// patterns are for clients, whose regular expressions differ from Go's.
func withoutFormats(in object) object {
	out := object{}
	for k, v := range in {
		if inner, ok := v.(object); ok {
			out[k] = withoutFormats(inner)
		} else if k != "format" {
			out[k] = v
		}
	}
	return out
}

// list returns the schema of a response that has a list under name.
func (s *bodySchema) list(name string) object {
	item := maps.Clone(s.document)
	delete(item, "definitions")
	all := arrayOf(item)
	if s == propertySchema { // a map, whose keys are the names
		item["required"] = []string{"type", "title"}
		all = object{"type": "object", "additionalProperties": item}
	}
	out := object{"name": name,
		"properties": object{name: all, "first": anyText, "next": anyText, "schema": anyText},
		"links": []object{{"rel": "first", "href": "{first}"}, {"rel": "next", "href": "{next}"},
			{"rel": "describedby", "href": "{schema}"}}}
	if d, ok := s.document["definitions"]; ok {
		out["definitions"] = d
	}
	return out
}
