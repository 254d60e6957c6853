package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
)

// With a reclaim interval, a deleted instance is powered off, hidden and outside of the quota. It
// can be restored if the quota allows it, or deleted at once.
func TestDeferredDelete(t *testing.T) {
	t.Parallel()
	c := newCloudWith(t, apitest.Options{Options: compute.Options{ReclaimAfter: time.Hour}})
	core := c.Core
	core.AddHost("host-1")
	c.small()
	id := c.boot("alice", map[string]any{"imageRef": c.cirros().ID})
	names := func(token, query string) string {
		var all []string
		for _, s := range c.want(200, token, "2.100", "GET", "/servers?"+query, nil).json(t)["servers"].([]any) {
			all = append(all, s.(map[string]any)["name"].(string))
		}
		return strings.Join(all, " ")
	}
	used := func() int64 { return instances.GetQuotaUsage(core.Stale(), aliceProject).Instances }
	c.act(409, "alice", "2.1", id, `{"restore": null}`)
	c.want(204, "alice", "", "DELETE", "/servers/"+id, nil)
	if got := c.states(id); got != "ACTIVE active soft-deleting 1" {
		t.Error(got)
	}
	core.Drive(nil)
	if got := c.states(id); got != "SOFT_DELETED soft-delete <nil> 4" {
		t.Error(got)
	}
	if used() != 0 {
		t.Errorf("it takes %d of the quota", used())
	}
	for query, want := range map[string]string{"": "", "deleted=false&all_tenants=1": "",
		"deleted=true&all_tenants=1": "vm", "deleted=true&soft_deleted=false&all_tenants=1": "",
		"deleted=false&soft_deleted=true&all_tenants=1": "vm"} {
		if got := names("admin", query); got != want {
			t.Errorf("%q lists %q, want %q", query, got, want)
		}
	}
	apitest.Propose(t, core, instances.QuotaSet, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: aliceProject, Limits: settings.QuotaLimits{
			Instances: 0, Cores: -1, MemoryMiB: -1}}})
	if a := c.act(403, "alice", "2.1", id, `{"restore": null}`); !strings.Contains(string(a.body),
		"Quota exceeded for instances") {
		t.Errorf("%s", a.body)
	}
	apitest.Propose(t, core, instances.QuotaSet, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: aliceProject, Limits: settings.UnlimitedQuota()}})
	c.act(202, "alice", "2.1", id, `{"restore": null}`)
	core.Drive(nil)
	if got := c.states(id) + fmt.Sprint(" ", used()); got != "ACTIVE active <nil> 1 1" {
		t.Error(got)
	}
	for _, last := range []func(){
		func() { c.want(204, "alice", "", "DELETE", "/servers/"+id, nil) },
		func() { c.act(202, "alice", "2.1", id, `{"forceDelete": null}`) },
	} {
		c.want(404, "bob", "", "DELETE", "/servers/"+id, nil)
		last()
		core.Drive(nil)
	}
	c.want(404, "alice", "", "GET", "/servers/"+id, nil)
	if used() != 0 || instances.GetHostUsage(core.Stale(), instances.HostByName(core.Stale(), "host-1").ID).
		Used != (instances.Resources{}) {
		t.Error("it takes something still")
	}
}
