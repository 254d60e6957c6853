package lint

import (
	"flag"
	"fmt"
	"go/ast"
	"go/token"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var rewrite = flag.Bool("rewrite", false, "lower the ceilings of dense code to the present counts")

// ceilingsFile has a line for each file that is older than the rules: its path, and a count for each rule.
const ceilingsFile = "testdata/dense.txt"

var denseRules = [...]struct {
	breaks func(ast.Node) bool
	advice string
}{
	{actsInHeader, "Put a call or a write, other than to err or ok, on a line before its if."},
	{mixesOperators, "Put brackets around && inside of ||."},
	{assignsMany, "Assign at most two values in one statement."},
}

type denseCounts [len(denseRules)]int

func TestOneStepOnEachLine(t *testing.T) {
	ceilings := readCeilings(t)
	var lowered strings.Builder
	for _, s := range sources(t) {
		if s.generated {
			continue
		}
		ceiling := ceilings[s.path]
		delete(ceilings, s.path)
		for i, rule := range denseRules {
			found := findAll(s, rule.breaks)
			if len(found) > ceiling[i] {
				report(t, found, fmt.Sprintf("%s This file may have %d such lines:", rule.advice, ceiling[i]))
			}
			ceiling[i] = min(ceiling[i], len(found))
		}
		if ceiling != (denseCounts{}) {
			fmt.Fprintln(&lowered, s.path, ceiling[0], ceiling[1], ceiling[2])
		}
	}
	if *rewrite && !t.Failed() {
		require.NoError(t, os.WriteFile(ceilingsFile, []byte(lowered.String()), 0o644))
		return
	}
	require.Empty(t, ceilings, "These files are gone. Correct their lines in "+ceilingsFile)
}

func readCeilings(t *testing.T) map[string]denseCounts {
	text, err := os.ReadFile(ceilingsFile)
	require.NoError(t, err)
	ceilings := map[string]denseCounts{}
	for line := range strings.Lines(string(text)) {
		var path string
		var c denseCounts
		_, err := fmt.Sscan(line, &path, &c[0], &c[1], &c[2])
		require.NoError(t, err, line)
		ceilings[path] = c
	}
	return ceilings
}

func findAll(s *source, matches func(ast.Node) bool) (findings []string) {
	for n := range ast.Preorder(s.file) {
		if matches(n) {
			findings = append(findings, at(n))
		}
	}
	return findings
}

func actsInHeader(n ast.Node) bool {
	header, ok := n.(*ast.IfStmt)
	if !ok || header.Init == nil {
		return false
	}
	assignment, ok := header.Init.(*ast.AssignStmt)
	if !ok {
		return true
	}
	isOutcome := func(e ast.Expr) bool {
		name, ok := e.(*ast.Ident)
		return ok && (name.Name == "err" || name.Name == "ok")
	}
	return assignment.Tok != token.DEFINE && !slices.ContainsFunc(assignment.Lhs, isOutcome)
}

func mixesOperators(n ast.Node) bool {
	isAnd := func(e ast.Expr) bool {
		and, ok := e.(*ast.BinaryExpr)
		return ok && and.Op == token.LAND
	}
	or, ok := n.(*ast.BinaryExpr)
	return ok && or.Op == token.LOR && (isAnd(or.X) || isAnd(or.Y))
}

func assignsMany(n ast.Node) bool {
	assignment, ok := n.(*ast.AssignStmt)
	return ok && len(assignment.Rhs) > 2
}

func TestPlantedDenseCode(t *testing.T) {
	for statement, want := range map[string]denseCounts{
		"if table(w); stuck {}":          {1, 0, 0},
		"if n++; n > 3 {}":               {1, 0, 0},
		"if s.n = f(); s.n > 3 {}":       {1, 0, 0},
		"if n := f(); n > 3 {}":          {},
		"if n, err = f(); err != nil {}": {},
		"_ = a || b && c":                {0, 1, 0},
		"_ = a || (b && c)":              {},
		"a, b, c := 1, 2, 3":             {0, 0, 1},
		"a, b, c := f()":                 {},
	} {
		s := plant(t, "server/planted.go", "package p\nfunc _() { "+statement+" }")
		for i, rule := range denseRules {
			require.Len(t, findAll(s, rule.breaks), want[i], statement)
		}
	}
}
