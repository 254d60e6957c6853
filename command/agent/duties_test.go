//go:build unix

package agent

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

func TestFailingDutyShowsInStatusAndMetrics(t *testing.T) {
	t.Parallel()
	r := startAgent(t, fmt.Sprintf(`server {
		dns {
			rfc2136 "closed" {
				address  = %q
				zones    = ["example.org"]
				key_name = "kilonova"
				secret   = "aHVudGVyMg=="
			}
		}
	}`, testport.Reserve(t)))
	admin := r.tokenOf("admin")
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		var self api.Self
		require.NoError(t, json.Unmarshal([]byte(r.request("GET /v1/agent/self", "", admin).body), &self))
		for _, d := range self.Duties {
			if d.Name == "dns-0" {
				require.Contains(t, d.LastError, "rfc2136 closed: ")
			} else {
				require.Empty(t, d.LastError, d.Name)
			}
		}
		metrics := r.request("GET /v1/metrics", "", admin).body
		for _, sample := range []string{`duty_failing{duty="dns-0"} 1`, `jobs{goal="running"} 0`, "objects_lost 0",
			"backup_timestamp_seconds 0", "leases_awaited 0"} {
			require.Contains(t, metrics, "\nkilonova_"+sample+"\n")
		}
	}, testwait.Timeout, 50*time.Millisecond)
	require.JSONEq(t, `{"objects": []}`, r.request("GET /v1/operator/lost-objects", "", admin).body)
}
