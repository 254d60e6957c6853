package lint

import (
	"go/ast"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClientsHaveARuleForRedirects(t *testing.T) {
	var findings []string
	for _, s := range sources(t) {
		forTests := s.test || strings.Contains(path.Base(s.dir()), "test") || s.dir() == "bench"
		// These two set the rule on a client that they did not make.
		if !forTests && s.dir() != "api" && s.dir() != "server/external/serviceuser" {
			findings = append(findings, uncheckedClients(s)...)
		}
	}
	report(t, findings, "Tokens and passwords follow redirects to any server. Use an http.Client whose "+
		"CheckRedirect is redirect.Check or stricter, or server/external/serviceuser:")
}

// uncheckedClients returns the HTTP clients that follow every redirect.
func uncheckedClients(s *source) (findings []string) {
	isCheck := func(e ast.Expr) bool {
		field, ok := e.(*ast.KeyValueExpr)
		return ok && types.ExprString(field.Key) == "CheckRedirect"
	}
	defaults := []string{"http.DefaultClient", "http.Get", "http.Post", "openstack.NewClient",
		"openstack.AuthenticatedClient"}
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CompositeLit:
			if selects(n.Type, "http", "Client") && !slices.ContainsFunc(n.Elts, isCheck) {
				findings = append(findings, at(n))
			}
		case *ast.SelectorExpr:
			if slices.Contains(defaults, types.ExprString(n)) {
				findings = append(findings, at(n))
			}
		}
		return true
	})
	return findings
}

func TestPlantedClients(t *testing.T) {
	s := plant(t, "server/planted.go", `package server

var a = http.Client{CheckRedirect: redirect.Check}
var b = http.Client{Timeout: 1}
var c = http.DefaultClient
`)
	require.Equal(t, []string{"server/planted.go:4:9", "server/planted.go:5:9"}, uncheckedClients(s))
}
