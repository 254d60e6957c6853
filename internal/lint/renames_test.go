package lint

import (
	"bytes"
	"go/ast"
	"go/types"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRenamesAreDurable(t *testing.T) {
	var findings []string
	for _, s := range sources(t) {
		if !s.test && s.dir() != "plugins/atomicfile" {
			findings = append(findings, plainRenames(s)...)
		}
	}
	report(t, findings, "A loss of power can undo os.Rename, or leave an empty file. Use plugins/atomicfile, or "+
		"write `// plain rename: REASON` on the line above:")
}

// plainRenames returns the uses of os.Rename without a reason.
func plainRenames(s *source) (findings []string) {
	lines := bytes.Split(s.text, []byte("\n"))
	ast.Inspect(s.file, func(n ast.Node) bool {
		if selects(n, "os", "Rename") {
			above := lines[fileSet.Position(n.Pos()).Line-2]
			if !bytes.Contains(above, []byte("// plain rename: ")) {
				findings = append(findings, at(n))
			}
		}
		return true
	})
	return findings
}

// selects reports whether a node is pkg.name.
func selects(n ast.Node, pkg, name string) bool {
	e, ok := n.(*ast.SelectorExpr)
	return ok && e.Sel.Name == name && types.ExprString(e.X) == pkg
}

func TestPlantedRenames(t *testing.T) {
	s := plant(t, "client/planted.go", `package client

func move() {
	// plain rename: it is a socket
	os.Rename("a", "b")
	install(os.Rename)
}
`)
	require.Equal(t, []string{"client/planted.go:6:10"}, plainRenames(s))
}
