package docs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// document is what the manual shows of an OpenAPI document.
type document struct {
	Paths      map[string]map[string]documentedRoute
	Components struct{ Schemas map[string]object }
}

type documentedRoute struct {
	OperationID, Summary, Description string
	Tags                              []string
	Parameters                        []struct {
		In, Name, Description string
		Required              bool
		Schema                object
	}
	RequestBody documentedBody
	Responses   map[string]documentedBody
}

type documentedBody struct {
	Ref     string `json:"$ref"`
	Content map[string]struct{ Schema object }
}

const referenceHead = "# Kilonova's own API: reference\n\n" +
	"<!-- Generated from /v1/openapi.json by `make docs`. DO NOT EDIT. -->\n\n" +
	"[Kilonova's own API](../native-api.md) explains tokens, waiting and events. Every route takes `?region=NAME`.\n" +
	"`a.b` is the field `b` of the object `a`, and `a[]` an item of the list `a`. A field in bold is always there " +
	"in an answer, and required in a request.\nA request with an unknown field is refused.\n\n" +
	"## Errors\n\nAn error has a [Failure](#failure) as its body.\n\n| status | meaning |\n|---|---|\n"

// referencePage returns the manual's page for an OpenAPI document.
func referencePage(t *testing.T, text []byte) string {
	var d document
	require.NoError(t, json.Unmarshal(text, &d))
	var b strings.Builder
	b.WriteString(referenceHead)
	for _, status := range slices.Sorted(maps.Keys(failures)) {
		fmt.Fprintf(&b, "| %d | %s |\n", status, failures[status])
	}
	bySegments := func(a, b string) int { return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/")) }
	tag := ""
	for _, at := range slices.SortedFunc(maps.Keys(d.Paths), bySegments) {
		for method := range strings.FieldsSeq(methodOrder) {
			r, exists := d.Paths[at][strings.ToLower(method)]
			if !exists {
				continue
			}
			if r.Tags[0] != tag {
				tag = r.Tags[0]
				fmt.Fprintf(&b, "\n## `/v1/%s`\n", tag)
			}
			fmt.Fprintf(&b, "\n### %s `%s`\n\n%s (`%s`). %s\n\n", method, at, r.Summary, r.OperationID, r.Description)
			r.writeTable(&b)
		}
	}
	b.WriteString("\n## Types\n")
	for _, name := range slices.Sorted(maps.Keys(d.Components.Schemas)) {
		form := d.Components.Schemas[name]
		fmt.Fprintf(&b, "\n### %s\n\n%s\n", name, cmp.Or(form["description"], any("An object.")))
		if form["properties"] != nil {
			b.WriteString("\n| field | values | notes |\n|---|---|---|\n")
			writeProperties(&b, "|", "", form)
		}
	}
	return b.String()
}

func (r documentedRoute) writeTable(b *strings.Builder) {
	b.WriteString("| in | field | values | notes |\n|---|---|---|---|\n")
	for _, p := range r.Parameters {
		if p.In == "query" || p.In == "header" {
			writeRow(b, "| "+p.In+" |", p.Name, p.Required, p.Schema, p.Description)
		}
	}
	r.RequestBody.writeRows(b, "| body |")
	for _, status := range slices.Sorted(maps.Keys(r.Responses)) {
		response := r.Responses[status]
		if response.Ref == "" && response.Content == nil {
			fmt.Fprintf(b, "| answer %s | | no body | |\n", status)
		}
		response.writeRows(b, "| answer "+status+" |")
	}
}

func (d documentedBody) writeRows(b *strings.Builder, start string) {
	for media, content := range d.Content { // it has at most one
		properties, _ := content.Schema["properties"].(object)
		switch {
		case media != "application/json":
			fmt.Fprintf(b, "%s | `%s` | |\n", start, media)
		case len(properties) == 0:
			fmt.Fprintf(b, "%s | %s | |\n", start, valuesOf(content.Schema))
		default:
			writeProperties(b, start, "", content.Schema)
		}
	}
}

// writeProperties writes a row for each field of an object, and of the objects without a name in it.
func writeProperties(b *strings.Builder, start, prefix string, form object) {
	properties, _ := form["properties"].(object)
	required, _ := form["required"].([]any)
	for _, key := range slices.Sorted(maps.Keys(properties)) {
		property := properties[key].(object)
		note, _ := property["description"].(string)
		writeRow(b, start, prefix+key, slices.Contains(required, any(key)), property, note)
		writeProperties(b, start, prefix+key+".", property)
		items, _ := property["items"].(object)
		writeProperties(b, start, prefix+key+"[].", items)
	}
}

func writeRow(b *strings.Builder, start, name string, required bool, form object, note string) {
	name = quoted(name)
	if required {
		name = "**" + name + "**"
	}
	fmt.Fprintf(b, "%s %s | %s | %s |\n", start, name, inCell.Replace(valuesOf(form)), inCell.Replace(note))
}

// valuesOf describes a schema in words, with links to named ones.
func valuesOf(form object) string {
	if target, ok := form["$ref"].(string); ok {
		return fmt.Sprintf("[%s](#%s)", path.Base(target), strings.ToLower(path.Base(target)))
	}
	if choices, ok := form["anyOf"].([]any); ok {
		return valuesOf(choices[0].(object)) + " or " + valuesOf(choices[1].(object))
	}
	if form["contentEncoding"] == "base64" {
		return "string in base64"
	}
	text := strings.NewReplacer(", format `int64`", "", ", format `double`", "").Replace(schema.Describe(form))
	if items, ok := form["items"].(object); ok {
		return strings.Replace(text, "array", "array ("+valuesOf(items)+")", 1)
	}
	if values, ok := form["additionalProperties"].(object); ok {
		return strings.Replace(text, "object", "map ("+valuesOf(values)+")", 1)
	}
	return cmp.Or(text, "any")
}
