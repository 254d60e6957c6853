//go:build linux

package libvirt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestVolumeUsage(t *testing.T) {
	b := realBed(t)
	root, data := b.rootVolume(t), b.blankVolume(t, "vdb")
	h, spec := b.host(t, nil), b.spec(t, "usage")
	spec.Image, spec.MemoryMiB, spec.Volumes = nil, 128, []driver.Volume{root.Volume, data.Volume}
	h.create(spec)
	logIn(t, h.Driver, spec.InstanceID).require("dd if=/dev/zero of=/dev/vdb bs=4096 count=5 oflag=direct")
	all, err := h.VolumeUsage(t.Context())
	require.NoError(t, err)
	byVolume := map[string]*driver.VolumeUsage{}
	for _, u := range all {
		byVolume[u.VolumeID] = u
	}
	require.Positive(t, byVolume[root.ID].ReadBytes)
	require.Equal(t, spec.InstanceID, byVolume[data.ID].InstanceID)
	require.EqualValues(t, 5*4096, byVolume[data.ID].WriteBytes)
	require.EqualValues(t, 5, byVolume[data.ID].WriteRequests)
}
