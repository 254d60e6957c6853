package api

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
)

const volumeImage = "aaaaaaaa-0000-4000-8000-000000000001"

func TestOnlyAdministratorsKnowOfTheDataOfABackup(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	hosts := volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
	require.NoError(t, hosts.AddHost("h", "z"))
	require.NoError(t, fsmtest.Propose(c.core, volumes.VolumeCreate, &volumes.CreateRequest{
		Spec: volumes.Spec{ID: "v", ProjectID: "p1", TypeID: volumes.DefaultTypeID, SizeGiB: 1}}))
	require.NoError(t, hosts.Finish())
	require.NoError(t, fsmtest.Propose(c.core, volumes.BackupCreate, &volumes.BackupCreateRequest{
		Action: volumes.Action{VolumeID: "v"}, Backup: volumes.Backup{ID: volumeImage}}))
	require.NoError(t, hosts.Finish())

	const path, hidden = "/v2/images/" + volumeImage, "/v2/images?os_hidden=true"
	c.policy(`{"get_image": "", "download_image": "", "modify_image": "", "delete_image": ""}`)
	for _, token := range []string{member, other} {
		c.get(token, path).want(t, http.StatusNotFound)
		c.get(token, path+"/file").want(t, http.StatusNotFound)
		c.patch(token, volumeImage, `[{"op":"replace","path":"/protected","value":false}]`).want(t, http.StatusNotFound)
		c.do(token, http.MethodDelete, path, nil).want(t, http.StatusNotFound)
		require.Empty(t, c.get(token, hidden).json(t)["images"])
	}
	require.Empty(t, c.get(admin, "/v2/images").json(t)["images"])
	require.Len(t, c.get(admin, hidden).json(t)["images"], 1)
	c.do(admin, http.MethodDelete, path, nil).want(t, http.StatusForbidden)
	require.Zero(t, images.GetImageUsage(c.core.Stale(), "p1")["image_count_total"])
}

// The image of an instance that boots from a volume is active, and has no data.
func TestImageWithoutData(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	c.seed(images.Image{ID: volumeImage, ProjectID: "p1", Visibility: "private", Status: images.ImageActive})
	const path = "/v2/images/" + volumeImage
	require.EqualValues(t, 0, c.get(member, path).want(t, http.StatusOK).json(t)["size"])
	a := c.get(member, path+"/file").want(t, http.StatusOK)
	require.Empty(t, a.body)
	require.NotContains(t, a.Header, "Content-Md5", "clients would compare it with the data")
	require.Empty(t, blob.Missing(c.core.Stale(), c.blobs.Store))
	c.do(member, http.MethodDelete, path, nil).want(t, http.StatusNoContent)
}
