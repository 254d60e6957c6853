package agent

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

func TestVolumeUsageReachesTheLog(t *testing.T) {
	t.Parallel()
	r := startAgent(t, `server {
		notifications {
			volume_usage_interval = "1s"
			log "meters" { format = "unversioned" }
		}
	}`)
	got := r.request("POST /compute/v2.1/servers", `{"server": {"name": "vm", "flavorRef": "1",
		"block_device_mapping_v2": [{"source_type": "blank", "destination_type": "volume", "volume_size": 1,
		"boot_index": 0}]}}`, r.tokenOf("demo"))
	require.Equal(t, http.StatusAccepted, got.status, got.body)
	log := ""
	for _, event := range []string{"compute.instance.create.end", "volume.usage"} {
		require.Eventually(t, func() bool {
			log += r.log.take()
			return strings.Contains(log, "event_type="+event)
		}, testwait.Timeout, 50*time.Millisecond, event)
	}
}
