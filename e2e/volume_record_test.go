//go:build e2e

package e2e

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// TestBackupRecordsOutliveARestore brings back, with the stock client, the backups of an encrypted volume that
// are newer than the restored state.
func TestBackupRecordsOutliveARestore(t *testing.T) {
	testtool.Need(t, "openstack")
	t.Parallel()
	g, _ := startGuide(t, fleetSpec{clients: 1, lease: time.Minute,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" }, clientFile: func(int) string { return "" }})
	first, last := g.servers[0], g.servers[2]
	available := func(n string) {
		g.await(first, `list=$(openstack volume backup list -f value); test $(grep -cw available <<<"$list") = `+n)
	}
	g.await(first, "test $(kilonova operator root-key status | grep -c ' 1-') = 3")
	g.run(first, `openstack volume type create --encryption-provider luks --encryption-control-location front-end secret
		echo 'a long passphrase' >passphrase
		kilonova operator snapshot save -passphrase-file passphrase saved
		kilonova volume create -size 1 -type secret data
		openstack volume backup create --name monday data`)
	available("1")
	g.run(first, "openstack volume backup create --incremental --name tuesday data")
	available("2")
	g.run(first, `for name in monday tuesday; do openstack volume backup record export -f value $name >$name; done`)

	const files = "find /var/lib/kilonova/server/images/sha512 -type f"
	stored := g.run(first, files+" | sort")
	g.run(first, "kilonova operator snapshot restore -passphrase-file passphrase saved")
	g.run(first, files+" -exec touch -d '2 hours ago' {} +")
	first.restart()                                                      // its first repair comes at once
	g.await(first, "kilonova operator unknown-data list | grep images@") // not every server has a copy yet
	available("0")
	require.Subset(t, strings.Fields(g.run(first, files)), strings.Fields(stored))

	g.await(last, "kilonova instance status kept")
	g.run(last, "for name in monday tuesday; do openstack volume backup record import $(cat $name); done")
	available("2")
	g.awaitRegistrations(2)
	id := strings.TrimSpace(g.run(first, "openstack volume backup show -f value -c id tuesday"))
	_, err := g.cloud.send(http.MethodPost, volumeURL(g.cloud)+"backups/"+id+"/restore",
		`{"restore": {"name": "back"}}`)
	require.NoError(t, err)
	g.awaitCLI("available", "{{.status}}", "volume", "status", "back")
}
