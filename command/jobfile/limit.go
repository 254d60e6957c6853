package jobfile

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
)

// A small file can describe values of any size. These limits keep its evaluation within seconds.
const (
	// HCL's parser and evaluator recurse at each bracket and each operator.
	maxNesting, maxOperators = 100, 10_000
	// maxWork limits the bytes of all values that pass through loops, functions, templates, locals and blocks.
	maxWork = 128 << 20
	// valueBytes is what each value and element counts besides its text.
	valueBytes = 64
	blockBytes = 4096
	// maxResult limits the bytes of one function's result, if that can be far larger than its arguments.
	maxResult = 16 << 20
)

var (
	nesting   = append([]hclsyntax.TokenType{hclsyntax.TokenOParen, hclsyntax.TokenTemplateControl}, opening...)
	unnesting = append([]hclsyntax.TokenType{hclsyntax.TokenCParen}, closing...)
	operators = []hclsyntax.TokenType{hclsyntax.TokenPlus, hclsyntax.TokenMinus, hclsyntax.TokenStar,
		hclsyntax.TokenSlash, hclsyntax.TokenPercent, hclsyntax.TokenBang, hclsyntax.TokenQuestion, hclsyntax.TokenAnd,
		hclsyntax.TokenOr, hclsyntax.TokenEqualOp, hclsyntax.TokenNotEqual, hclsyntax.TokenLessThan,
		hclsyntax.TokenLessThanEq, hclsyntax.TokenGreaterThan, hclsyntax.TokenGreaterThanEq,
		hclsyntax.TokenTemplateControl}
)

// checkNesting refuses the tokens of a text before they can overflow the parser's stack. It leaves all other mistakes
// to the parser.
func checkNesting(tokens hclsyntax.Tokens, _ hcl.Diagnostics) hcl.Diagnostics {
	depth, count := 0, 0
	for _, t := range tokens {
		switch {
		case slices.Contains(nesting, t.Type):
			depth++
		case slices.Contains(unnesting, t.Type):
			depth = max(0, depth-1)
		}
		if slices.Contains(operators, t.Type) {
			count++
		}
		switch {
		case depth > maxNesting:
			return hcl.Diagnostics{mistake(t.Range, "brackets are nested too deeply (want at most %d)", maxNesting)}
		case count > maxOperators:
			return hcl.Diagnostics{mistake(t.Range, "too many operators (want at most %d in a file)", maxOperators)}
		}
	}
	return nil
}

// meter counts the work of one evaluation. HCL cannot be cancelled, and goes on with a loop after an error. So the
// meter stops it with a panic, from which run recovers.
type meter struct {
	used     int
	exceeded *hcl.Diagnostic
	ended    bool
}

// charge counts a value that an expression has returned.
func (m *meter) charge(value cty.Value, at hcl.Range) {
	value, _ = value.Unmark()
	m.used += valueBytes + len(textOf(value))
	switch {
	case m.ended:
		return
	case m.exceeded != nil:
	case m.used > maxWork:
		m.exceeded = mistake(at, "the file computes too much (want values of at most %d MiB in all)", maxWork>>20)
	case hasHugeExponent(value):
		m.exceeded = mistake(at, "the number is out of range")
	}
	if m.exceeded != nil {
		panic(m.exceeded)
	}
	if isCollection(value) {
		for _, element := range value.Elements() {
			m.charge(element, at)
		}
	}
}

// chargeBlock counts a block, which a block dynamic may have repeated.
func (m *meter) chargeBlock(block *hcl.Block) {
	m.used += blockBytes
	m.charge(cty.True, block.DefRange)
}

// run evaluates something, and returns the meter's mistake, even if a function has swallowed its panic. Afterwards the
// meter counts nothing: Explain repeats only parts of the evaluation.
func (m *meter) run(evaluate func()) (diags hcl.Diagnostics) {
	defer func() {
		m.ended = true
		if m.exceeded != nil {
			_ = recover()
			diags = hcl.Diagnostics{m.exceeded}
		}
	}()
	evaluate()
	return nil
}

