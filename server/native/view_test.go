package native

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

func TestViewsLeaveOutWhatTheyDoNotKnow(t *testing.T) {
	t.Parallel()
	op := &instances.Operation{VIFEvents: make([]instances.VIFEvent, 1), Progress: steps.Progress{HostID: "h",
		History: make([]steps.Record, 1), CreatedAt: structs.TimeOf(time.Unix(1, 0))}}
	text, err := json.Marshal([]any{viewHost(&instances.Host{}), viewVolume(&volumes.Volume{}),
		instanceView{Operation: viewOperation(op, false)}})
	require.NoError(t, err)
	require.NotRegexp(t, `"(capacity|used|instances|building|hardware|network|type|health|attachments)"`, string(text))
	require.NotRegexp(t, `"(host_id|error_kind)"`, string(text))
	require.Contains(t, string(text), `"created_at":"1970-01-01T00:00:01.000000000Z","updated_at":""`)
}
