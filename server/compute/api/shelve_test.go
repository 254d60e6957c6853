package api_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// A shelved instance uses no resources of a host. Unshelving creates it from its image, which is
// then deleted.
func TestShelve(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	one := c.Core.AddHost("host-1")
	c.small()
	id := c.boot("alice", map[string]any{"imageRef": c.cirros().ID})
	instance := func() *instances.Instance { return instances.GetInstance(c.Core.Stale(), structs.InstanceID(id)) }
	c.act(409, "alice", "2.1", id, `{"unshelve": null}`)
	c.act(403, "alice", "2.1", id, `{"shelveOffload": null}`)
	c.act(202, "alice", "2.1", id, `{"shelve": null}`)
	if got := c.states(id); got != "ACTIVE active shelving 1" {
		t.Error(got)
	}
	var img *images.Image
	for i := range images.Images(c.Core.Stale()) {
		if i.Name == "vm-shelved" {
			img = i
		}
	}
	if img == nil || img.ProjectID != aliceProject {
		t.Fatalf("the image of the shelved disk: %+v", img)
	}
	apitest.Propose(t, c.Core, images.ImageFinish, &images.ImageFinishRequest{
		ID: img.ID, SHA512: "x", Now: img.CreatedAt})
	c.Core.Drive(func(op *instances.Operation) string {
		if op.Kind == instances.OpShelveOffload {
			return "not now"
		}
		return ""
	})
	if got := c.states(id); got != "SHELVED shelved <nil> 4" {
		t.Errorf("with an offloading that failed: %s", got)
	}
	c.act(202, "admin", "2.1", id, `{"shelveOffload": null}`)
	c.says(409, "only copy", "alice", "2.35", "DELETE", "/images/"+string(img.ID), nil)
	c.Core.Drive(nil)
	if got := c.states(id); got != "SHELVED_OFFLOADED shelved_offloaded <nil> 0" {
		t.Error(got)
	}
	c.says(409, "only copy", "admin", "2.35", "DELETE", "/images/"+string(img.ID), nil)
	if ins := instance(); ins.HostID != "" || ins.ShelvedImageID != img.ID || instances.GetHostUsage(c.Core.Stale(),
		one.ID).Used != (instances.Resources{}) {
		t.Errorf("it still holds something: %+v", ins)
	}
	if got := c.events("alice", "2.51", id); !strings.HasPrefix(got[0], "shelveOffload") {
		t.Errorf("%v", got)
	}
	for _, bad := range []struct {
		status               int
		token, version, body string
	}{
		{400, "alice", "2.77", `{"unshelve": {}}`},
		{400, "alice", "2.77", `{"unshelve": {"availability_zone": "nowhere"}}`},
		{400, "alice", "2.77", `{"unshelve": {"availability_zone": null}}`},
		{400, "alice", "2.90", `{"unshelve": {"host": "host-1"}}`},
		{403, "alice", "2.91", `{"unshelve": {"host": "host-1"}}`},
		{400, "admin", "2.91", `{"unshelve": {"host": "nobody"}}`},
		{409, "alice", "2.91", `{"pause": null}`},
	} {
		c.act(bad.status, bad.token, bad.version, id, bad.body)
	}
	down := *one
	apitest.Propose(t, c.Core, commands.HostStatus, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: down.ID, Epoch: down.Epoch, Status: instances.HostDown}}})
	c.act(202, "alice", "2.1", id, `{"unshelve": "anything"}`)
	c.Core.Drive(nil)
	if got := c.states(id); got != "SHELVED_OFFLOADED shelved_offloaded <nil> 0" {
		t.Errorf("without a host it stays as it was: %s", got)
	}
	c.Core.AddHost("host-2")
	c.act(202, "admin", "2.91", id, `{"unshelve": {"host": "host-2", "availability_zone": null}}`)
	c.Core.Drive(nil)
	if got := c.states(id); got != "ACTIVE active <nil> 1" {
		t.Error(got)
	}
	if ins := instance(); ins.Host != "host-2" || ins.ShelvedImageID != "" || images.GetImage(c.Core.Stale(),
		img.ID) != nil {
		t.Errorf("after it came back: %+v", ins)
	}
}

// With an offload time, a shelved instance stays on its host until the time is over or an
// administrator offloads it.
func TestShelveKeepsItsHost(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{time.Hour, -time.Second} {
		c := newCloudWith(t, apitest.Options{Options: compute.Options{OffloadAfter: after}})
		core := c.Core
		core.AddHost("host-1")
		c.small()
		id := c.boot("alice", map[string]any{"imageRef": c.cirros().ID})
		c.act(202, "alice", "2.1", id, `{"shelve": null}`)
		core.Drive(nil)
		if got := c.states(id); got != "SHELVED shelved <nil> 4" || c.claims(id) != 1 {
			t.Errorf("%s, %d claims", got, c.claims(id))
		}
		c.act(202, "admin", "2.1", id, `{"shelveOffload": null}`)
		core.Drive(nil)
		if got := c.states(id); got != "SHELVED_OFFLOADED shelved_offloaded <nil> 0" || c.claims(id) != 0 {
			t.Errorf("%s, %d claims", got, c.claims(id))
		}
	}
}

// answeringImages is an Image service elsewhere that has one answer for each image.
type answeringImages struct {
	foreignImages
	err error
}

func (a answeringImages) Show(context.Context, policy.Caller, string) (*images.Image, error) {
	return &images.Image{}, a.err
}

func TestOffloadAsksAnExternalServiceForTheImage(t *testing.T) {
	t.Parallel()
	c := newCloudWith(t, apitest.Options{Options: compute.Options{OffloadAfter: time.Hour}})
	c.Core.AddHost("host-1")
	c.small()
	id := c.boot("alice", map[string]any{"imageRef": c.cirros().ID})
	c.act(202, "alice", "2.1", id, `{"shelve": null}`)
	c.Core.Drive(nil)
	c.Core.Write(func(tx *state.Txn) {
		img := images.GetImage(tx, instances.GetInstance(tx, structs.InstanceID(id)).ShelvedImageID).Copy()
		img.External = true
		images.PutImage(tx, img)
	})
	offload := func(status int, answer error) {
		options := compute.Options{Images: answeringImages{err: answer}}
		external := &cloud{apitest.New(t, c.Core, apitest.Options{Options: options})}
		external.act(status, "admin", "2.1", id, `{"shelveOffload": null}`)
	}
	offload(409, structs.Errorf(structs.KindNotFound, "gone"))
	offload(503, structs.Errorf(structs.KindUnavailable, "down"))
	offload(202, nil)
}

func TestARequestedHostCountsForOneRequest(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	first := c.Core.AddHost("host-1")
	c.Core.AddHost("host-2")
	c.small()
	id := c.boot("admin", map[string]any{"imageRef": c.cirros().ID, "host": "host-1"})
	c.want(200, "admin", "2.53", "PUT", "/os-services/"+string(first.ID), `{"status": "disabled"}`)
	for _, action := range []string{"shelve", "unshelve"} {
		c.want(202, "admin", "2.91", "POST", "/servers/"+id+"/action", map[string]any{action: nil})
		c.Core.Drive(nil)
	}
	require.Equal(t, "host-2", instances.GetInstance(c.Core.Stale(), structs.InstanceID(id)).Host)
}
