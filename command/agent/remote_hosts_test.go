package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/cli"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// runRemoteHosts runs a client with the data in dir until its hosts have registered and answered a call of
// the server. It returns the error of its start.
func (r *rigged) runRemoteHosts(dir, token string, hosts ...string) error {
	file := configtest.WriteFile(r.T, r.TempDir(), "a.hcl", fmt.Sprintf(`
		name       = "rack"
		join_token = %q
		client { drivers = ["fake"] }`, token))
	set, flags := config.NewFlagSet()
	require.NoError(r, set.Parse([]string{"-client", "-config", file, "-data-dir", dir, "-bind", "127.0.0.1",
		"-http-addr", testport.Reserve(r.T), "-rpc-addr", testport.Reserve(r.T), "-serf-addr", testport.Reserve(r.T)}))
	conf, err := config.Load(*flags)
	require.NoError(r, err)
	conf.Client.Hosts = hosts // Load wants another driver for them
	a := newAgent(conf, cli.NewMockUi(), r.log)
	defer a.stop()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	if err := a.start(ctx); err != nil {
		return err
	}
	for _, name := range hosts {
		require.Eventually(r, func() bool {
			h := instances.HostByName(r.server.Stale(), name)
			if h == nil || h.RPCAddr != a.rpcAddr || !h.DriverHealthy {
				return false
			}
			_, err := r.server.HostUptime(r.Context(), h.ID)
			return err == nil
		}, timeout, 5*time.Millisecond, name)
	}
	return nil
}

func TestRemoteHostsWithTLS(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	r, dir := startSecure(t, "verify_host_id = true"), t.TempDir()
	token := func(host structs.HostID) string {
		_, text, err := r.member.CreateToken(t.Context(), false, host, time.Hour)
		require.NoError(t, err)
		return text
	}
	require.NoError(t, r.runRemoteHosts(dir, token(""), "m1", "m2"))
	require.ErrorContains(t, r.runRemoteHosts(dir, "", "m1", "m2", "m3"), "client.hosts has changed")
	require.NoError(t, r.runRemoteHosts(dir, token(""), "m2", "m3"))

	gone := instances.HostByName(r.server.Stale(), "m1")
	_, err := commands.HostStatus.Propose(t.Context(), r.server, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: gone.ID, Epoch: gone.Epoch, Status: instances.HostDown}}})
	require.NoError(t, err)
	_, err = commands.HostDelete.Propose(t.Context(), r.server, &instances.HostDeleteRequest{HostID: gone.ID})
	require.NoError(t, err)
	require.NoError(t, r.runRemoteHosts(dir, "", "m3", "m2"), "the others are not locked out")

	require.NoError(t, os.RemoveAll(filepath.Join(dir, "pki")))
	once := token(instances.HostByName(r.server.Stale(), "m2").ID)
	require.ErrorContains(t, r.runRemoteHosts(dir, once, "m2", "m3", "m4"), "only for host")
	require.NoError(t, r.runRemoteHosts(dir, once, "m2", "m3"))
}
