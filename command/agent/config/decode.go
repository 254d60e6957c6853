package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	hcljson "github.com/hashicorp/hcl/v2/json"
	ctyjson "github.com/zclconf/go-cty/cty/json"
)

// parse reads the text of a file over the configuration: as JSON if its name ends in .json, else as
// HCL. After a problem it goes on, to find all problems of all files.
func (l *loader) parse(filename string, text []byte) {
	var file *hcl.File
	var diags hcl.Diagnostics
	if strings.HasSuffix(filename, ".json") {
		file, diags = hcljson.Parse(text, filename)
	} else {
		file, diags = hclsyntax.ParseConfig(text, filename, hcl.InitialPos)
	}
	l.report("", diags, nil)
	if file == nil || file.Body == nil || diags.HasErrors() {
		l.broken = true
		return
	}
	l.body("", file.Body, reflect.ValueOf(l.config).Elem())
}

// body reads an HCL body into the struct of its block. gohcl.DecodeBody does not fit: it forgets
// the positions of settings, and it sets those to zero that the body leaves out.
func (l *loader) body(path string, body hcl.Body, into reflect.Value) {
	schema := &hcl.BodySchema{}
	addSchema(schema, into.Type())
	content, diags := body.Content(schema)
	l.report(path, diags, schema)
	l.fields(path, content, into)
}

