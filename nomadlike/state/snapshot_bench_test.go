package state_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// BenchmarkLargeSnapshot measures the snapshot of 100,000 instances and its restore.
func BenchmarkLargeSnapshot(b *testing.B) {
	s := state.NewStore()
	for i := range 100 {
		tx := s.Begin(uint64(i + 1))
		for range 1000 {
			id, op := structs.InstanceID(uuid.NewString()), structs.OperationID(uuid.NewString())
			instances.PutInstance(tx, &instances.Instance{ID: id, ProjectID: "p", UserID: "u", Name: "web",
				Hostname: "web", VM: instances.VMActive, HostID: "h",
				Flavor:      instances.Flavor{ID: "1", VCPUs: 1, MemoryMiB: 2048, RootGiB: 20},
				ImageSHA512: fmt.Sprintf("%0128d", 1), UserData: make([]byte, 1024)})
			instances.PutOperation(tx, &instances.Operation{ID: op, InstanceID: id, Kind: instances.OpBuild,
				Progress: steps.Progress{Status: instances.OpSucceeded, History: make([]steps.Record, 3)}})
			instances.PutClaim(tx, &instances.Claim{InstanceID: id, HostID: "h", OperationID: op,
				Resources: instances.Resources{VCPUs: 1}})
		}
		tx.Commit()
	}
	for b.Loop() {
		var out bytes.Buffer
		require.NoError(b, s.Snapshot().Persist(&out))
		b.ReportMetric(float64(out.Len()>>20), "MiB")
		require.NoError(b, state.NewStore().Restore(&out))
	}
}
