package lint

import (
	"bytes"
	"go/ast"
	"regexp"
	"testing"
)

var (
	// waits matches helpers that poll until a deadline. They may sleep between two attempts.
	waits = regexp.MustCompile(`^(eventually|Eventually|waitFor|WaitFor|poll)`)
	// sleeps matches a line that only waits, and has no comment with the reason.
	sleeps = regexp.MustCompile(`^\s*(time\.Sleep|<-time\.After)\(.*\)$`)
)

func TestTestsDoNotSleep(t *testing.T) {
	var findings []string
	for _, s := range sources(t) {
		if !s.test || importNames(s)["synctest"] != "" {
			continue
		}
		lines := bytes.Split(s.text, []byte("\n"))
		ast.Inspect(s.file, func(n ast.Node) bool {
			if f, ok := n.(*ast.FuncDecl); ok && waits.MatchString(f.Name.Name) {
				return false
			}
			if _, ok := n.(*ast.ExprStmt); ok && sleeps.Match(lines[fileSet.Position(n.Pos()).Line-1]) {
				findings = append(findings, at(n))
			}
			return true
		})
	}
	report(t, findings, "Tests must not sleep: it is slow on fast machines and fails on slow ones. Wait for the "+
		"expected state with a deadline (require.Eventually, a channel, a blocking query), or use testing/synctest. "+
		"Helpers that poll until a deadline must be named eventually..., waitFor... or poll... A pause that is part "+
		"of the scenario needs its reason in a comment on its line:")
}