// addSchema adds the names of a block's settings and blocks, sorted as messages list them.
func addSchema(schema *hcl.BodySchema, t reflect.Type) {
	for i := range t.NumField() {
		field := t.Field(i)
		switch name, kind := hclTag(field); {
		case field.Anonymous:
			addSchema(schema, field.Type)
		case kind == "optional":
			schema.Attributes = append(schema.Attributes, hcl.AttributeSchema{Name: name})
		case kind == "block" && isLabelled(field.Type):
			schema.Blocks = append(schema.Blocks, hcl.BlockHeaderSchema{Type: name, LabelNames: []string{"name"}})
		case kind == "block":
			schema.Blocks = append(schema.Blocks, hcl.BlockHeaderSchema{Type: name})
		}
	}
	slices.SortFunc(schema.Attributes, func(a, b hcl.AttributeSchema) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(schema.Blocks, func(a, b hcl.BlockHeaderSchema) int { return strings.Compare(a.Type, b.Type) })
}

// isLabelled reports whether t holds blocks that have a label each.
func isLabelled(t reflect.Type) bool { return t.Kind() == reflect.Slice }

func (l *loader) fields(path string, content *hcl.BodyContent, into reflect.Value) {
	for i := range into.NumField() {
		field := into.Type().Field(i)
		name, kind := hclTag(field)
		switch {
		case field.Anonymous:
			l.fields(path, content, into.Field(i))
		case kind == "optional":
			if attribute, ok := content.Attributes[name]; ok {
				l.attribute(JoinPath(path, name), attribute, into.Field(i))
			}
		case kind == "block":
			l.blocks(JoinPath(path, name), content.Blocks.OfType(name), into.Field(i))
		}
	}
}

func (l *loader) attribute(path string, attribute *hcl.Attribute, into reflect.Value) {
	constant, diags := attribute.Expr.Value(nil)
	if diags.HasErrors() {
		l.report(path, diags, nil)
		return
	}
	if constant.IsNull() {
		return // null leaves the setting as it is
	}
	if into.Type() == reflect.TypeFor[time.Duration]() {
		l.duration(path, attribute, into)
		return
	}
	value := reflect.New(into.Type())
	if diags := gohcl.DecodeExpression(attribute.Expr, nil, value.Interface()); diags.HasErrors() {
		l.report(path, diags, nil)
		return
	}
	into.Set(value.Elem())
	l.sources[path] = position(attribute.Range)
}

func (l *loader) duration(path string, attribute *hcl.Attribute, into reflect.Value) {
	var text string
	if diags := gohcl.DecodeExpression(attribute.Expr, nil, &text); diags.HasErrors() {
		l.report(path, diags, nil)
		return
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		l.problems.add(position(attribute.Range), "%s: invalid duration %q (want a number with the unit ms, s, m "+
			"or h, for example \"90s\" or \"5m\")", path, text)
		return
	}
	into.SetInt(int64(d))
	l.sources[path] = position(attribute.Range)
}

func (l *loader) blocks(path string, blocks hcl.Blocks, into reflect.Value) {
	first := map[string]string{} // positions in this file, by path
	for _, block := range blocks {
		own, where := path, position(block.DefRange)
		if len(block.Labels) > 0 {
			own = labelPath(path, block.Labels[0])
		}
		if at, taken := first[own]; taken {
			l.problems.add(where, "%s: duplicate block; the first one is at %s (want one block with the settings of "+
				"both)", own, at)
			continue
		}
		first[own] = where
		l.sources[own] = where
		switch {
		case into.Type() == reflect.TypeFor[Settings]():
			l.driverSettings(own, block.Body, into.Addr().Interface().(*Settings))
		case len(block.Labels) > 0:
			l.body(own, block.Body, withLabel(into, block.Labels[0]))
		default:
			l.body(own, block.Body, into)
		}
	}
}

// withLabel returns the block with a label. It adds one with defaults if no earlier file had it.
func withLabel(blocks reflect.Value, label string) reflect.Value {
	for i := range blocks.Len() {
		if labelOf(blocks.Index(i)) == label {
			return blocks.Index(i)
		}
	}
	block := reflect.New(blocks.Type().Elem()).Elem()
	setDefaults(block)
	block.FieldByName("Name").SetString(label)
	blocks.Set(reflect.Append(blocks, block))
	return blocks.Index(blocks.Len() - 1)
}

// PluginPath returns the path of the plugin block with this label, as messages name it.
func PluginPath(label string) string { return labelPath("plugin", label) }

// labelPath replaces the dots of the label, because parentPath splits paths at dots.
func labelPath(path, label string) string {
	return fmt.Sprintf("%s %q", path, strings.ReplaceAll(label, ".", "_"))
}

// driverSettings reads attributes of any name. Their values are what encoding/json would make of
// them.
func (l *loader) driverSettings(path string, body hcl.Body, into *Settings) {
	attributes, diags := body.JustAttributes()
	for _, diag := range diags {
		l.problems.add(diagPosition(diag), "%s: %s (want attributes only: name = { ... } instead of name { ... })",
			path, diag.Detail)
	}
	if *into == nil {
		*into = Settings{}
	}
	for _, name := range slices.Sorted(maps.Keys(attributes)) {
		attribute := attributes[name]
		value, diags := attribute.Expr.Value(nil)
		if diags.HasErrors() {
			l.report(JoinPath(path, name), diags, nil)
			continue
		}
		var plain any
		text, err := ctyjson.SimpleJSONValue{Value: value}.MarshalJSON()
		if err == nil {
			decoder := json.NewDecoder(bytes.NewReader(text))
			decoder.UseNumber()
			err = decoder.Decode(&plain)
		}
		if err != nil {
			l.problems.add(position(attribute.Range), "%s: %v", JoinPath(path, name), err)
			continue
		}
		(*into)[name] = plain
		l.sources[JoinPath(path, name)] = position(attribute.Range)
	}
}

// report turns HCL's diagnostics into problems. With a schema, an unknown name is answered with the
// known ones.
func (l *loader) report(path string, diags hcl.Diagnostics, schema *hcl.BodySchema) {
	for _, diag := range diags {
		if diag.Severity != hcl.DiagError {
			continue
		}
		what := diag.Detail
		if what == "" {
			what = diag.Summary
		}
		what = strings.TrimPrefix(what, "Unsuitable value: ")
		if path != "" {
			what = path + ": " + what
		}
		if schema != nil && (strings.HasPrefix(diag.Summary, "Unsupported") ||
			strings.HasPrefix(diag.Summary, "Extraneous JSON")) {
			what += " Known here: " + knownNames(schema) + "."
		}
		l.problems.add(diagPosition(diag), "%s", what)
	}
}

func diagPosition(diag *hcl.Diagnostic) string {
	if diag.Subject == nil {
		return "configuration"
	}
	return position(*diag.Subject)
}

func knownNames(schema *hcl.BodySchema) string {
	var names []string
	for _, a := range schema.Attributes {
		names = append(names, a.Name)
	}
	for _, b := range schema.Blocks {
		names = append(names, b.Type+" { }")
	}
	return strings.Join(names, ", ")
}
