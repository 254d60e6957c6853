package jobfile

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
	"github.com/zclconf/go-cty/cty/gocty"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/job"
)

// sensitive is the mark of the values that depend on a sensitive variable.
const sensitive = "sensitive"

// evaluated is a body whose attributes are constants that gohcl can decode: none is null or has a mark, and a
// command is a list.
type evaluated struct {
	hcl.Body
	scope  *hcl.EvalContext
	hidden secrets // gets the sensitive texts
	meter  *meter
}

// Content implements hcl.Body.
func (b evaluated) Content(schema *hcl.BodySchema) (*hcl.BodyContent, hcl.Diagnostics) {
	content, diags := b.Body.Content(schema)
	for name, a := range content.Attributes {
		value, problems := a.Expr.Value(b.scope)
		diags = append(diags, problems...)
		b.meter.charge(value, a.Expr.Range())
		b.hidden.note(value, false)
		value, _ = value.UnmarkDeep()
		switch {
		case problems.HasErrors():
			value = cty.DynamicVal
		case value.IsNull():
			delete(content.Attributes, name)
			continue
		case name == "command" && value.Type() == cty.String && value.IsKnown():
			value, _ = gocty.ToCtyValue(api.ShellCommand(value.AsString()), cty.List(cty.String)) // the types agree
		}
		content.Attributes[name] = &hcl.Attribute{Name: name, Expr: hcl.StaticExpr(value, a.Expr.Range()),
			Range: a.Range, NameRange: a.NameRange}
	}
	for i, block := range content.Blocks {
		if marked, ok := block.Body.(interface{ BodyValueMarks() cty.ValueMarks }); ok {
			if len(marked.BodyValueMarks()) > 0 { // the values in its inner blocks would lose their marks
				diags = diags.Append(mistake(block.DefRange, "for_each cannot be sensitive"))
			}
		}
		b.meter.chargeBlock(block)
		content.Blocks[i] = new(*block)
		content.Blocks[i].Body = evaluated{block.Body, b.scope, b.hidden, b.meter}
	}
	return content, diags
}

// secrets is a set of sensitive texts.
type secrets map[string]bool

// note adds the sensitive texts in a value. marked says that it is a part of a sensitive one.
func (s secrets) note(value cty.Value, marked bool) {
	value, marks := value.Unmark()
	marked = marked || len(marks) > 0
	switch {
	case !value.IsKnown() || value.IsNull():
	case value.CanIterateElements():
		for _, element := range value.AsValueSlice() {
			s.note(element, marked)
		}
	case marked:
		if text, err := convert.Convert(value, cty.String); err == nil {
			s[text.AsString()] = true
		}
	}
}

// decodeJob evaluates the body of a job. The spec gets a source if it has sensitive values.
func decodeJob(body hcl.Body, scope *hcl.EvalContext, spec *api.JobSpec, in Input) hcl.Diagnostics {
	hidden := secrets{}
	diags := gohcl.DecodeBody(evaluated{body, scope, hidden, in.meter}, scope, spec)
	maps.Copy(in.secrets, hidden)
	var hashes []string
	for text := range hidden {
		hashes = append(hashes, job.SensitiveHash(text))
	}
	if hashes != nil {
		slices.Sort(hashes)
		spec.Source = &api.JobSource{Sensitive: hashes}
	}
	return diags
}

// addText gives a spec its file and the values of its variables, unless that would be too large.
func addText(spec *api.JobSpec, text []byte, variables hcl.Blocks, scope *hcl.EvalContext) {
	source := *cmp.Or(spec.Source, &api.JobSource{})
	source.Text, source.Variables = string(text), map[string]string{}
	for _, block := range variables {
		value, marks := scope.Variables["var"].GetAttr(block.Labels[0]).UnmarkDeep()
		switch {
		case !value.IsWhollyKnown() || value.IsNull() || value.RawEquals(defaultOf(block, scope)):
		case len(marks) > 0:
			source.Omitted = append(source.Omitted, block.Labels[0])
		case value.Type() == cty.String:
			source.Variables[block.Labels[0]] = value.AsString()
		default:
			encoded, _ := ctyjson.Marshal(value, value.Type()) // it is known, and has no marks
			source.Variables[block.Labels[0]] = string(encoded)
		}
	}
	encoded, _ := json.Marshal(source) // it has only texts
	if len(encoded) <= job.MaxSourceBytes {
		spec.Source = &source
	}
}
