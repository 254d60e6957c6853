package jobfile

import (
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/typeexpr"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
)

var variableSchema = &hcl.BodySchema{Attributes: []hcl.AttributeSchema{{Name: "type"}, {Name: "default"},
	{Name: "description"}, {Name: "sensitive"}}, Blocks: []hcl.BlockHeaderSchema{{Type: "validation"}}}

// setVariables sets var in a scope. A variable with a mistake gets an unknown value.
func setVariables(scope *hcl.EvalContext, blocks hcl.Blocks, in Input) hcl.Diagnostics {
	given, diags := readVarFiles(in)
	maps.Copy(given, in.region)
	values := map[string]cty.Value{}
	for _, block := range blocks {
		name := block.Labels[0]
		if _, taken := values[name]; taken {
			diags = append(diags, mistake(block.LabelRanges[0], "another variable has the name %q", name))
		}
		value, problems := valueOf(scope, block, given[name], in)
		if !problems.HasErrors() {
			value, problems = validate(scope, block, value)
			in.secrets.note(value, false)
		}
		if problems.HasErrors() {
			value = cty.DynamicVal
		}
		values[name], diags = value, append(diags, problems...)
	}
	for _, name := range slices.Sorted(maps.Keys(in.Vars)) {
		if _, declared := values[name]; !declared {
			diags = append(diags, mistake(hcl.Range{Filename: "-var"}, "the job has no variable %q", name))
		}
	}
	for name, attribute := range given {
		if _, declared := values[name]; !declared {
			diags = append(diags, mistake(attribute.NameRange, "the job has no variable %q", name))
		}
	}
	scope.Variables = map[string]cty.Value{"var": cty.ObjectVal(values)}
	return diags
}

// readVarFiles returns the last value that the files give to each variable.
func readVarFiles(in Input) (given hcl.Attributes, diags hcl.Diagnostics) {
	given = hcl.Attributes{}
	for _, path := range in.VarFiles {
		text, err := readFile(path)
		if err != nil {
			diags = append(diags, mistake(hcl.Range{Filename: "-var-file"}, "%v", err))
			continue
		}
		body, problems := in.meter.parse(path, text)
		if !problems.HasErrors() {
			var attributes hcl.Attributes
			attributes, problems = body.JustAttributes()
			maps.Copy(given, attributes)
		}
		diags = append(diags, problems...)
	}
	return given, diags
}

// valueOf returns the value of a variable: that of a region, a flag, a file, the environment, or the default.
func valueOf(scope *hcl.EvalContext, block *hcl.Block, inFile *hcl.Attribute, in Input) (cty.Value, hcl.Diagnostics) {
	name, t := block.Labels[0], cty.DynamicPseudoType
	content, diags := block.Body.Content(variableSchema)
	if a := content.Attributes["type"]; a != nil {
		var problems hcl.Diagnostics
		t, problems = typeOf(a.Expr)
		diags = append(diags, problems...)
	}
	text, isFlag := in.Vars[name]
	isFlag = isFlag && in.region[name] == nil
	inEnv := false
	if !isFlag && inFile == nil && in.Getenv != nil {
		text, inEnv = in.Getenv("KILONOVA_VAR_" + name)
	}
	if content.Attributes["type"] == nil && (isFlag || inEnv) {
		t = typeLike(defaultOf(block, scope), text)
	}
	var expr hcl.Expression
	switch {
	case diags.HasErrors():
		return cty.NilVal, diags
	case (isFlag || inEnv) && !utf8.ValidString(text):
		return cty.NilVal, hcl.Diagnostics{mistake(block.DefRange, "the value of variable %q is not UTF-8", name)}
	case (isFlag || inEnv) && (t.IsPrimitiveType() || t == cty.DynamicPseudoType):
		expr = hcl.StaticExpr(cty.StringVal(text), block.DefRange) // text stays text, whatever it contains
	case isFlag || inEnv:
		if expr, diags = in.meter.parseExpression("variable "+name, []byte(text)); diags.HasErrors() {
			return cty.NilVal, diags
		}
	case inFile != nil:
		expr = inFile.Expr
	case content.Attributes["default"] != nil:
		expr = content.Attributes["default"].Expr
	default:
		return cty.NilVal, hcl.Diagnostics{mistake(block.DefRange,
			"variable %q has no value (want -var %[1]s=VALUE, or a default)", name)}
	}
	value, diags := expr.Value(scope)
	in.meter.charge(value, expr.Range())
	value, err := convert.Convert(value, t)
	if err != nil && !diags.HasErrors() {
		diags = append(diags, mistake(expr.Range(), "invalid value of variable %q: %v", name, err))
	} else if err == nil && hugeNumber(value) {
		return cty.NilVal, append(diags, mistake(expr.Range(), "the number in variable %q is out of range", name))
	}
	return value, diags
}

