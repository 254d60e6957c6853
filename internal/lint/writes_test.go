package lint

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// nativeWrites has the commands that handlers in server/native still apply, once for each use. It may only shrink.
var nativeWrites = []string{
	"admission.TokenRevoke",
	"commands.HostDelete",
	"commands.OperationCancel",
	"commands.OrphanAdopt",
	"commands.OrphanRemove",
	"identities.IdentityUpsert",
	"images.CertificateDelete",
	"networks.DNSZoneSet",
	"networks.DNSZoneSet",
	"networks.ProviderRuleDelete",
	"volumes.VolumeRecover",
}

// TestHandlersDoNotWriteState finds HTTP handlers that apply commands to the replicated state.
// Jobs, EC2 and other callers in Go could not do the same without a request.
func TestHandlersDoNotWriteState(t *testing.T) {
	var findings []string
	excused := slices.Clone(nativeWrites)
	for _, s := range sources(t) {
		if s.test || !handlers(s.dir()) {
			continue
		}
		for _, p := range proposals(s) {
			i := slices.IndexFunc(excused, func(command string) bool { return strings.HasSuffix(p, " "+command) })
			if i >= 0 && s.dir() == "server/native" {
				excused = slices.Delete(excused, i, i+1)
			} else {
				findings = append(findings, p)
			}
		}
	}
	report(t, excused, "No handler applies these any more. Remove them from nativeWrites:")
	report(t, findings, "Handlers decode, call the service and encode. Move the command to a method of the service, "+
		"which takes a context and a policy.Caller:")
}

// handlers reports whether a directory has the HTTP handlers of a service. Packages named apitest
// prepare the state for tests.
func handlers(dir string) bool {
	if dir == "server/native" {
		return true
	}
	parts := strings.Split(dir, "/")
	return parts[0] == "server" && slices.Contains(parts, "api") && parts[len(parts)-1] != "apitest"
}

// proposals returns the uses of Propose and ProposeIndex, by which all commands are committed.
func proposals(s *source) (findings []string) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		if f, ok := n.(*ast.SelectorExpr); ok && (f.Sel.Name == "Propose" || f.Sel.Name == "ProposeIndex") {
			findings = append(findings, at(f)+" applies "+types.ExprString(f.X))
		}
		return true
	})
	return findings
}

func TestPlantedWrites(t *testing.T) {
	s := plant(t, "server/identity/api/planted.go", `package api

func create(r *httpapi.Request) (any, error) {
	_, err := identities.RegionWrite.Propose(r.Context(), r.Core, &identities.RegionWriteRequest{})
	return nil, err
}
`)
	require.Equal(t, []string{"server/identity/api/planted.go:4:12 applies identities.RegionWrite"}, proposals(s))
	require.True(t, handlers("server/identity/api"))
	require.True(t, handlers("server/compute/api/legacy"))
	require.False(t, handlers("server/identity"))
	require.False(t, handlers("server/compute/api/apitest"))
}
