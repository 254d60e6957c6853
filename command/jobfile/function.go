package jobfile

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"unicode/utf8"

	"github.com/apparentlymart/go-cidr/cidr"
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/tryfunc"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	ctyyaml "github.com/zclconf/go-cty-yaml"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"
	"github.com/zclconf/go-cty/cty/gocty"
)

// pure has the functions that read no file, with the names that Terraform and Nomad give them.
var pure = map[string]function.Function{
	"abs": stdlib.AbsoluteFunc, "ceil": stdlib.CeilFunc, "chomp": stdlib.ChompFunc, "chunklist": stdlib.ChunklistFunc,
	"coalesce": stdlib.CoalesceFunc, "coalescelist": stdlib.CoalesceListFunc, "compact": stdlib.CompactFunc,
	"concat": stdlib.ConcatFunc, "contains": stdlib.ContainsFunc, "csvdecode": stdlib.CSVDecodeFunc,
	"distinct": stdlib.DistinctFunc, "element": stdlib.ElementFunc, "flatten": stdlib.FlattenFunc,
	"floor": stdlib.FloorFunc, "formatdate": stdlib.FormatDateFunc,
	"jsondecode": stdlib.JSONDecodeFunc, "jsonencode": stdlib.JSONEncodeFunc, "keys": stdlib.KeysFunc,
	"length": stdlib.LengthFunc, "log": stdlib.LogFunc, "lookup": stdlib.LookupFunc, "lower": stdlib.LowerFunc,
	"max": stdlib.MaxFunc, "merge": stdlib.MergeFunc, "min": stdlib.MinFunc, "parseint": stdlib.ParseIntFunc,
	"pow": stdlib.PowFunc, "range": stdlib.RangeFunc, "regex": stdlib.RegexFunc, "regexall": stdlib.RegexAllFunc,
	"reverse":         stdlib.ReverseListFunc,
	"setintersection": stdlib.SetIntersectionFunc,
	"setsubtract":     stdlib.SetSubtractFunc, "setunion": stdlib.SetUnionFunc, "signum": stdlib.SignumFunc,
	"slice": stdlib.SliceFunc, "sort": stdlib.SortFunc, "split": stdlib.SplitFunc, "strlen": stdlib.StrlenFunc,
	"strrev": stdlib.ReverseFunc, "substr": stdlib.SubstrFunc, "timeadd": stdlib.TimeAddFunc,
	"title": stdlib.TitleFunc, "trim": stdlib.TrimFunc, "trimprefix": stdlib.TrimPrefixFunc,
	"trimspace": stdlib.TrimSpaceFunc, "trimsuffix": stdlib.TrimSuffixFunc, "upper": stdlib.UpperFunc,
	"values": stdlib.ValuesFunc, "zipmap": stdlib.ZipmapFunc,
	"base64encode": base64Encode, "base64decode": base64Decode, "sha256": sha256Sum, "cidrhost": cidrHost,
	"yamlencode": ctyyaml.YAMLEncodeFunc, "yamldecode": ctyyaml.YAMLDecodeFunc,
	"try": tryfunc.TryFunc, "can": tryfunc.CanFunc,

	"format":        limited(stdlib.FormatFunc, formatSize),
	"formatlist":    limited(stdlib.FormatListFunc, formatSize),
	"indent":        limited(stdlib.IndentFunc, indentSize),
	"join":          limited(stdlib.JoinFunc, joinSize),
	"regex_replace": limited(stdlib.RegexReplaceFunc, regexReplaceSize),
	"replace":       limited(stdlib.ReplaceFunc, replaceSize),
	"setproduct":    limited(stdlib.SetProductFunc, productSize),
}

var (
	base64Encode = ofText(func(s string) (string, error) { return base64.StdEncoding.EncodeToString([]byte(s)), nil })
	sha256Sum    = ofText(func(s string) (string, error) { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))), nil })
	base64Decode = ofText(func(s string) (string, error) {
		text, err := base64.StdEncoding.DecodeString(s)
		if err == nil && !utf8.Valid(text) {
			err = errors.New("the result is not UTF-8")
		}
		return string(text), err
	})
)

func ofText(f func(string) (string, error)) function.Function {
	return function.New(&function.Spec{Type: function.StaticReturnType(cty.String),
		Params: []function.Parameter{{Name: "text", Type: cty.String}},
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
			text, err := f(args[0].AsString())
			return cty.StringVal(text), err
		}})
}

var cidrHost = function.New(&function.Spec{Type: function.StaticReturnType(cty.String),
	Params: []function.Parameter{{Name: "prefix", Type: cty.String}, {Name: "number", Type: cty.Number}},
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		var number int
		_, network, err := net.ParseCIDR(args[0].AsString())
		if err := cmp.Or(err, gocty.FromCtyValue(args[1], &number)); err != nil {
			return cty.NilVal, err
		}
		address, err := cidr.Host(network, number)
		return cty.StringVal(address.String()), err
	}})

// functions returns the functions of a job file in a directory.
func functions(dir string, m *meter) map[string]function.Function {
	read := func(path cty.Value) ([]byte, error) {
		if filepath.IsAbs(path.AsString()) {
			return readFile(path.AsString())
		}
		return readFile(filepath.Join(dir, path.AsString()))
	}
	path, text := function.Parameter{Name: "path", Type: cty.String}, function.StaticReturnType(cty.String)
	inTemplates := maps.Clone(pure)
	inTemplates["file"] = function.New(&function.Spec{Params: []function.Parameter{path}, Type: text,
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
			content, err := read(args[0])
			return cty.StringVal(string(content)), err
		}})
	all := maps.Clone(inTemplates)
	all["templatefile"] = function.New(&function.Spec{Type: text,
		Params: []function.Parameter{path, {Name: "variables", Type: cty.DynamicPseudoType}},
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
			content, err := read(args[0])
			if err != nil {
				return cty.NilVal, err
			}
			return m.render(args[0].AsString(), content, args[1], inTemplates)
		}})
	return all
}

func (m *meter) render(name string, text []byte, variables cty.Value,
	known map[string]function.Function) (cty.Value, error) {
	if t := variables.Type(); !t.IsMapType() && !t.IsObjectType() {
		return cty.NilVal, errors.New("the variables are not a map")
	}
	if diags := checkNesting(hclsyntax.LexTemplate(text, name, hcl.InitialPos)); diags.HasErrors() {
		return cty.NilVal, diags
	}
	template, diags := hclsyntax.ParseTemplate(text, name, hcl.InitialPos)
	if diags.HasErrors() {
		return cty.NilVal, diags
	}
	m.watch(template)
	value, diags := template.Value(&hcl.EvalContext{Variables: variables.AsValueMap(), Functions: known})
	if diags.HasErrors() {
		return cty.NilVal, diags
	}
	return convert.Convert(value, cty.String)
}