// watch makes the meter count the parts of all loops, calls and templates in a syntax tree.
func (m *meter) watch(tree hclsyntax.Node) {
	var parts []*hclsyntax.Expression
	_ = hclsyntax.VisitAll(tree, func(node hclsyntax.Node) hcl.Diagnostics {
		switch node := node.(type) {
		case *hclsyntax.ForExpr:
			parts = append(parts, &node.CollExpr, &node.ValExpr)
		case *hclsyntax.FunctionCallExpr:
			for i := range node.Args {
				parts = append(parts, &node.Args[i])
			}
		case *hclsyntax.TemplateExpr:
			for i, part := range node.Parts {
				if literal, ok := part.(*hclsyntax.LiteralValueExpr); !ok || literal.Val.Type() != cty.String {
					parts = append(parts, &node.Parts[i])
				}
			}
		}
		return nil
	})
	for _, part := range parts {
		*part = &metered{hclsyntax.ParenthesesExpr{Expression: *part, SrcRange: (*part).Range()}, m}
	}
}

// metered is an expression whose values a meter counts.
type metered struct {
	hclsyntax.ParenthesesExpr
	meter *meter
}

// Value implements hcl.Expression.
func (e *metered) Value(scope *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	value, diags := e.Expression.Value(scope)
	e.meter.charge(value, e.SrcRange)
	return value, diags
}

// UnwrapExpression lets HCL read the expression as a type or a keyword.
func (e *metered) UnwrapExpression() hcl.Expression { return e.Expression }

// hasHugeExponent reports whether a value is a number with thousands of digits, which takes long to write.
func hasHugeExponent(v cty.Value) bool {
	if v.Type() != cty.Number || !v.IsKnown() || v.IsNull() {
		return false
	}
	exponent := v.AsBigFloat().MantExp(nil)
	return max(exponent, -exponent) > 10_000
}

func isCollection(v cty.Value) bool { return v.IsKnown() && !v.IsNull() && v.CanIterateElements() }

// textOf returns a text, and "" for any other value.
func textOf(v cty.Value) string {
	if !v.IsKnown() || v.IsNull() || v.Type() != cty.String {
		return ""
	}
	return v.AsString()
}

func lengthOf(v cty.Value) float64 {
	if !isCollection(v) {
		return 1
	}
	return float64(v.LengthInt())
}

// limited returns a function that refuses arguments whose result would be too large. size estimates its bytes.
func limited(f function.Function, size func(args []cty.Value) float64) function.Function {
	return function.New(&function.Spec{Params: f.Params(), VarParam: f.VarParam(), Type: f.ReturnTypeForValues,
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
			plain := make([]cty.Value, len(args))
			for i, arg := range args {
				plain[i], _ = arg.UnmarkDeep()
			}
			if size(plain) > maxResult {
				return cty.NilVal, fmt.Errorf("the result would be larger than %d MiB", maxResult>>20)
			}
			return f.Call(args)
		}})
}

func productSize(sets []cty.Value) float64 {
	size := float64(valueBytes * len(sets))
	for _, set := range sets {
		size *= lengthOf(set)
	}
	return size
}

func indentSize(args []cty.Value) float64 {
	spaces, _ := args[0].AsBigFloat().Float64()
	return spaces * float64(1+strings.Count(textOf(args[1]), "\n"))
}

func joinSize(args []cty.Value) (size float64) {
	for _, list := range args[1:] {
		size += lengthOf(list) * float64(len(textOf(args[0])))
	}
	return size
}

func replaceSize(args []cty.Value) float64 {
	return float64(strings.Count(textOf(args[0]), textOf(args[1]))) * float64(len(textOf(args[2])))
}

// regexReplaceSize assumes a match at each byte.
func regexReplaceSize(args []cty.Value) float64 {
	return float64(len(textOf(args[0]))) * float64(len(textOf(args[2])))
}

var formatVerb = lazyregexp.New(`%[-+ #0]*(\d*)\.?(\d*)`)

// formatSize assumes that each verb is padded, and takes the longest text.
func formatSize(args []cty.Value) (size float64) {
	var longest, repeats float64
	for _, arg := range args[1:] {
		longest = max(longest, float64(len(textOf(arg))))
		repeats = max(repeats, lengthOf(arg))
	}
	for _, verb := range formatVerb().FindAllStringSubmatch(textOf(args[0]), -1) {
		width, _ := strconv.ParseFloat(verb[1], 64) // 0 if there is none
		precision, _ := strconv.ParseFloat(verb[2], 64)
		size += width + precision + longest
	}
	return (size + float64(len(textOf(args[0])))) * max(1, repeats)
}
