package inventory

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func TestPurgeRemovesOrphansAndKeepsThePartsOfAUsedImage(t *testing.T) {
	t.Parallel()
	const kernel = "70a599e0-31e7-49b7-b260-868f441e862b"
	core := coretest.New()
	host := core.AddHost("host").ID
	core.Write(func(tx *state.Txn) {
		images.PutImage(tx, &images.Image{ID: kernel, ProjectID: "p"})
		images.PutImage(tx, &images.Image{ID: "disk", ProjectID: "p",
			Properties: map[string]string{"kernel_id": kernel}})
		instances.PutInstance(tx, &instances.Instance{ID: "user", ProjectID: "other", ImageID: "disk"})
		instances.PutInstance(tx, &instances.Instance{ID: "own", ProjectID: "p", Lifecycle: instances.NoDelete})
		instances.PutOrphan(tx, &instances.Orphan{HostID: host,
			Guest: instances.Guest{InstanceID: "lost", Origin: &instances.GuestOrigin{ProjectID: "p"}}})
	})
	_, err := Purge(t.Context(), core, policy.Caller{}, "p")
	require.NoError(t, err)
	require.NotNil(t, images.GetImage(core.Stale(), kernel))
	require.True(t, instances.GetInstance(core.Stale(), "own").Deleted())
	require.True(t, instances.GetOrphan(core.Stale(), "lost", host).Remove)
}
