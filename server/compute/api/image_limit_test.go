package api_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Images that are made of instances count among those that a project may have: one too many is
// refused, and nothing is begun.
func TestImageLimits(t *testing.T) {
	t.Parallel()
	c := newSmallCloud(t)
	id := c.boot("/servers", "2.1", "")
	limit := func(name string, n int64) {
		c.Core.Write(func(tx *state.Txn) {
			identities.PutRegisteredLimit(tx, &identities.RegisteredLimit{
				ID: name, ServiceID: identities.ImageServiceID, Resource: name, Default: n})
		})
	}
	path := "/servers/" + id + "/action"
	bodies := map[string]string{"createImage": `{"createImage": {"name": "snap"}}`,
		"createBackup": `{"createBackup": {"name": "b", "backup_type": "daily", "rotation": 1}}`,
		"shelve":       `{"shelve": null}`}
	refused := func() {
		t.Helper()
		for action, body := range bodies {
			before := c.Core.Stale().Index()
			text := c.want(403, "alice", "2.45", "POST", path, body)
			if !strings.Contains(text, "Quota exceeded or out of space for image ") {
				t.Errorf("%s: %s", action, text)
			}
			n := 0
			for i := range images.ImagesOfProject(c.Core.Stale(), aliceProject) {
				t.Logf("%+v", i)
				n++
			}
			if ins := instances.GetInstance(c.Core.Stale(), structs.InstanceID(id)); n != 0 ||
				ins.Task != instances.TaskNone {
				t.Errorf("%s: %d images, %+v, from %d to %d", action, n, ins, before, c.Core.Stale().Index())
			}
		}
	}
	limit(images.ImageCountTotal, 0)
	refused()
	limit(images.ImageCountTotal, 1)
	var made struct {
		ID structs.ImageID `json:"image_id"`
	}
	c.must(json.Unmarshal([]byte(c.want(202, "alice", "2.45", "POST", path, bodies["createImage"])), &made))
	c.Core.Drive(func(*instances.Operation) string { return "the disk is broken" })
	if images.GetImage(c.Core.Stale(), made.ID) != nil {
		t.Error("the image of a snapshot that failed is left")
	}
	limit(images.ImageCountTotal, -1)
	c.Core.Write(func(tx *state.Txn) {
		images.PutImage(tx, &images.Image{ID: "full", ProjectID: aliceProject, Status: images.ImageActive,
			Size: 2 << 20})
	})
	limit(images.ImageSizeTotal, 1)
	c.want(403, "alice", "2.45", "POST", path, bodies["createImage"])
	limit(images.ImageSizeTotal, 2)
	c.want(202, "alice", "2.45", "POST", path, bodies["createImage"])
}