// typeOf returns the type that an expression names.
func typeOf(expr hcl.Expression) (t cty.Type, diags hcl.Diagnostics) {
	defer func() {
		if reason := recover(); reason != nil { // cty panics if an object has a name in two forms of Unicode
			diags = hcl.Diagnostics{mistake(expr.Range(), "invalid type: %v", reason)}
		}
	}()
	return typeexpr.TypeConstraint(expr)
}

// defaultOf returns the default of a variable, or an unknown value.
func defaultOf(block *hcl.Block, scope *hcl.EvalContext) cty.Value {
	content, _ := block.Body.Content(variableSchema) // valueOf reports the mistakes
	if content.Attributes["default"] == nil {
		return cty.DynamicVal
	}
	value, _ := content.Attributes["default"].Expr.Value(&hcl.EvalContext{Functions: scope.Functions})
	return value
}

// typeLike returns the type for the text of a variable that has only a default. A text that this type would not keep
// as it is, such as "25%", "1.10" or "yes", stays text: in user data, another text would rebuild guests.
func typeLike(def cty.Value, text string) cty.Type {
	number, err := strconv.ParseFloat(text, 64)
	isNumber := err == nil && strconv.FormatFloat(number, 'f', -1, 64) == text
	if (def.Type() == cty.Number && isNumber) || (def.Type() == cty.Bool && (text == "true" || text == "false")) {
		return def.Type()
	}
	return cty.DynamicPseudoType
}

// validate applies the blocks validation of a variable to its value, and returns that with its mark.
func validate(scope *hcl.EvalContext, block *hcl.Block, value cty.Value) (cty.Value, hcl.Diagnostics) {
	name := block.Labels[0]
	content, diags := block.Body.Content(variableSchema)
	hide := false
	if a, ok := content.Attributes["sensitive"]; ok {
		diags = append(diags, gohcl.DecodeExpression(a.Expr, nil, &hide)...)
	}
	own := scope.NewChild()
	own.Variables = map[string]cty.Value{"var": cty.ObjectVal(map[string]cty.Value{name: value})}
	for _, b := range content.Blocks {
		var rule struct {
			Condition bool   `hcl:"condition"`
			Message   string `hcl:"error_message"`
		}
		problems := gohcl.DecodeBody(b.Body, own, &rule)
		if !problems.HasErrors() && !rule.Condition {
			problems = problems.Append(mistake(b.DefRange, "invalid value of variable %q: %s", name, rule.Message))
		}
		diags = append(diags, problems...)
	}
	if hide {
		value = value.Mark(sensitive)
	}
	return value, diags
}

// setLocals sets local in a scope. Locals may refer to each other in any order.
func setLocals(scope *hcl.EvalContext, blocks hcl.Blocks, m *meter) (diags hcl.Diagnostics) {
	open := hcl.Attributes{}
	for _, block := range blocks {
		attributes, problems := block.Body.JustAttributes()
		diags = append(diags, problems...)
		for name, a := range attributes {
			if open[name] != nil {
				diags = append(diags, mistake(a.NameRange, "another local has the name %q", name))
			}
			open[name] = a
		}
	}
	values := map[string]cty.Value{}
	waits := func(t hcl.Traversal) bool {
		step, _ := t[min(1, len(t)-1)].(hcl.TraverseAttr)
		return t.RootName() == "local" && open[step.Name] != nil
	}
	for before := -1; before != len(open); {
		before = len(open)
		for name, a := range open {
			if slices.ContainsFunc(a.Expr.Variables(), waits) {
				continue
			}
			scope.Variables["local"] = cty.ObjectVal(values)
			value, problems := a.Expr.Value(scope)
			m.charge(value, a.Expr.Range())
			values[name], diags = value, append(diags, problems...)
			delete(open, name)
		}
	}
	for name, a := range open {
		values[name], diags = cty.DynamicVal, append(diags, mistake(a.NameRange, "local %q depends on a cycle", name))
	}
	scope.Variables["local"] = cty.ObjectVal(values)
	return diags
}
