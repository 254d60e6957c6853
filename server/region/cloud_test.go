package region_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	computeapi "github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/network"
	networkapi "github.com/kilonova-cloud/kilonova/server/network/api"
)

const imageID = "70a599e0-31e7-49b7-b260-868f441e862b"

// cloud is a region with the Compute and Network APIs. Requests are not forwarded, as if the others were down.
type cloud struct {
	*apitest.Cloud
	compute.LocalPeer
	name string
	// down makes the region unreachable. deaf loses the calls of Create, and mute their answers.
	down, deaf, mute atomic.Bool
}

// clouds implements compute.Regions.
type clouds struct {
	compute.Regions
	byName map[string]*cloud
}

func (all clouds) Peer(_ context.Context, name string) (compute.Peer, error) {
	if c := all.byName[name]; !c.down.Load() {
		return c, nil
	}
	return nil, &federation.DownError{Region: name}
}

func (c *cloud) Create(ctx context.Context, o *regions.Order) (*regions.Receipt, error) {
	if !c.deaf.Load() {
		if receipt, err := c.LocalPeer.Create(ctx, o); !c.mute.Load() {
			return receipt, err
		}
	}
	return nil, structs.Errorf(structs.KindUnavailable, "the link broke")
}

// newClouds returns three regions. Each has the flavor small under an id of its own, and a host with room for the
// given number of its instances.
func newClouds(t *testing.T, room ...int64) (east, north, west *cloud) {
	t.Parallel()
	all, names := clouds{byName: map[string]*cloud{}}, []string{"east", "north", "west"}
	join := regions.JoinRequest{Federation: regions.Federation{ID: "f",
		Version: regions.Version{Epoch: 1, Authority: "east"}}}
	for n, name := range names {
		join.Regions = append(join.Regions, regions.Region{Name: name, URL: "https://" + name + ".example",
			Servers: []regions.Server{{RPC: fmt.Sprintf("192.0.2.%d:4747", n+1), Gossip: "192.0.2.9:4749"}}})
	}
	for n, name := range names {
		core := coretest.New()
		core.Write(func(tx *state.Txn) {
			s := *settings.GetClusterSettings(tx)
			s.Region = name
			settings.PutClusterSettings(tx, &s)
		})
		apitest.Propose(t, core, regions.Join, &join)
		addFlavorAndImage(t, core, name)
		host := apitest.Propose(t, core, commands.HostRegister, &instances.HostRegisterRequest{Host: instances.Host{
			ID: structs.HostID(nomadlike.NewUUID()), Name: name + "-1", Zone: "nova", Session: "s", Driver: "fake",
			DriverHealthy: true, HypervisorType: "fake", Architectures: []string{"x86_64"},
			Total: instances.Resources{VCPUs: 100, MemoryMiB: 100 << 10, DiskGiB: 10*room[n] + 5}}})
		core.Write(func(tx *state.Txn) {
			networks.PutAgent(tx, &networks.Agent{HostID: host.ID, Tunnel: netip.MustParseAddr("192.0.2.1")})
			identities.PutProject(tx, &identities.Project{ID: apitest.AliceProject, Name: "alice", DomainID: "default"})
		})
		nets := network.New(core, network.Options{})
		o := apitest.Options{Options: compute.Options{Regions: all, Tokens: apitest.Users, Legacy: true},
			Others: compute.ClusterNetworks(core, nets, compute.Services{}), Extra: networkapi.Services(nets)}
		all.byName[name] = &cloud{Cloud: apitest.New(t, core, o), name: name,
			LocalPeer: compute.LocalPeer{Service: compute.New(core, o.Options, o.Others), Render: computeapi.Render,
				Audit: computeapi.Auditor(func(*audit.Record) {})}}
	}
	return all.byName["east"], all.byName["north"], all.byName["west"]
}

func addFlavorAndImage(t *testing.T, core *coretest.Core, flavorID string) {
	apitest.Propose(t, core, instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: instances.Flavor{
		ID: structs.FlavorID(flavorID), Name: "small", VCPUs: 1, MemoryMiB: 512, RootGiB: 10, Public: true}})
	apitest.Propose(t, core, images.ImageUpsert, &images.ImageUpsertRequest{Create: true,
		Image: images.Image{ID: imageID, Status: images.ImageActive, Visibility: "public"}})
}

type object = map[string]any

// want sends a request, and returns the body of an answer with a status.
func (c *cloud) want(status int, user, version, method, path string, body any) (answer object) {
	c.TB.Helper()
	resp, text := c.Do(user, version, method, path, body)
	require.Equal(c.TB, status, resp.StatusCode, "%s %s: %s", method, path, text)
	if len(text) > 0 {
		require.NoError(c.TB, json.Unmarshal(text, &answer), "%s", text)
	}
	return answer
}

func (c *cloud) request(name string, hints, more object) object {
	server := object{"name": name, "flavorRef": c.name, "imageRef": imageID, "networks": "none"}
	for k, v := range more {
		server[k] = v
	}
	return object{"server": server, "os:scheduler_hints": hints}
}

// run creates instances of alice, and returns the id of the first.
func (c *cloud) run(name, region string, more object) string {
	c.TB.Helper()
	return c.want(202, "alice", "2.90", "POST", "/servers",
		c.request(name, object{"region": region}, more))["server"].(object)["id"].(string)
}

func (c *cloud) instance(id string) *instances.Instance {
	return instances.GetInstance(c.Core.Stale(), structs.InstanceID(id))
}

func (c *cloud) count() (n int) {
	for i := range instances.InstancesByID(c.Core.Stale(), "") {
		if !i.Deleted() {
			n++
		}
	}
	return n
}

// list follows the pages of a list, and returns the names, or else the statuses.
func (c *cloud) list(user, version, query string) (names []string) {
	c.TB.Helper()
	for path := "/servers/detail?" + query; path != ""; {
		require.Less(c.TB, len(names), 100, "the pages do not end")
		page := c.want(200, user, version, "GET", path, nil)
		for _, s := range page["servers"].([]any) {
			name, ok := s.(object)["name"].(string)
			if !ok {
				name = s.(object)["status"].(string)
			}
			names = append(names, name)
		}
		if path = ""; page["servers_links"] != nil {
			path = page["servers_links"].([]any)[0].(object)["href"].(string)
		}
	}
	return names
}
