package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"
)

// Each read of a packed entity returns a new pointer. Small tables are not packed, so most tests would
// not notice code that relies on the same pointer.
func TestPackedEntitiesAreNotComparedByPointer(t *testing.T) {
	loaded, err := packages.Load(&packages.Config{Dir: root, Fset: fileSet,
		Mode: packages.NeedName | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesInfo},
		"./nomadlike/...", "./server/...")
	require.NoError(t, err)
	packed := map[string]bool{}
	inspectTyped(loaded, func(info *types.Info, n ast.Node) {
		if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Packed" && info.Selections[s] != nil {
			table := info.TypeOf(s.X).(*types.Pointer).Elem().(*types.Named)
			packed[types.NewPointer(table.TypeArgs().At(0)).String()] = true
		}
	})
	require.NotEmpty(t, packed)
	var findings []string
	inspectTyped(loaded, func(info *types.Info, n ast.Node) {
		if compared := comparedType(info, n); compared != nil && packed[compared.String()] {
			findings = append(findings, at(n))
		}
	})
	report(t, findings, "Two reads of an entity in a packed table return different pointers. Compare its ID and "+
		"ModifyIndex instead:")
}

func inspectTyped(loaded []*packages.Package, visit func(*types.Info, ast.Node)) {
	for _, p := range loaded {
		for _, file := range p.Syntax {
			for n := range ast.Preorder(file) {
				visit(p.TypesInfo, n)
			}
		}
	}
}

// comparedType returns the type whose values a node compares with each other, or nil.
func comparedType(info *types.Info, n ast.Node) types.Type {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if (n.Op == token.EQL || n.Op == token.NEQ) && !info.Types[n.X].IsNil() && !info.Types[n.Y].IsNil() {
			return info.TypeOf(n.X)
		}
	case *ast.MapType:
		return info.TypeOf(n.Key)
	case *ast.CallExpr:
		s, ok := n.Fun.(*ast.SelectorExpr)
		if !ok || len(n.Args) == 0 || !slices.Contains([]string{"Contains", "Index", "Equal", "Compact"}, s.Sel.Name) {
			return nil
		}
		if list, ok := info.TypeOf(n.Args[0]).Underlying().(interface{ Elem() types.Type }); ok {
			return list.Elem()
		}
	}
	return nil
}
