package agent

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// A client executes the steps of EC2's CreateImage, for a local disk and for a root volume.
func TestSnapshotWithReboot(t *testing.T) {
	t.Parallel()
	r := startAgent(t, "")
	var image structs.ImageID
	for img := range images.Images(r.server.Stale()) {
		image = img.ID
	}
	for root, want := range map[string][]instances.StepName{
		`"imageRef": "` + string(image) + `"`: {instances.StepStop, instances.StepSnapshot, instances.StepStart,
			instances.StepUpload},
		`"block_device_mapping_v2": [{"source_type": "blank", "destination_type": "volume", "volume_size": 1,
			"boot_index": 0}]`: {instances.StepStop, instances.StepAwaitSnapshots, instances.StepStart},
	} {
		got := r.request("POST /compute/v2.1/servers", `{"server": {"name": "vm", "flavorRef": "1", `+root+`}}`,
			r.tokenOf("demo"))
		require.Equal(t, http.StatusAccepted, got.status, got.body)
		var created struct {
			Server struct{ ID structs.InstanceID }
		}
		require.NoError(t, json.Unmarshal([]byte(got.body), &created))
		var ins *instances.Instance
		runs := func() bool {
			ins = instances.GetInstance(r.server.Stale(), created.Server.ID)
			return ins.VM == instances.VMActive && ins.Power == instances.PowerRunning && ins.OperationID == ""
		}
		require.Eventually(t, runs, timeout, 10*time.Millisecond)

		owner := policy.Caller{Authenticated: true, UserID: ins.UserID, ProjectID: ins.ProjectID,
			Roles: []string{"member", "reader"}}
		made, err := r.ec2.Compute.Snapshot(t.Context(), owner, ins.ID, compute.SnapshotSpec{Name: "i", Reboot: true})
		require.NoError(t, err)
		require.Eventually(t, runs, timeout, 10*time.Millisecond)
		var executed []instances.StepName
		for op := range instances.OperationsOfInstance(r.server.Stale(), ins.ID) {
			for _, record := range op.History {
				if op.Kind == instances.OpSnapshot {
					executed = append(executed, record.Step)
				}
			}
		}
		require.Equal(t, want, executed)
		require.Equal(t, images.ImageActive, images.GetImage(r.server.Stale(), made).Status)
	}
}
