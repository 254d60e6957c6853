package lint

import (
	"bytes"
	"fmt"
	"go/ast"
	"testing"
)

// Limits in lines. A larger file or function does more than one thing.
const (
	maxFile     = 1000
	maxFunction = 100
	maxTest     = 150 // for tests, whose tables of cases count
)

func TestSizes(t *testing.T) {
	var files, functions []string
	for _, s := range sources(t) {
		if s.generated {
			continue
		}
		n := bytes.Count(s.text, []byte("\n"))
		if n > maxFile {
			files = append(files, fmt.Sprintf("%s: %d lines", s.path, n))
		}
		for _, declaration := range s.file.Decls {
			f, ok := declaration.(*ast.FuncDecl)
			if !ok || f.Body == nil {
				continue
			}
			most := maxFunction
			if s.test {
				most = maxTest
			}
			if n := fileSet.Position(f.End()).Line - fileSet.Position(f.Pos()).Line + 1; n > most {
				functions = append(functions, fmt.Sprintf("%s: %s has %d lines", at(f), f.Name.Name, n))
			}
		}
	}
	report(t, files, fmt.Sprintf("Files may have at most %d lines. Split them, one noun per file:", maxFile))
	report(t, functions, fmt.Sprintf("Functions may have at most %d lines. Move parts into functions of their own:",
		maxFunction))
}
