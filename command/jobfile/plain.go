package jobfile

import (
	"bytes"
	"errors"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/kilonova-cloud/kilonova/api"
)

// With these limits, a plain file takes little time and memory.
const (
	maxPlain, maxDepth, maxReferences = 128 << 10, 16, 100
	maxNumber                         = 1e18
	// The conversion of a list or map takes a time that is quadratic in its length, at each reference to it.
	maxElements, maxTokens = 256, 20_000
)

// ReadPlain reads a job that has only literal values and variables, and so is safe to read on a server. It
// opens no file and computes nothing.
func ReadPlain(in api.JobFile) (*api.JobSpec, error) {
	size := len(in.Text)
	for _, value := range in.Variables {
		size += len(value)
	}
	if size > maxPlain {
		return nil, errors.New("a file of more than 128 KiB needs `kilonova job run`")
	}
	f, err := Read(Input{Path: "-", Stdin: strings.NewReader(in.Text), Vars: in.Variables, plain: true})
	if err != nil {
		return nil, err
	}
	if f.Rollout != nil {
		return nil, errors.New(plainRegions)
	}
	return &f.Spec, nil
}

var (
	plainNumber = regexp.MustCompile(`^\d{1,18}(\.\d{1,18})?$`)
	opening     = []hclsyntax.TokenType{hclsyntax.TokenOBrace, hclsyntax.TokenOBrack, hclsyntax.TokenTemplateInterp}
	closing     = []hclsyntax.TokenType{hclsyntax.TokenCBrace, hclsyntax.TokenCBrack, hclsyntax.TokenTemplateSeqEnd}
	// beforeValue are the tokens after which a bracket begins a list, and not an index.
	beforeValue = []hclsyntax.TokenType{hclsyntax.TokenEqual, hclsyntax.TokenOBrack, hclsyntax.TokenComma,
		hclsyntax.TokenColon}
	harmless = slices.Concat(beforeValue, opening, closing, []hclsyntax.TokenType{hclsyntax.TokenIdent,
		hclsyntax.TokenDot, hclsyntax.TokenNumberLit, hclsyntax.TokenOQuote, hclsyntax.TokenCQuote,
		hclsyntax.TokenQuotedLit, hclsyntax.TokenOHeredoc, hclsyntax.TokenCHeredoc, hclsyntax.TokenStringLit,
		hclsyntax.TokenEOF})
)

// checkPlain refuses the first token that could compute something.
func checkPlain(name string, text []byte) hcl.Diagnostics {
	tokens, diags := hclsyntax.LexConfig(text, name, hcl.InitialPos)
	if diags.HasErrors() {
		return diags
	}
	tokens = slices.DeleteFunc(tokens, func(t hclsyntax.Token) bool {
		return t.Type == hclsyntax.TokenNewline || t.Type == hclsyntax.TokenComment
	})
	elements := []int{0} // by depth
	references, before := 0, hclsyntax.TokenNil
	for i, t := range tokens {
		word := func(w string) bool { return t.Type == hclsyntax.TokenIdent && string(t.Bytes) == w }
		if slices.Contains(beforeValue, before) {
			elements[len(elements)-1]++
		}
		switch {
		case slices.Contains(opening, t.Type):
			elements = append(elements, 0)
		case slices.Contains(closing, t.Type):
			elements = elements[:max(1, len(elements)-1)]
		case word("var"):
			references++
		}
		if slices.Max(elements) > maxElements || i >= maxTokens {
			return hcl.Diagnostics{mistake(t.Range, "servers read only plain values, at most %d in a list, map or "+
				"block (want `kilonova job run` for large files)", maxElements)}
		}
		if !slices.Contains(harmless, t.Type) || word("for") || word("locals") || len(elements) > maxDepth ||
			references > maxReferences || t.Type == hclsyntax.TokenOBrack && !slices.Contains(beforeValue, before) ||
			t.Type == hclsyntax.TokenNumberLit && !plainNumber.Match(t.Bytes) ||
			before == hclsyntax.TokenNil && bytes.HasPrefix(t.Bytes, []byte("{")) { // the JSON syntax
			return hcl.Diagnostics{mistake(t.Range, "servers read only plain values and variables, not %.20q (want "+
				"`kilonova job run` for functions, operators, loops and locals)", t.Bytes)}
		}
		before = t.Type
	}
	return nil
}

// hugeNumber reports whether writing a value as text could take long.
func hugeNumber(v cty.Value) bool {
	if v.Type() != cty.Number || !v.IsKnown() || v.IsNull() {
		return false
	}
	size := new(big.Float).Abs(v.AsBigFloat())
	return size.Sign() != 0 && (size.Cmp(big.NewFloat(maxNumber)) > 0 || size.Cmp(big.NewFloat(1/maxNumber)) < 0)
}
