package notification

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPayloadsHaveAddresses(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host network create attach_interface attach_interface detach_interface stop host-down delete-at-once")
	const first, second = "192.168.1.1", "192.168.1.2"
	for event, want := range map[string][]any{
		"instance.create.end":             nil,
		"instance.interface_attach.start": {first},
		"instance.interface_attach.end":   {first, second},
		"instance.interface_detach.start": {first, second},
		"instance.interface_detach.end":   {second},
		"instance.power_off.end":          {second},
		"instance.delete.start":           {second},
		"instance.delete.end":             nil,
	} {
		var got []any
		for _, ip := range w.last(event).Payload[keyData].(map[string]any)["ip_addresses"].([]any) {
			data := ip.(map[string]any)[keyData].(map[string]any)
			require.Equal(t, "private", data["label"])
			got = append(got, data["address"])
		}
		require.Equal(t, want, got, event)
	}
}
