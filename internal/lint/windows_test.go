package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// The types are checked from source, because go vet would compile every library a second time.
func TestTypesAreRightOnWindows(t *testing.T) {
	testtool.Slow(t)
	top, err := filepath.Abs(root)
	require.NoError(t, err)
	planted := filepath.Join(top, "version", "planted_windows.go")
	loaded, err := packages.Load(&packages.Config{Dir: top, Tests: true,
		Env:     append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0"),
		Mode:    packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes,
		Overlay: map[string][]byte{planted: []byte("package version\n\nfunc init() { onlyOnLinux() }\n")},
		ParseFile: func(set *token.FileSet, path string, text []byte) (*ast.File, error) {
			file, err := parser.ParseFile(set, path, text, parser.SkipObjectResolution)
			if err == nil && file.Name.Name != "main" && !strings.HasPrefix(path, top+string(filepath.Separator)) {
				dropBodies(file)
			}
			return file, err
		}}, "./...")
	require.NoError(t, err)
	var findings []string
	found := false
	for _, p := range loaded {
		for _, problem := range p.Errors {
			if strings.HasPrefix(problem.Pos, planted) {
				found = true
			} else {
				findings = append(findings, problem.Error())
			}
		}
	}
	require.True(t, found, "the planted error was not found")
	report(t, findings, "Put code that needs Linux into NAME_linux.go, and the same functions into NAME_other.go:")
}

// dropBodies leaves the declarations of a library, which are all that its users need.
func dropBodies(file *ast.File) {
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok {
			function.Body = nil
		}
	}
}
