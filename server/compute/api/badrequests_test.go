package api_test

import (
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
)

// newWorld creates the objects that the table of invalid requests needs.
func newWorld(c *cloud) apitest.World {
	h := c.Core.AddHost("host-1")
	c.small()
	c.addFlavor(instances.Flavor{ID: "private", Name: "private", VCPUs: 1, MemoryMiB: 512, RootGiB: 1})
	c.addFlavor(instances.Flavor{ID: "zero", Name: "zero", VCPUs: 1, MemoryMiB: 512, Public: true})
	image := string(c.cirros().ID)
	queued := c.addImage(images.Image{Name: "queued", Status: images.ImageQueued})
	big := c.addImage(images.Image{Name: "big", Size: 1 << 20, VirtualSize: 2 << 30})
	memory := c.addImage(images.Image{Name: "memory", MinMemoryMiB: 1024})
	disk := c.addImage(images.Image{Name: "disk", MinDiskGiB: 2})
	c.want(201, "alice", "2.2", "POST", "/os-keypairs", map[string]any{
		"keypair": map[string]any{"name": "key", "public_key": sshKey}})
	return apitest.World{Member: "alice", Other: "bob", Reader: "reader", Admin: "admin", Unscoped: "unscoped",
		MemberProject: aliceProject, OtherProject: bobProject,
		OtherUser: bobUser, Active: c.boot("alice", map[string]any{"imageRef": image}),
		Others: c.boot("bob", map[string]any{"imageRef": image}),
		Image:  image, Queued: string(queued.ID), TooBig: string(big.ID), MinMemory: string(memory.ID),
		MinDisk: string(disk.ID),
		Flavor:  "1", Private: "private", ZeroDisk: "zero", Keypair: "key", Host: string(h.ID), Name: h.Name}
}

func TestBadRequests(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	w := newWorld(c)
	if n := len(apitest.BadRequests(w)); n < 60 {
		t.Errorf("only %d bad requests", n)
	}
	apitest.Run(t, c.Server.Client(), c.URL, w, c.state)
}
