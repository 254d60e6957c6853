package api

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestDataOfAnEncryptedImageIsForHostsOnly(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	const id, key = "aaaaaaaa-0000-4000-8000-000000000002", "the-key"
	const path = "/v2/images/" + id
	c.core.Write(func(tx *state.Txn) {
		images.PutImageWithKey(tx, &images.Image{ID: id, ProjectID: "p1", Visibility: "private",
			Status: images.ImageQueued, DiskFormat: "raw", ContainerFormat: "bare"}, []byte(key))
	})
	const refusal = "only from the host"
	c.put(member, id, []byte("data")).want(t, http.StatusConflict, refusal)
	c.stage(member, id, []byte("data")).want(t, http.StatusConflict, refusal)
	c.doImport(member, id, `{"method": {"name": "glance-direct"}}`).want(t, http.StatusConflict, refusal)

	require.NoError(t, fsmtest.Propose(c.core, images.ImageFinish, &images.ImageFinishRequest{ID: id, SHA512: "x"}))
	changed := c.patch(member, id, `[{"op": "add", "path": "/hw_ephemeral_encryption", "value": "false"}]`)
	require.NotContains(t, string(changed.want(t, http.StatusOK).body), key)
	for _, token := range []string{member, admin} {
		c.get(token, path+"/file").want(t, http.StatusForbidden, "cannot be downloaded")
	}
}
