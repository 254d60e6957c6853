//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestDashboardConsolesRealGuest boots a guest for website/ui/tests/consoles.guest.ts.
func TestDashboardConsolesRealGuest(t *testing.T) {
	t.Parallel()
	a := newLibvirtDev(t)
	a.configure("server {\n consoles { max_sessions_per_project = 2 }\n}\n")
	a.restart()
	a.waitReady()
	s := newStock(t, a, "kilonova-admin")
	s.run("image", "create", "--public", "--disk-format", "qcow2", "--file", guestImage(t), "mine")
	s.run("flavor", "create", "--ram", "128", "--disk", "1", "--vcpus", "1", "small")
	demo := newStock(t, a, "kilonova-demo")
	demo.run("server", "create", "--image", "mine", "--flavor", "small", "--wait", "guest")
	waitConsole(demo, "guest", 5*time.Minute, "the guest has booted", func(c string) bool {
		return strings.Contains(c, "KILONOVA-GUEST-READY")
	})
	bin, err := binary()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "../scripts/ui-tools", "playwright", "test", "--project=guest")
	cmd.Env = append(append(os.Environ(), s.env...), "KILONOVA_BIN="+bin, "KILONOVA_URL="+a.url())
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
