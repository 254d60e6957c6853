// Package testtool ends tests whose tools are missing, or that are too slow for -short.
package testtool

import (
	"os"
	"os/exec"
	"testing"
)

// Missing skips a test, because this machine lacks what why names. With KILONOVA_TEST_LIBVIRT=1, as
// in CI, the test fails, so that no test is skipped there unseen.
func Missing(t testing.TB, why string) {
	t.Helper()
	if os.Getenv("KILONOVA_TEST_LIBVIRT") == "1" {
		t.Fatal("KILONOVA_TEST_LIBVIRT=1, and the test cannot run: " + why)
	}
	t.Skip(why)
}

// Slow skips a test under -short, as in `make test`. It is for tests that start other projects' daemons
// or Python, or that need many seconds of processor time.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
}

// Need ends the test as Missing does unless the programs are installed.
func Need(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			Missing(t, err.Error())
		}
	}
}
