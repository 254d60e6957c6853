//go:build e2e

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Real clients give up the steps of cancelled operations, and move the guests of a drained host.
func TestMaintenance(t *testing.T) {
	t.Parallel()
	hangs := `plugin "fake" {
		config { latency = { reboot = "10m", export_disks = "10m" } }
	}
	`
	g, _ := startGuide(t, fleetSpec{clients: 2, lease: time.Minute,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return hangs }})
	a := g.servers[0]
	g.run(a, "kilonova config validate /etc/kilonova")
	for _, c := range []struct{ command, step string }{{"migrate", "export"}, {"reboot", "reboot"}} {
		g.run(a, "kilonova instance "+c.command+" -detach kept")
		g.await(a, "kilonova operation list -running -t '{{range .}}{{.step}}{{end}}' | grep -x "+c.step)
		require.Contains(t, g.run(a, "kilonova operation cancel "+
			"$(kilonova operation list -running -t '{{range .}}{{.id}}{{end}}')"), "cancelled it\n")
	}
	host := strings.TrimSpace(g.run(a, "kilonova instance status kept -t '{{.host}}'"))
	require.Regexp(t, `kept +client-\d +live`, g.run(a, "kilonova host drain -no-restart "+host))
	g.await(a, "kilonova instance run -dry-run -flavor flavor-test -image test new | grep 'fits on 1 of 2'")
	require.Contains(t, g.run(a, "tar -xzOf $(kilonova operator debug)"), "kilonova_raft_applied_index")
}
