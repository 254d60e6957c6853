package docs

import (
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// components collects the named schemas of an OpenAPI document. Those of requests are the ones with which the
// server checks them. Those of answers come from the Go types that it encodes.
type components struct {
	t        *testing.T
	schemas  map[string]object
	comments map[string]string // by the name of a schema, or by SCHEMA.KEY
}

func convert(t *testing.T, from, to any) {
	text, err := json.Marshal(from)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, to))
}

func integer() object { return object{"type": "integer", "format": "int64"} }

func capital(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// schemaName returns the name for a Go type. The server's view of a type of the package api has that type's name.
func schemaName(goName string) string { return capital(strings.TrimSuffix(goName, "View")) }

// requestBody returns the content that a route takes, or nil.
func (c *components) requestBody(r *httpapi.Route) object {
	if r.Doc.Takes != "" {
		return c.content(r.Doc.Takes)
	}
	if r.Body == nil {
		return nil
	}
	var form object
	convert(c.t, r.Body, &form)
	return object{"application/json": object{"schema": c.nameTitled(form)}}
}

// nameTitled replaces each part of a schema that has a title by a reference.
func (c *components) nameTitled(form object) object {
	for key, value := range form {
		if part, ok := value.(object); ok {
			form[key] = c.nameTitled(part)
		}
	}
	name, titled := form["title"].(string)
	if !titled {
		return form
	}
	delete(form, "title")
	// Answers have some of these types, too, and a client must accept the fields of later releases there.
	delete(form, "additionalProperties")
	return c.add(name, form)
}

// add gives the schema of an object a name and its comments, and returns a reference to it.
func (c *components) add(name string, form object) object {
	explain := func(part object, key string) {
		if text := c.comments[key]; text != "" {
			part["description"] = text
		}
	}
	explain(form, name)
	for key, property := range form["properties"].(object) {
		explain(property.(object), name+"."+key)
	}
	c.schemas[name] = form
	return ref("schemas", name)
}

// content describes a body by a value of Doc.Returns.
func (c *components) content(value any) object {
	media, raw := value.(httpapi.Media)
	switch {
	case !raw:
		return object{"application/json": object{"schema": c.ofValue(value)}}
	case strings.HasPrefix(string(media), "text/"):
		return object{string(media): object{"schema": object{"type": "string"}}}
	}
	return object{string(media): object{"schema": object{"type": "string", "format": "binary"}}}
}

func (c *components) ofValue(value any) object {
	fields, isMap := value.(httpapi.Fields)
	if !isMap {
		return c.ofType(reflect.TypeOf(value))
	}
	properties, required := object{}, map[string]bool{}
	for key, field := range fields {
		name, optional := strings.CutSuffix(key, "?")
		properties[name], required[name] = c.ofValue(field), !optional
	}
	if next, ok := properties["next"].(object); ok {
		next["description"] = "The URL of the next page, if there is one."
	}
	return objectOf(properties, required)
}

func objectOf(properties object, required map[string]bool) object {
	form := object{"type": "object", "properties": properties}
	var names []string
	for name, is := range required {
		if is {
			names = append(names, name)
		}
	}
	if names != nil {
		slices.Sort(names)
		form["required"] = names
	}
	return form
}

func (c *components) ofType(t reflect.Type) object {
	switch t {
	case reflect.TypeFor[api.Time]():
		c.schemas["Time"] = object{"type": "string", "description": `A time in the format of RFC 3339, or "" for none.`}
		return ref("schemas", "Time")
	case reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case reflect.TypeFor[[]byte]():
		return object{"type": "string", "contentEncoding": "base64"}
	case reflect.TypeFor[json.RawMessage](), reflect.TypeFor[any]():
		return object{}
	}
	switch t.Kind() {
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float64:
		return object{"type": "number", "format": "double"}
	case reflect.Int, reflect.Int32, reflect.Int64, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return integer()
	case reflect.Pointer:
		return c.ofType(t.Elem())
	case reflect.Slice:
		items := c.ofType(t.Elem())
		if t.Elem().Kind() == reflect.Pointer {
			items = orNull(items)
		}
		return object{"type": "array", "items": items}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": c.ofType(t.Elem())}
	}
	require.Equal(c.t, reflect.Struct, t.Kind(), "no schema for the type %s", t)
	return c.ofStruct(t)
}

func (c *components) ofStruct(t reflect.Type) object {
	name := schemaName(t.Name())
	if first := t.Field(0); first.Anonymous && !token.IsExported(t.Name()) {
		name = first.Name
	}
	if c.schemas[name] != nil {
		return ref("schemas", name)
	}
	properties, required := object{}, map[string]bool{}
	for _, f := range reflect.VisibleFields(t) {
		key, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if key == "" || key == "-" {
			continue
		}
		form := c.ofType(f.Type)
		required[key] = !strings.Contains(options, "omit")
		canBeNil := slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map}, f.Type.Kind())
		if required[key] && canBeNil {
			form = orNull(form)
		}
		properties[key] = form
		if len(f.Index) > 1 {
			c.comments[name+"."+key] = c.comments[t.Field(f.Index[0]).Name+"."+key]
		}
	}
	return c.add(name, objectOf(properties, required))
}

func orNull(form object) object {
	if form["type"] == nil {
		return object{"anyOf": []object{form, {"type": "null"}}}
	}
	form["type"] = []any{form["type"], "null"}
	return form
}

// readComments returns the comments of the structs in some packages. For equal names the first package counts.
func readComments(t *testing.T, dirs ...string) map[string]string {
	all := map[string]string{}
	for _, dir := range dirs {
		files, err := filepath.Glob(filepath.Join("..", "..", dir, "*.go"))
		require.NoError(t, err)
		for _, path := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
			require.NoError(t, err)
			for _, decl := range file.Decls {
				if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.TYPE {
					addComments(all, d.Specs[0].(*ast.TypeSpec), d.Doc)
				}
			}
		}
	}
	return all
}

var commentWord = regexp.MustCompile(`\w+`)

// addComments adds those of a struct and its fields, with the words of JSON in place of those of Go.
func addComments(all map[string]string, spec *ast.TypeSpec, doc *ast.CommentGroup) {
	declared, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}
	name := schemaName(spec.Name.Name)
	texts, words := map[string]string{name: doc.Text()}, map[string]string{"nil": "null"}
	for _, f := range declared.Fields.List {
		if f.Tag != nil {
			key, _, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
			texts[name+"."+key] = f.Doc.Text() + f.Comment.Text()
			words[f.Names[0].Name] = "`" + key + "`"
		}
	}
	words[spec.Name.Name] = name
	for key, text := range texts {
		text = commentWord.ReplaceAllStringFunc(text, func(word string) string { return cmp.Or(words[word], word) })
		all[key] = cmp.Or(all[key], strings.Join(strings.Fields(text), " "))
	}
}
