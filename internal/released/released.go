// Package released gives tests the latest release, whose programs and data must keep working. The file
// commit names it.
package released

import (
	_ "embed"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

//go:embed commit
var commit string

// Commit returns the hash of the latest release.
func Commit() string { return strings.TrimSpace(commit) }

// File returns a file of the latest release, by its path from the top of the checkout.
func File(t testing.TB, path string) string {
	t.Helper()
	Need(t, Commit())
	text, err := exec.Command("git", "show", Commit()+":"+path).Output()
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
