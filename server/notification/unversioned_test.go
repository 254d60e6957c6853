package notification

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestUnversionedEventsInTheLog(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	h.settings.NotifyOnStateChange = NoUpdates
	h.script("host keypair create attach_volume lock unlock rebuild host2 resize confirmResize")
	var log strings.Builder
	w := &worker{cfg: &Config{}, route: Route{Format: Unversioned, Events: []string{"compute.*"},
		Sink: NewLog("all", hclog.New(&hclog.LoggerOptions{Output: &log, JSONFormat: true}))}}
	require.True(t, w.deliver(t.Context(), h.sent))
	var events []string
	sent := map[string]Notification{}
	for line := range strings.Lines(log.String()) {
		var entry struct{ Body string }
		var n Notification
		must(t, json.Unmarshal([]byte(line), &entry))
		must(t, json.Unmarshal([]byte(entry.Body), &n))
		name := strings.TrimPrefix(n.EventType, "compute.instance.")
		events, sent[name] = append(events, name), n
	}
	require.Subset(t, events, strings.Fields(`create.start create.end volume.attach rebuild.scheduled exists
		resize.prep.start resize.end finish_resize.end resize.confirm.end`))
	require.NotContains(t, events, "lock")

	created := sent["create.end"]
	require.Equal(t, "compute.compute", created.PublisherID)
	require.NotEqual(t, h.last("instance.create.end").MessageID, created.MessageID)
	require.Subset(t, created.Payload, map[string]any{"instance_id": string(h.id), "tenant_id": "p", "user_id": "u",
		"instance_type": "test_flavor", "instance_flavor_id": "f", "vcpus": 1.0, "memory_mb": 512.0, "root_gb": 1.0,
		"disk_gb": 1.0, "state": "active", "deleted_at": "", "host": "compute",
		"image_meta": map[string]any{"architecture": "x86_64", "base_image_ref": "image"}})
	require.NotEmpty(t, created.Payload["launched_at"])
	require.Equal(t, "2012-10-01T00:00:00Z", sent["exists"].Payload["audit_period_beginning"])
	require.Equal(t, "v", sent["volume.attach"].Payload["volume_id"])
}
