package agent

import (
	"encoding/json"
	"net/http"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The test counts the allocations of server and client until an instance is active. A feature that the request
// does not use must add none. It is not parallel, because the count covers the whole process.
func TestCreateAllocatesLittle(t *testing.T) {
	const most = 2600 // a tenth above the present count
	if info, _ := debug.ReadBuildInfo(); slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector empties pools at random")
	}
	r := startAgent(t, "")
	token := r.tokenOf("demo")
	create := func() uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := r.request("POST /compute/v2.1/servers", `{"server": {"name": "vm", "flavorRef": "1",
			"block_device_mapping_v2": [{"source_type": "blank", "destination_type": "volume", "volume_size": 1,
			"boot_index": 0}]}}`, token)
		require.Equal(t, http.StatusAccepted, got.status, got.body)
		var answer struct {
			Server struct{ ID structs.InstanceID }
		}
		require.NoError(t, json.Unmarshal([]byte(got.body), &answer))
		require.Eventually(t, func() bool {
			return instances.GetInstance(r.server.Stale(), answer.Server.ID).VM == instances.VMActive
		}, testwait.Timeout, 50*time.Millisecond)
		runtime.ReadMemStats(&after)
		return after.Mallocs - before.Mallocs
	}
	// Periodic work and first uses only add to a count, so the least is that of the create.
	var counts []uint64
	for range 10 {
		counts = append(counts, create())
	}
	require.LessOrEqual(t, slices.Min(counts), uint64(most), "%d", counts)
}
