package api_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestEncryptedLocalDisks(t *testing.T) {
	t.Parallel()
	c, img := hardwareCloud(t, map[string]map[string]string{"plain": nil, "tpm": {"hw:tpm_version": "2.0"},
		"secret": {"hw:ephemeral_encryption": "True"}})
	c.says(400, "none has the trait COMPUTE_EPHEMERAL_ENCRYPTION", "alice", "2.104", "POST", "/servers",
		map[string]any{"server": map[string]any{"name": "vm", "flavorRef": "secret", "imageRef": img, "networks": "none"}})
	c.Core.Write(func(tx *state.Txn) {
		h := instances.HostByName(tx, "host-1").Copy()
		h.Traits = []string{"COMPUTE_EPHEMERAL_ENCRYPTION", "COMPUTE_SECURITY_TPM_2_0"}
		instances.PutHost(tx, h)
	})
	boot := func(flavor string) (action, key string) {
		id := c.boot("alice", map[string]any{"imageRef": img, "flavorRef": flavor})
		return "/servers/" + id + "/action", string(volumes.InstanceKey(c.Core.Stale(), structs.InstanceID(id)))
	}
	plain, none := boot("plain")
	_, tpmKey := boot("tpm")
	secret, key := boot("secret")
	require.Equal(t, []int{0, 64, 64}, []int{len(none), len(tpmKey), len(key)})
	require.NotEqual(t, tpmKey, key)

	for body, want := range map[string]string{
		`{"suspend": null}`:              "saved memory",
		`{"shelve": null}`:               "an image of it",
		`{"createImage": {"name": "i"}}`: "an image of it",
		`{"createBackup": {"name": "i", "backup_type": "daily", "rotation": 1}}`: "an image of it",
		`{"resize": {"flavorRef": "plain"}}`:                                     "on or off",
	} {
		c.says(409, want, "alice", "2.104", "POST", secret, body)
	}
	asks := c.addImage(images.Image{Properties: map[string]string{"hw_ephemeral_encryption": "true"}}).ID
	c.says(409, "on or off", "alice", "2.104", "POST", plain, `{"resize": {"flavorRef": "secret"}}`)
	c.says(409, "on or off", "alice", "2.104", "POST", plain, fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, asks))
	c.says(202, "", "alice", "2.104", "POST", secret, fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, asks))
}
