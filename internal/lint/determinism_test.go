package lint

import (
	"go/ast"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"
)

// stateMachine is the package that imports every package with commands or tables.
const stateMachine = "nomadlike/entity/all"

// deterministic returns the packages that must be deterministic: all direct and indirect imports of
// stateMachine. Every server applies the same log and must reach the same state.
func deterministic(t *testing.T) map[string]bool {
	imports := map[string][]string{}
	for _, s := range sources(t) {
		if !s.test {
			imports[s.dir()] = append(imports[s.dir()], ours(s)...)
		}
	}
	found := map[string]bool{stateMachine: true}
	for open := []string{stateMachine}; len(open) > 0; open = open[1:] {
		for _, dir := range imports[open[0]] {
			if !found[dir] {
				found[dir] = true
				open = append(open, dir)
			}
		}
	}
	require.Greater(t, len(found), 8, "%s imports every domain", stateMachine)
	return found
}

// forbiddenImports are packages whose results differ between servers.
var forbiddenImports = []string{"math/rand", "math/rand/v2", "crypto/rand", "os", "net/http", "os/exec", "runtime",
	"syscall"}

// excusedImports lists exceptions to forbiddenImports with their reasons.
var excusedImports = map[string]string{
	"nomadlike/scheduler/scheduler.go imports math/rand/v2": "only a worker places instances, with a generator " +
		"that it makes itself",
	"nomadlike/state/restore.go imports runtime": "the number of processors decides only how fast a restore is",
}

// forbiddenCalls are nondeterministic functions of packages that may be imported.
var forbiddenCalls = map[string][]string{
	"time": {"Now", "Since", "Until", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick", "Sleep"},
	"uuid": {"New", "NewV4", "NewV7"},
}

// pureNames are the only names that may be used of packages that also reach the network, such as
// net.Dial and net.LookupHost. They convert values. A list of the forbidden names would miss what
// new versions of Go add.
var pureNames = map[string][]string{
	"net": {"AddrError", "CIDRMask", "HardwareAddr", "IP", "IPMask", "IPNet", "IPv4", "IPv4Mask",
		"IPv4len", "IPv6len", "JoinHostPort", "ParseCIDR", "ParseError", "ParseIP", "ParseMAC", "SplitHostPort"},
}

func TestStateMachineIsDeterministic(t *testing.T) {
	var findings []string
	covered := deterministic(t)
	for _, s := range sources(t) {
		if s.test || !covered[s.dir()] {
			continue
		}
		findings = append(findings, nondeterministic(s)...)
	}
	report(t, findings, "The state machine may depend only on the log entry and the state. Let the proposer "+
		"put times, ids and random choices into "+
		"the entry (Now, Seed), and start goroutines outside these packages:")
}

// nondeterministic returns the forbidden imports, calls and go statements of a file. mapRanges
// checks the order of maps.
func nondeterministic(s *source) (findings []string) {
	names := importNames(s)
	for _, path := range names {
		if finding := s.path + " imports " + path; slices.Contains(forbiddenImports, path) &&
			excusedImports[finding] == "" {
			findings = append(findings, finding)
		}
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && impure(names[x.Name], n.Sel.Name) {
				findings = append(findings, at(n)+" uses "+x.Name+"."+n.Sel.Name)
			}
		case *ast.GoStmt:
			findings = append(findings, at(n)+" starts a goroutine")
		}
		return true
	})
	return findings
}

// impure reports whether the result of a package's function can differ between servers.
func impure(path, name string) bool {
	pure, listed := pureNames[path]
	return slices.Contains(forbiddenCalls[path], name) || listed && !slices.Contains(pure, name)
}

// importNames maps the package names in a file to import paths.
func importNames(s *source) map[string]string {
	names := map[string]string{}
	for _, i := range s.file.Imports {
		path, err := strconv.Unquote(i.Path.Value)
		if err != nil {
			continue
		}
		name := path[strings.LastIndexByte(path, '/')+1:]
		if i.Name != nil {
			name = i.Name.Name
		}
		names[name] = path
	}
	return names
}

// orderFree marks a range over a map whose order does not matter. Put it in a comment on the same
// line or the line above, followed by the reason.
const orderFree = "order-free:"

func TestMapOrderDoesNotReachState(t *testing.T) {
	var patterns []string
	for dir := range deterministic(t) {
		patterns = append(patterns, "./"+dir)
	}
	findings := mapRangesOf(t, patterns...)
	report(t, findings, "The order of a map differs between runs and must not influence the state. Range over "+
		"slices.Sorted(maps.Keys(m)), or say on the line "+
		"above why the order does not matter: // order-free: ...")
}

func mapRangesOf(t *testing.T, patterns ...string) (findings []string) {
	t.Helper()
	config := &packages.Config{Dir: root, Fset: fileSet,
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedSyntax |
			packages.NeedTypes | packages.NeedTypesInfo | packages.NeedImports}
	loaded, err := packages.Load(config, patterns...)
	require.NoError(t, err)
	require.Len(t, loaded, len(patterns))
	for _, p := range loaded {
		require.Empty(t, p.Errors)
		for _, file := range p.Syntax {
			findings = append(findings, mapRanges(p, file)...)
		}
	}
	return findings
}

func mapRanges(p *packages.Package, file *ast.File) (findings []string) {
	excused := map[int]bool{}
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if strings.Contains(comment.Text, orderFree) {
				line := p.Fset.Position(comment.Pos()).Line
				excused[line], excused[line+1] = true, true
			}
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		loop, ok := n.(*ast.RangeStmt)
		if !ok {
			return true
		}
		position := p.Fset.Position(loop.Pos())
		if !excused[position.Line] && rangesOverMap(p, loop) {
			below, err := filepath.Rel(absolute(root), position.Filename)
			if err == nil {
				position.Filename = filepath.ToSlash(below)
			}
			findings = append(findings, position.String())
		}
		return true
	})
	return findings
}

// rangesOverMap reports whether a loop ranges over a map, or over maps.Keys, maps.Values or
// maps.All.
func rangesOverMap(p *packages.Package, loop *ast.RangeStmt) bool {
	if _, ok := p.TypesInfo.TypeOf(loop.X).Underlying().(*types.Map); ok {
		return true
	}
	call, ok := loop.X.(*ast.CallExpr)
	if !ok {
		return false
	}
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	object := p.TypesInfo.Uses[selector.Sel]
	return object != nil && object.Pkg() != nil && object.Pkg().Path() == "maps"
}

func absolute(path string) string {
	full, err := filepath.Abs(path)
	if err != nil {
		return path
	}
	return full
}
