package api

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var rewrite = flag.Bool("rewrite", false, "write the TypeScript types instead of comparing them")

// TestTypeScript compares the dashboard's types with the structs that have JSON names, or writes them
// with -rewrite.
func TestTypeScript(t *testing.T) {
	t.Parallel()
	var want strings.Builder
	want.WriteString("// Generated from the Go package api by `make docs`. DO NOT EDIT.\n\n" +
		"/** A time in the format of RFC 3339, or \"\" for none. */\nexport type Time = string;\n")
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.TYPE {
				for _, spec := range d.Specs {
					want.WriteString(declaration(spec.(*ast.TypeSpec), d.Doc))
				}
			}
		}
	}
	path := filepath.Join("..", "website", "ui", "src", "api", "types.ts")
	if *rewrite {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(want.String()), 0o644))
	}
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, want.String(), string(have), "types.ts is old: run `make docs` and commit the result")
}

// declaration returns the TypeScript of a type, or "" if the type is not part of the JSON.
func declaration(spec *ast.TypeSpec, doc *ast.CommentGroup) string {
	if !spec.Name.IsExported() {
		return ""
	}
	head := "\n" + docComment("", doc) + "export "
	switch t := spec.Type.(type) {
	case *ast.Ident, *ast.ArrayType:
		return fmt.Sprintf("%stype %s = %s;\n", head, spec.Name, typeScript(t))
	case *ast.StructType:
		var fields, extends string
		for _, f := range t.Fields.List {
			if f.Tag != nil {
				fields += property(f)
			} else if f.Names == nil {
				extends = " extends " + types.ExprString(f.Type)
			}
		}
		if fields != "" {
			return fmt.Sprintf("%sinterface %s%s {\n%s}\n", head, spec.Name, extends, fields)
		}
	}
	return ""
}

func property(f *ast.Field) string {
	name, options, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
	if name == "-" {
		return ""
	}
	kind := typeScript(f.Type)
	if strings.Contains(options, "omit") {
		name, kind = name+"?", strings.TrimSuffix(kind, " | null")
	}
	return fmt.Sprintf("%s  %s: %s;\n", docComment("  ", f.Doc, f.Comment), name, kind)
}

func typeScript(e ast.Expr) string {
	switch name := types.ExprString(e); name {
	case "bool":
		return "boolean"
	case "int", "int32", "int64", "uint16", "uint32", "uint64", "float64":
		return "number"
	case "[]byte", "time.Time":
		return "string"
	case "any", "json.RawMessage":
		return "unknown"
	}
	switch t := e.(type) {
	case *ast.Ident:
		return t.Name
	case *ast.StarExpr:
		return typeScript(t.X) + " | null"
	case *ast.ArrayType:
		return typeScript(t.Elt) + "[]"
	case *ast.MapType:
		return "Record<string, " + typeScript(t.Value) + ">"
	}
	panic("no TypeScript for the type " + types.ExprString(e))
}

func docComment(indent string, groups ...*ast.CommentGroup) string {
	var text string
	for _, g := range groups {
		text += g.Text()
	}
	if text == "" {
		return ""
	}
	return indent + "/** " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n"+indent+" * ") + " */\n"
}
