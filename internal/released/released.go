// Package released gives tests the releases. The data of all of them must stay readable, and the
// programs of the latest must keep working. The file commits lists them, the oldest first.
package released

import (
	_ "embed"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

//go:embed commits
var commits string

// Commits returns the hashes of all releases, the oldest first.
func Commits() []string { return strings.Fields(commits) }

// Latest returns the hash of the latest release.
func Latest() string { return Commits()[len(Commits())-1] }

// File returns a file of a release, by its path from the top of the checkout.
func File(t testing.TB, commit, path string) string {
	t.Helper()
	Need(t, commit)
	text, err := exec.Command("git", "show", commit+":"+path).Output()
	require.NoError(t, err, path)
	return string(text)
}

// Need ends the test as testtool.Missing does if the checkout lacks a commit.
func Need(t testing.TB, commit string) {
	t.Helper()
	if exec.Command("git", "cat-file", "-e", commit).Run() != nil {
		testtool.Missing(t, "this checkout lacks commit "+commit+": run git fetch --unshallow")
	}
}
