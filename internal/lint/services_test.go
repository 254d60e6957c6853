package lint

import (
	"go/ast"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// apis returns the packages of server that make an httpapi.Service.
func apis(all []*source) map[string]bool {
	found := map[string]bool{}
	for _, s := range all {
		if s.test || firstFolder(s.dir()) != "server" {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if l, ok := n.(*ast.CompositeLit); ok && isService(l.Type) {
				found[s.dir()] = true
			} else if ok && isListOfServices(l.Type) {
				for _, e := range l.Elts {
					if l, ok := e.(*ast.CompositeLit); ok && l.Type == nil {
						found[s.dir()] = true
					}
				}
			}
			return true
		})
	}
	return found
}

func isService(t ast.Expr) bool {
	name, ok := t.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	pkg, ok := name.X.(*ast.Ident)
	return ok && pkg.Name == "httpapi" && name.Sel.Name == "Service"
}

func isListOfServices(t ast.Expr) bool {
	list, ok := t.(*ast.ArrayType)
	if !ok {
		return false
	}
	element, ok := list.Elt.(*ast.StarExpr)
	return ok && isService(element.X)
}

// TestEveryServiceIsListed finds services that are missing where the agent lists them.
func TestEveryServiceIsListed(t *testing.T) {
	all := sources(t)
	found := apis(all)
	require.Subset(t, found, map[string]bool{"server/compute/api": true, "server/identity/api": true,
		"server/image/api": true, "server/native": true, "server/placement/api": true})
	const list = "command/agent/apis/apis.go"
	i := slices.IndexFunc(all, func(s *source) bool { return s.path == list })
	require.GreaterOrEqual(t, i, 0, "%s has moved", list)
	report(t, missing(found, all[i]), "The agent does not serve these APIs. Add them to Services in "+list+":")
}

// missing returns the APIs that a file does not import.
func missing(apis map[string]bool, list *source) (findings []string) {
	for dir := range apis {
		if !slices.Contains(ours(list), dir) {
			findings = append(findings, dir)
		}
	}
	slices.Sort(findings)
	return findings
}

func TestPlantedServices(t *testing.T) {
	const imports = "import \"" + module + "/server/httpapi\"\n"
	found := apis([]*source{
		plant(t, "server/a/api/a.go", "package api\n"+imports+"var s = &httpapi.Service{FollowsPolicy: true}"),
		plant(t, "server/b/b.go", "package b\n"+imports+"var s = []*httpapi.Service{{Name: \"b\"}}"),
		plant(t, "server/c/c.go", "package c\n"+imports+"var s []*httpapi.Service"),
	})
	require.Equal(t, map[string]bool{"server/a/api": true, "server/b": true}, found)
	list := plant(t, "command/agent/http.go", "package agent\nimport _ \""+module+"/server/c\"")
	require.Equal(t, []string{"server/a/api", "server/b"}, missing(found, list))
}
