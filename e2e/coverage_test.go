//go:build e2e

package e2e

import (
	"bytes"
	"net/http"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCoverage reads the counters of a build with -cover twice. Only the first archive has the request before it.
func TestCoverage(t *testing.T) {
	if !*long {
		t.Skip("builds a second binary; needs -long")
	}
	t.Parallel()
	run := func(stdin []byte, args ...string) string {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Stdin = bytes.NewReader(stdin)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	const module = "github.com/kilonova-cloud/kilonova"
	a := &agent{t: t, name: "dev", ip: nextNet() + ".1", dir: t.TempDir(), bin: filepath.Join(t.TempDir(), "kilonova")}
	run(nil, "go", "build", "-cover", "-covermode=atomic", "-coverpkg="+module+","+module+"/server/native",
		"-o", a.bin, module)
	a.args = []string{"-dev", "-driver", "fake", "-hosts", "0", "-data-dir", a.dir, "-bind", a.ip, "-name", a.name}
	a.start()
	t.Cleanup(a.cleanup)
	a.waitReady()

	admin := login(t, a.url(), "admin", "kilonova", "admin")
	require.NoError(t, admin.get(a.url()+"/v1/agent/members", new(any)))
	for _, want := range []string{`\smembers\s+[1-9]`, `\smembers\s+0\.0%`} {
		archive, err := admin.send(http.MethodPost, a.url()+"/v1/agent/coverage", "")
		require.NoError(t, err)
		dir := t.TempDir()
		run(archive, "tar", "-xC", dir)
		require.Regexp(t, want, run(nil, "go", "tool", "covdata", "func", "-i", dir))
	}
}
