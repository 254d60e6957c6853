package command

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestServiceNeedsWindows(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("the commands would change this machine")
	}
	for _, verb := range []string{"install", "remove", "reload", "run"} {
		r := run(t, "service", verb)
		require.Equal(t, ExitFailed, r.code, verb)
		require.Contains(t, r.err, "needs Windows")
	}
}

func TestJoinRefusesBadMappings(t *testing.T) {
	t.Parallel()
	for _, mappings := range [][2]string{{"a=b", "a=c"}, {"a=b", "c"}, {"a=b", "=c"}, {"a=b", "c="}} {
		r := run(t, "join", "-bridge-mapping", mappings[0], "-bridge-mapping", mappings[1], "TOKEN")
		require.Equal(t, ExitUsage, r.code)
		require.Contains(t, r.err, "want PHYSICAL=BRIDGE")
	}
}
