package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// part is what passes or fails as a whole: one test of a step that runs by test, or any other step.
type part struct {
	name   string // SUITE/STEP or SUITE/STEP/TEST
	step   string
	test   string
	inputs string // hash of all that it uses
}

// parts returns the parts of a suite, in the order of its steps.
func (s *sources) parts(su suite) (parts []part, _ error) {
	for _, st := range su.steps {
		name, common := su.name+"/"+st.name, append([]string{st.command}, su.setup...)
		for _, input := range s.inputs(st) {
			// hashOf adds what each test uses of the test files of its package.
			byTest := st.tests != "" && isTest(input) && path.Dir(input) == path.Clean(st.tested()[0])
			if !byTest {
				common = append(common, input, s.file(input).hash)
			}
		}
		inputs := hash(common...)
		if st.tests == "" {
			parts = append(parts, part{name: name, step: st.name, inputs: inputs})
			continue
		}
		code, err := s.testCode(st.tested()[0])
		if err != nil {
			return nil, err
		}
		tests := slices.DeleteFunc(code.tests(), func(test string) bool { return !st.selects(test) })
		if len(tests) == 0 {
			return nil, fmt.Errorf("the step %s selects no test", name)
		}
		for _, test := range tests {
			parts = append(parts, part{name + "/" + test, st.name, test, hash(inputs, code.hashOf(test))})
		}
	}
	return parts, nil
}

// testCode has the declarations in the test files of a package, by the names that lead to them.
type testCode map[string][]*declaration

type declaration struct {
	hash     string
	mentions []string // its identifiers
	isTest   bool
}

func (s *sources) testCode(pattern string) (testCode, error) {
	if s.tests[pattern] != nil {
		return s.tests[pattern], nil
	}
	code := testCode{}
	for _, folder := range s.folders(pattern) {
		for _, name := range s.packages[folder] {
			if !isTest(name) {
				continue
			}
			if err := code.add(name, s.text[name], s.file(name).directives); err != nil {
				return nil, err
			}
		}
	}
	s.tests[pattern] = code
	return code, nil
}

var testName = regexp.MustCompile(`^Test($|[^a-z])`)

func (code testCode) add(name string, text []byte, directives []string) error {
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, name, text, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, node := range parsed.Decls {
		tokens, _ := hashTokens(text[positions.Position(node.Pos()).Offset:positions.Position(node.End()).Offset])
		d := &declaration{hash: hash(tokens, strings.Join(directives, "\n")), mentions: identifiers(node)}
		if f, ok := node.(*ast.FuncDecl); ok && f.Recv == nil {
			d.isTest = testName.MatchString(f.Name.Name) && f.Name.Name != "TestMain"
		}
		for _, key := range namesOf(node) {
			code[key] = append(code[key], d)
		}
	}
	return nil
}

// namesOf returns the names whose mention makes a declaration count.
func namesOf(node ast.Decl) (names []string) {
	if f, ok := node.(*ast.FuncDecl); ok {
		if f.Recv != nil && f.Name.IsExported() {
			// Another package can call it through an interface, so the mention of its type is enough.
			names = identifiers(f.Recv.List[0].Type)
		}
		return append(names, f.Name.Name)
	}
	for _, spec := range node.(*ast.GenDecl).Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			names = append(names, spec.Name.Name)
		case *ast.ValueSpec:
			for _, name := range spec.Names {
				names = append(names, name.Name)
			}
		}
	}
	return names
}

func identifiers(node ast.Node) (names []string) {
	for n := range ast.Preorder(node) {
		if name, ok := n.(*ast.Ident); ok {
			names = append(names, name.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// tests returns the names of the tests, sorted.
func (code testCode) tests() (names []string) {
	for name, declarations := range code {
		if slices.ContainsFunc(declarations, func(d *declaration) bool { return d.isTest }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// hashOf hashes a test, the code that runs before all tests, and the declarations that they lead to. It compares
// names and not types, so it may include more than the test uses.
func (code testCode) hashOf(test string) string {
	hashes := map[string]bool{}
	var add func(names ...string)
	add = func(names ...string) {
		for _, name := range names {
			for _, d := range code[name] {
				if !hashes[d.hash] {
					hashes[d.hash] = true
					add(d.mentions...)
				}
			}
		}
	}
	add(test, "TestMain", "init", "_")
	return hash(slices.Sorted(maps.Keys(hashes))...)
}
