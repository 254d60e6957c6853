package native

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func TestHistoryKeepsADay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		core, history := coretest.New(), &History{}
		h, err := httpapi.NewHandler(core, Services(Options{History: history}), httpapi.Options{Auth: &fakeAuth{}})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go history.Run(ctx, core)
		time.Sleep(25*time.Hour + time.Second)
		host := core.AddHost("node1")
		change(core, "host_usages", nil, &instances.HostUsage{HostID: host.ID,
			Used: instances.Resources{VCPUs: 3, MemoryMiB: 64}})
		change(core, "instances", nil, &instances.Instance{ID: "a", VM: instances.VMError})
		change(core, "instances", nil, &instances.Instance{ID: "b", VM: instances.VMActive})
		time.Sleep(time.Minute)
		var answer struct{ Points []api.HistoryPoint }
		require.NoError(t, json.Unmarshal(serve(h, "/v1/history", "").Body.Bytes(), &answer))
		require.Len(t, answer.Points, 1440)
		row, at := hostRow(core.Stale(), host), time.Now().Unix()-1
		require.Equal(t, []api.HistoryPoint{{At: at - 60}, {At: at, Instances: 2, Errors: 1, HostsUp: 1,
			VCPUs: row.VCPUs, VCPUsClaimed: 3, MemoryMiB: row.MemoryMiB, MemoryClaimedMiB: 64}}, answer.Points[1438:])
	})
}
