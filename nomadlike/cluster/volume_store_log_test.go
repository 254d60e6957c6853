package cluster

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestStoreThatGoesDownIsLoggedOnce(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	h := core.AddHost("h1")
	hosts := volumestest.Hosts{Proposer: core, State: core.Stale}
	require.NoError(t, hosts.AddStore(h.ID))
	up := core.Stale()
	require.NoError(t, proposeStatus(t.Context(), core,
		[]instances.HostStatusChange{{HostID: h.ID, Epoch: h.Epoch, Status: instances.HostDown}}))
	var log strings.Builder
	l := &storeLog{logger: hclog.New(&hclog.LoggerOptions{Output: &log, DisableTime: true})}
	for _, r := range []state.Reader{up, core.Stale(), core.Stale(), up, up} {
		l.state = func() state.Reader { return r }
		require.NoError(t, l.run(t.Context()))
	}
	require.Equal(t, `[WARN]  volume store is down: host=h1 store=local reason="its host is down"
[INFO]  volume store is up: host=h1 store=local
`, log.String())
}
