package command

import (
	"testing"

	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/stretchr/testify/require"
)

// A killed upload leaves an image without data.
func TestRunPassesOverImageWithoutData(t *testing.T) {
	c := newNetworkCloud(t)
	conn, err := (&session{}).connect(t.Context())
	require.NoError(t, err)
	defer conn.provider.HTTPClient.CloseIdleConnections()
	glance, err := conn.image()
	require.NoError(t, err)
	left, err := images.Create(t.Context(), glance, images.CreateOpts{Name: "again"}).Extract()
	require.NoError(t, err)
	require.Contains(t, refused(t, "instance run -flavor 1 -image again one"), "image delete "+left.ID)

	c.upload("again")
	do(t, "instance run -flavor 1 -image again one")
	require.Contains(t, refused(t, "image delete again"), "2 images are named")
}
