package metadefapi

import (
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/image/metadef"
)

// decode validates the body of a request. The result is a map because a struct would also accept
// keys in another case, which the schema has not checked.
func (s *bodySchema) decode(r *httpapi.Request) (object, error) {
	if len(r.Body) == 0 {
		return nil, httpapi.BadRequest("Body expected in request.")
	}
	value, text, err := schema.Decode(r.Body)
	if err != nil {
		return nil, err
	}
	body, ok := value.(object)
	if !ok {
		return nil, httpapi.BadRequest("Provided object does not match schema '%s': an object is expected", s.name)
	}
	for _, key := range []string{"self", "schema", "created_at", "updated_at"} {
		if _, given := body[key]; given {
			return nil, httpapi.Forbidden("Attribute '%s' is read-only.", key)
		}
	}
	err = s.validator.ValidateValue(value, text, 0, nil)
	if structs.IsKind(err, structs.KindInvalid) {
		return nil, httpapi.BadRequest("Provided object does not match schema '%s': %s", s.name, err)
	}
	return body, err
}

// field returns a value of a validated body, or the zero value if it is absent.
func field[T any](body object, key string) T {
	v, _ := body[key].(T)
	return v
}

// listField converts the elements of a list in a validated body.
func listField[From, To any](body object, key string, convert func(From) To) (out []To) {
	for _, element := range field[[]any](body, key) {
		v, _ := element.(From)
		out = append(out, convert(v))
	}
	return out
}

func toNamespace(body object) metadefs.Namespace {
	return metadefs.Namespace{Entry: metadefs.Entry{Name: field[string](body, "namespace")},
		DisplayName: field[string](body, "display_name"), Description: field[string](body, "description"),
		Public: body["visibility"] == "public", Protected: field[bool](body, "protected"),
		Owner:        structs.ProjectID(field[string](body, "owner")),
		Associations: listField(body, "resource_type_associations", toAssociation),
		Properties:   toProperties(field[object](body, "properties")),
		Objects:      listField(body, "objects", toObject), Tags: listField(body, "tags", toEntry)}
}

func toEntry(body object) metadefs.Entry { return metadefs.Entry{Name: field[string](body, "name")} }

func toAssociation(body object) metadefs.Association {
	return metadefs.Association{Entry: toEntry(body), Prefix: field[string](body, "prefix"),
		Target: field[string](body, "properties_target")}
}

func toObject(body object) metadefs.Object {
	return metadefs.Object{Entry: toEntry(body), Description: field[string](body, "description"),
		Required:   listField(body, "required", func(name string) string { return name }),
		Properties: toProperties(field[object](body, "properties"))}
}

// toProperty drops unknown keywords, which the schemas of namespaces and objects accept. Clients
// would refuse them in the response for a property.
func toProperty(body object) metadefs.Property {
	known := maps.Clone(body)
	maps.DeleteFunc(known, func(key string, _ any) bool { return propertyKeywords[key] == nil })
	text, _ := json.Marshal(known) // decoded JSON can always be encoded
	return metadefs.Property{Entry: toEntry(body), Schema: text}
}

func toProperties(byName object) (out []metadefs.Property) {
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		p := toProperty(field[object](byName, name))
		p.Name = name
		out = append(out, p)
	}
	return out
}

// toPage decodes the paging parameters of a query. limit applies if the query has none.
func toPage(q url.Values, limit int) (metadef.Page, error) {
	p := metadef.Page{SortKey: q.Get("sort_key"), Ascending: q.Get("sort_dir") == "asc", Marker: q.Get("marker"),
		Limit: limit}
	if q.Has("sort_dir") && !p.Ascending && q.Get("sort_dir") != "desc" {
		return p, httpapi.BadRequest("Invalid sort direction: %s", q.Get("sort_dir"))
	}
	if !q.Has("limit") {
		return p, nil
	}
	var err error
	if p.Limit, err = strconv.Atoi(strings.TrimSpace(q.Get("limit"))); err != nil {
		return p, httpapi.BadRequest("limit param must be an integer")
	}
	if p.Limit < 0 {
		return p, httpapi.BadRequest("limit param must be positive")
	}
	return p, nil
}
