package api_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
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
		`{"shelve": null}`:               "upgrade the host",
		`{"createImage": {"name": "i"}}`: "upgrade the host",
		`{"createBackup": {"name": "i", "backup_type": "daily", "rotation": 1}}`: "upgrade the host",
		`{"resize": {"flavorRef": "plain"}}`:                                     "on or off",
	} {
		c.says(409, want, "alice", "2.104", "POST", secret, body)
	}
	asks := c.addImage(images.Image{Properties: map[string]string{"hw_ephemeral_encryption": "true"}}).ID
	c.says(409, "on or off", "alice", "2.104", "POST", plain, `{"resize": {"flavorRef": "secret"}}`)
	c.says(409, "on or off", "alice", "2.104", "POST", plain, fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, asks))
	c.says(202, "", "alice", "2.104", "POST", secret, fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, asks))
}

// encryptingCloud has one host, with an encrypted instance of alice.
func encryptingCloud(t *testing.T) (c *cloud, id string) {
	c = newCloud(t)
	c.Core.AddHost("host-1")
	c.setTraits("host-1", "COMPUTE_EPHEMERAL_ENCRYPTION", hardware.EncryptsImages)
	c.small()
	c.addFlavor(instances.Flavor{ID: "secret", Name: "secret", VCPUs: 1, MemoryMiB: 512, RootGiB: 1, Public: true,
		ExtraSpecs: map[string]string{"hw:ephemeral_encryption": "true"}})
	id = c.boot("alice", map[string]any{"imageRef": c.cirros().ID, "flavorRef": "secret"})
	return c, id
}

func (c *cloud) setTraits(host string, traits ...string) {
	c.Core.Write(func(tx *state.Txn) {
		h := instances.HostByName(tx, host).Copy()
		h.Traits = traits
		instances.PutHost(tx, h)
	})
}

// imageBy runs an action that makes an image, and returns the image's id.
func (c *cloud) imageBy(id, action string) structs.ImageID {
	c.act(202, "alice", "2.104", id, action)
	rd := c.Core.Stale()
	op := instances.GetOperation(rd, instances.GetInstance(rd, structs.InstanceID(id)).OperationID)
	apitest.Propose(c.TB, c.Core, images.ImageFinish, &images.ImageFinishRequest{ID: op.Args.NewImageID,
		DiskFormat: "qcow2", SHA512: "x", Size: 1})
	c.Core.Drive(nil)
	return op.Args.NewImageID
}

func TestKeyOfAnImageGoesWithIt(t *testing.T) {
	t.Parallel()
	c, id := encryptingCloud(t)
	key := func(image structs.ImageID) string { return string(images.Key(c.Core.Stale(), image)) }
	instanceKey := func(id string) string { return string(volumes.InstanceKey(c.Core.Stale(), structs.InstanceID(id))) }
	const backup = `{"createBackup": {"name": "i", "backup_type": "daily", "rotation": 1}}`
	rotated := c.imageBy(id, backup)
	keys := map[string]bool{instanceKey(id): true, key(rotated): true, key(c.imageBy(id, backup)): true}
	require.Empty(t, key(rotated))

	shelved := c.imageBy(id, `{"shelve": null}`)
	keys[key(shelved)] = true
	c.act(202, "alice", "2.104", id, `{"unshelve": null}`)
	c.Core.Drive(nil)
	require.Equal(t, "ACTIVE active <nil> 1", c.states(id))
	require.Empty(t, key(shelved))

	snapshot := c.imageBy(id, `{"createImage": {"name": "i"}}`)
	c.want(204, "alice", "2.104", "DELETE", "/servers/"+id, nil)
	c.Core.Drive(nil)
	child := c.boot("alice", map[string]any{"imageRef": snapshot}) // its flavor asks for no encryption
	keys[key(snapshot)], keys[instanceKey(child)] = true, true
	require.Len(t, keys, 6, "each image and instance has a key of its own")
	require.NotContains(t, keys, "")
	require.NotContains(t, string(c.want(200, "admin", "2.35", "GET", "/images/"+string(snapshot), nil).body),
		key(snapshot))
	c.want(204, "alice", "2.35", "DELETE", "/images/"+string(snapshot), nil)
	require.Empty(t, key(snapshot))
	require.NotEmpty(t, instanceKey(child))

	c.act(202, "alice", "2.104", child, `{"createImage": {"name": "i"}}`)
	var failed structs.ImageID
	c.Core.Drive(func(op *instances.Operation) string {
		failed = op.Args.NewImageID
		return "disk full"
	})
	require.NotEmpty(t, failed)
	require.Empty(t, key(failed))
}

