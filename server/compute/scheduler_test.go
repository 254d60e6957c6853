package compute_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

func TestRebuildKeepsImagesIsolated(t *testing.T) {
	t.Parallel()
	const secret = "80a599e0-31e7-49b7-b260-868f441e862b"
	s, core := newService(t)
	_, err := images.ImageUpsert.Propose(t.Context(), core, &images.ImageUpsertRequest{Create: true,
		Image: images.Image{ID: secret, Status: images.ImageActive, Visibility: "public", Size: 1}})
	require.NoError(t, err)
	created, err := s.Create(t.Context(), member, spec)
	require.NoError(t, err)
	rebuild := func(image string, isolatedHosts ...string) error {
		core.Drive(nil)
		core.Write(func(tx *state.Txn) {
			next := *settings.GetClusterSettings(tx)
			next.IsolatedImages, next.IsolatedHosts = []string{secret}, isolatedHosts
			settings.PutClusterSettings(tx, &next)
		})
		return s.Rebuild(t.Context(), member, created.IDs[0], compute.RebuildSpec{ImageID: image})
	}
	err = rebuild(secret, "host-2")
	require.ErrorContains(t, err, "the image runs only on isolated hosts")
	require.Equal(t, structs.KindInvalid, structs.KindOf(err))
	require.NoError(t, rebuild(spec.ImageID, "host-1"), "it keeps its image")
	require.NoError(t, rebuild(secret, "host-1"))
	require.ErrorContains(t, rebuild(spec.ImageID, "host-1"), "the host runs only isolated images")
}