func TestEncryptedImageReachesNoPlainDisk(t *testing.T) {
	t.Parallel()
	c, id := encryptingCloud(t)
	snapshot := c.imageBy(id, `{"createImage": {"name": "i"}}`)
	plain := c.boot("alice", map[string]any{"imageRef": c.cirros().ID})
	rebuild, rescue := fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, snapshot),
		fmt.Sprintf(`{"rescue": {"rescue_image_ref": %q}}`, snapshot)
	server := func(image structs.ImageID) map[string]any {
		return map[string]any{"server": map[string]any{"name": "vm", "flavorRef": "1", "imageRef": image,
			"networks": "none"}}
	}
	c.want(204, "alice", "2.35", "DELETE", "/images/"+string(snapshot)+"/metadata/hw_ephemeral_encryption", nil)
	asKernel := c.addImage(images.Image{Properties: map[string]string{"kernel_id": string(snapshot)}}).ID

	before := c.state()
	c.says(400, "would not be", "alice", "2.104", "POST", "/servers", server(snapshot))
	c.says(400, "an encrypted disk", "alice", "2.104", "POST", "/servers", server(asKernel))
	c.says(409, "its local disks are not", "alice", "2.104", "POST", "/servers/"+plain+"/action", rebuild)
	c.says(409, "its local disks are not", "alice", "2.104", "POST", "/servers/"+plain+"/action", rescue)
	require.Equal(t, before, c.state())
	_, err := volumes.Content(c.Core.Stale(), volumes.Origin{ImageID: snapshot})
	require.ErrorContains(t, err, "only to the local disk")

	c.act(202, "alice", "2.104", id, rebuild)
	c.Core.Drive(nil)
	c.act(200, "alice", "2.104", id, rescue)
}

func TestOlderHostGetsNoEncryptedImage(t *testing.T) {
	t.Parallel()
	c, id := encryptingCloud(t)
	snapshot := c.imageBy(id, `{"createImage": {"name": "i"}}`)
	child := c.boot("alice", map[string]any{"imageRef": snapshot})
	c.imageBy(id, `{"shelve": null}`)

	c.setTraits("host-1", "COMPUTE_EPHEMERAL_ENCRYPTION")
	for _, body := range []string{fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, snapshot), `{"rescue": {}}`} {
		c.says(409, "upgrade the host", "alice", "2.104", "POST", "/servers/"+child+"/action", body)
	}
	c.want(202, "alice", "2.104", "POST", "/servers", map[string]any{"server": map[string]any{"name": "vm",
		"flavorRef": "1", "imageRef": snapshot, "networks": "none"}})
	c.act(202, "alice", "2.104", id, `{"unshelve": null}`)
	var demands []string
	for e := range instances.PendingEvaluations(c.Core.Stale()) {
		req, _ := scheduler.RequestOf(c.Core.Stale(), e)
		demands = append(demands, req.ExtraSpecs["trait:"+hardware.EncryptsImages])
	}
	require.Equal(t, []string{"required", "required"}, demands, "of the build and the unshelving")
}

// foreignImages is an Image service elsewhere. A call of any other method panics.
type foreignImages struct{ compute.Images }

func (foreignImages) Endpoint() string { return "https://glance.example.org" }

func TestEncryptedImageNeedsAPlaceForItsKey(t *testing.T) {
	t.Parallel()
	c, id := encryptingCloud(t)
	action := "/servers/" + id + "/action"
	external := &cloud{apitest.New(t, c.Core, apitest.Options{Options: compute.Options{Images: foreignImages{}}})}
	external.says(409, "external Image service", "alice", "2.104", "POST", action, `{"shelve": null}`)

	c.Core.Write(func(tx *state.Txn) { volumes.SetInstanceKey(tx, structs.InstanceID(id), nil) })
	c.says(409, "could not be unshelved", "alice", "2.104", "POST", action, `{"shelve": null}`)
}
