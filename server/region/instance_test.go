package region_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	computeapi "github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

func count(n int) object { return object{"min_count": n, "max_count": n} }

func (c *cloud) pointers() int { return len(slices.Collect(regions.Pointers(c.Core.Stale(), ""))) }

func (c *cloud) quota(instances int) {
	c.want(200, "admin", "2.90", "PUT", "/os-quota-sets/"+apitest.AliceProject,
		object{"quota_set": object{"instances": instances, "cores": -1, "ram": -1}})
}

func TestChoiceOfRegion(t *testing.T) {
	east, north, west := newClouds(t, 1, 2, 3)
	for _, step := range []struct {
		count int
		to    *cloud
	}{{1, east}, {4, west}, {1, north}, {2, north}} {
		require.NotNil(t, step.to.instance(east.run("a", "any", count(step.count))), step.to.name)
		step.to.Core.Drive(nil)
	}
	require.Equal(t, []int{1, 3, 4, 7}, []int{east.count(), north.count(), west.count(), east.pointers()})

	north.down.Store(true)
	late := east.run("late", "any", count(2))
	shown := east.want(200, "alice", "2.90", "GET", "/servers/"+late, nil)["server"].(object)
	require.Equal(t, "ERROR", shown["status"])
	require.Regexp(t, `^No valid host was found. No region has room. east: Of 1 hosts, \w+ refused 1. `+
		`north: The region does not answer. west: Of 1 hosts, \w+ refused 1.`, shown["fault"].(object)["message"])
	require.Equal(t, []string{"late-2", "late-1"}, east.list("alice", "2.90", "name=late&status=ERROR"))
	require.Empty(t, slices.Collect(instances.PendingEvaluations(east.Core.Stale())))
	east.want(204, "alice", "2.90", "DELETE", "/servers/"+late, nil)
}

func TestQuotasAreRegional(t *testing.T) {
	east, north, west := newClouds(t, 9, 9, 9)
	east.quota(0)
	north.quota(1)
	west.quota(2)
	require.NotNil(t, west.instance(east.run("a", "any", object{"min_count": 2, "max_count": 5})))
	require.Equal(t, []int{2, 2}, []int{west.count(), east.pointers()})
	require.Regexp(t, `Quota exceeded for instances.*\. No region has room. east: .* north: Quota .* west: Quota`,
		east.want(403, "alice", "2.90", "POST", "/servers", east.request("b", object{"region": "any"}, count(2))))
	require.Contains(t, fmt.Sprint(east.want(403, "alice", "2.90", "POST", "/servers",
		east.request("b", object{"region": "west"}, nil))), "Region west: Quota exceeded")
	require.Equal(t, 2, east.pointers())
}

func TestRequestTravels(t *testing.T) {
	east, north, west := newClouds(t, 0, 1, 1)
	ids := map[*cloud][2]string{}
	for _, c := range []*cloud{east, west} {
		create := func(kind string, fields object) string {
			return c.want(201, "alice", "", "POST",
				c.Server.URL+"/network/v2.0/"+strings.ReplaceAll(kind, "_", "-")+"s",
				object{kind: fields})[kind].(object)["id"].(string)
		}
		ids[c] = [2]string{create("network", object{"name": "inner"}), create("security_group", object{"name": "web"})}
		create("subnet", object{"network_id": ids[c][0], "cidr": "10.0.0.0/24", "ip_version": 4})
	}
	key := east.want(201, "alice", "2.2", "POST", "/os-keypairs", object{"keypair": object{"name": "k"}})["keypair"]
	id := east.run("a", "any", object{"key_name": "k", "user_data": "aGk=", "metadata": object{"m": "1"},
		"tags": []string{"t"}, "networks": []object{{"uuid": ids[east][0]}},
		"security_groups": []object{{"name": ids[east][1]}}})
	i := west.instance(id)
	require.NotNil(t, i, east.want(200, "alice", "2.90", "GET", "/servers/"+id, nil))
	require.Equal(t, []any{structs.FlavorID("west"), "k", []string{key.(object)["public_key"].(string)}, "hi", "1",
		[]string{"t"}}, []any{i.Flavor.ID, i.KeyName, i.PublicKeys, string(i.UserData), i.Metadata["m"], i.Tags})
	require.Equal(t, ids[west][0], compute.InterfacesOf(west.Core.Stale(), i.ID)[0].NetworkID)
	require.Contains(t, fmt.Sprint(east.want(200, "alice", "2.90", "GET", "/servers/detail", nil)), "[map[name:web]]")
	require.Contains(t, fmt.Sprint(east.want(400, "alice", "2.90", "POST", "/servers", east.request("b",
		object{"region": "north"}, object{"networks": []object{{"uuid": ids[east][0]}}}))),
		"0 networks are named inner")
	require.Zero(t, north.count())
}

func TestHints(t *testing.T) {
	east, north, west := newClouds(t, 9, 9, 9)
	north.down.Store(true)
	anywhere := object{"region": "any"}
	for _, c := range []struct {
		status      int
		user, words string
		hints, more object
	}{
		{400, "alice", "want east or north or west", object{"region": "mars"}, nil},
		{400, "alice", "invalid hint region", object{"region": []string{"east", "west"}}, nil},
		{400, "alice", "invalid hint region", object{"region": nil}, nil},
		{403, "alice", "Only administrators", object{"target_cell": "west"}, nil},
		{403, "reader", "Policy", anywhere, nil},
		{400, "admin", "invalid hint target_cell", object{"target_cell": "north!west"}, nil},
		{400, "admin", "invalid hint target_cell", object{"target_cell": "any"}, nil},
		{400, "admin", "differ", object{"target_cell": "west", "region": "east"}, nil},
		{503, "alice", "region north does not answer", object{"region": "north"}, nil},
		{400, "alice", "Server groups belong", object{"region": "any", "group": imageID}, nil},
		{400, "alice", "Ports belong", anywhere, object{"networks": []object{{"port": imageID}}}},
		{400, "alice", "Volumes belong", anywhere, object{"block_device_mapping_v2": []object{
			{"source_type": "blank", "destination_type": "volume", "volume_size": 1}}}},
		{400, "alice", "Invalid key_name", anywhere, object{"key_name": "none"}},
		{400, "alice", "Flavor west could not", anywhere, object{"flavorRef": "west"}},
		{400, "alice", "max_count must be <=", object{"region": "west"}, count(5000)},
	} {
		require.Contains(t, fmt.Sprint(east.want(c.status, c.user, "2.90", "POST", "/servers",
			east.request("a", c.hints, c.more))), c.words)
	}
	require.Zero(t, east.count()+west.count()+east.pointers())
	for path, region := range map[string]string{"west": "west", "east!west": "west", "east": "east"} {
		resp, text := east.Do("admin", "2.90", "POST", "/servers", east.request("a", object{"target_cell": path}, nil))
		require.Equal(t, region, resp.Header.Get("X-Kilonova-Region"), "%s", text)
	}
	require.Equal(t, []int{1, 2}, []int{east.count(), west.count()})
}

func TestLoneClusterIgnoresHints(t *testing.T) {
	t.Parallel()
	alone := &cloud{Cloud: apitest.New(t, nil, apitest.Options{}), name: "alone"}
	addFlavorAndImage(t, alone.Core, alone.name)
	group := alone.want(200, "alice", "2.90", "POST", "/os-server-groups",
		object{"server_group": object{"name": "g", "policy": "affinity"}})["server_group"].(object)["id"]
	all := []object{{"region": "west"}, {"region": []int{1, 2}}, {"region": nil}, {"target_cell": "top!west"},
		{"region": "any", "group": group}}
	for _, hints := range all {
		resp, text := alone.Do("alice", "2.90", "POST", "/servers", alone.request("a", hints, nil))
		require.Equal(t, 202, resp.StatusCode, "%v: %s", hints, text)
		require.Empty(t, resp.Header.Get("X-Kilonova-Region"))
	}
	require.Equal(t, len(all), alone.count())
}

func TestOrdersAreAudited(t *testing.T) {
	east, _, west := newClouds(t, 0, 0, 9)
	records := make(chan *audit.Record, 10)
	west.Audit = computeapi.Auditor(func(r *audit.Record) { records <- r })
	order := func(status int, user string, more object) object {
		return east.want(status, user, "2.90", "POST", "/servers", east.request("a", object{"region": "west"}, more))
	}
	next := func() string {
		require.Len(t, records, 1)
		r := <-records
		return fmt.Sprintln(r.Caller.UserID, r.Address, r.Method, r.Path, r.Rule, r.Status, r.Result, r.Created)
	}
	const request = " 127.0.0.1 POST /compute/v2.1/servers "
	west.mute.Store(true)
	id := order(202, "admin", nil)["server"].(object)["id"].(string)
	west.mute.Store(false)
	_, err := east.Service.Locate(t.Context(), structs.InstanceID(id)) // repeats the order
	require.NoError(t, err)
	require.Equal(t, apitest.AdminUser+request+"os_compute_api:servers:create 202 done "+id+"\n", next())
	order(400, "admin", object{"availability_zone": "none"})
	require.Equal(t, apitest.AdminUser+request+"os_compute_api:servers:create 400 failed \n", next())

	order(202, "alice", nil)
	require.Empty(t, records, "a member's instances are recorded in no region")
	west.Service.Tokens = apitest.Tokens{"alice": apitest.Users["reader"]}
	order(403, "alice", nil)
	require.Equal(t, apitest.BobUser+request+"os_compute_api:servers:create 403 refused \n", next())
}

// lead runs the leader's duty until the test ends.
func (c *cloud) lead() {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { c.Service.KeepPointers(ctx, c.Core, hclog.NewNullLogger()) })
	c.TB.Cleanup(func() { cancel(); wg.Wait() })
}

func TestLostAnswers(t *testing.T) {
	east, north, west := newClouds(t, 0, 1, 9)
	west.mute.Store(true)
	made := east.run("made", "any", count(2))
	west.deaf.Store(true)
	lost, shown := east.run("lost", "west", nil), east.run("shown", "west", nil)
	refused := east.run("refused", "west", object{"availability_zone": "none"})
	require.Equal(t, []string{"UNKNOWN", "UNKNOWN", "UNKNOWN", "made-2", "made-1"},
		east.list("alice", "2.69", ""))
	east.want(200, "admin", "2.1", "POST", "/os-cells/sync_instances", object{})
	require.Equal(t, 5, east.pointers())
	orders := slices.Collect(regions.Orders(east.Core.Stale()))
	require.Len(t, orders, 4)
	dutytest.Fails(t, "create instances in other regions: ", func(ctx context.Context) {
		east.Service.KeepPointers(ctx, east.Core, hclog.NewNullLogger())
	})

	west.mute.Store(false)
	west.deaf.Store(false)
	region, err := east.Service.Locate(t.Context(), structs.InstanceID(shown))
	require.NoError(t, err)
	require.Equal(t, "west", region)
	require.NotNil(t, west.instance(shown))
	east.lead()
	require.Eventually(t, func() bool { return !regions.HasOrders(east.Core.Stale()) }, time.Minute,
		10*time.Millisecond)
	require.Equal(t, []int{0, 0, 4, 4}, []int{east.count(), north.count(), west.count(), east.pointers()})
	require.NotNil(t, west.instance(lost))
	east.want(404, "alice", "2.90", "GET", "/servers/"+refused, nil)

	// Calls that arrive late create nothing, although the records are gone and the refusal has lost its cause.
	west.Core.Write(func(tx *state.Txn) {
		for _, id := range []string{made, lost} {
			instances.DeleteInstance(tx, structs.InstanceID(id))
		}
	})
	for _, o := range orders {
		late := *o
		late.Request = []byte(strings.Replace(string(o.Request), `"Zone":"none"`, `"Zone":""`, 1))
		_, err := west.Create(t.Context(), &late)
		require.NoError(t, err)
	}
	require.Equal(t, 2, west.count())
}

// expired verifies no token, and knows whether the rights of one still hold.
type expired struct {
	apitest.Tokens
	revoked error
}

func (e expired) Recheck(t *policy.Token) (*policy.Token, error) { return t, e.revoked }

func TestOrderOutlastsItsToken(t *testing.T) {
	east, _, west := newClouds(t, 0, 0, 9)
	west.Service.Tokens = expired{}
	require.NotNil(t, west.instance(east.run("a", "west", nil)))
	west.Service.Tokens = expired{revoked: revocation.ErrRevoked}
	east.want(403, "alice", "2.90", "POST", "/servers", east.request("b", object{"region": "west"}, nil))

	west.Service.Tokens = expired{} // with a Keystone, no region may claim a user
	join := regions.JoinRequest{Federation: *regions.GetFederation(west.Core.Stale())}
	join.Federation.Keystone = true
	join.Federation.Version.Epoch++ // a second join at the same version has no effect
	apitest.Propose(t, west.Core, regions.Join, &join)
	east.want(403, "alice", "2.90", "POST", "/servers", east.request("c", object{"region": "west"}, nil))
	require.Equal(t, []int{1, 1}, []int{west.count(), east.pointers()})
}

func TestReceiptsExpire(t *testing.T) {
	_, _, west := newClouds(t, 0, 0, 0)
	for _, day := range []int{1, 20, 32} {
		apitest.Propose(t, west.Core, regions.OrderRefuse, &regions.OrderRefuseRequest{Receipt: regions.Receipt{
			ID: fmt.Sprint(day), At: structs.Time(0).Add(time.Duration(day) * 24 * time.Hour)}})
	}
	require.Nil(t, regions.GetReceipt(west.Core.Stale(), "1"))
	require.NotNil(t, regions.GetReceipt(west.Core.Stale(), "20"))
}

func TestMergedLists(t *testing.T) {
	east, north, west := newClouds(t, 9, 9, 9)
	ids := map[string]string{}
	for n, name := range strings.Fields("c f a e b g d") {
		ids[name] = east.run(name, []string{"east", "west", "north"}[n%3], object{"tags": []string{fmt.Sprint(n % 2)}})
	}
	for _, c := range []*cloud{east, north, west} {
		c.Core.Drive(nil)
	}
	west.run("only there", "west", nil)
	east.want(202, "bob", "2.90", "POST", "/servers", east.request("bob", object{"region": "west"}, nil))
	for query, want := range map[string]string{"": "d g b e a f c",
		"sort_key=display_name&sort_dir=asc": "a b c d e f g",
		"sort_key=created_at&sort_dir=asc":   "c f a e b g d", "tags=1": "g e f", "flavor=east": "d g b e a f c",
		"flavor=west": "", "status=ERROR": "", "name=^[ab]": "b a", "sort_key=root_device_name": "d g b e a f c"} {
		for _, limit := range []string{"", "&limit=1", "&limit=3"} {
			require.Equal(t, want, strings.Join(east.list("alice", "2.90", query+limit), " "), query+limit)
		}
	}
	for key := range strings.FieldsSeq("updated_at launched_at instance_type_id power_state uuid vm_state hostname " +
		"availability_zone config_drive display_description locked image_ref auto_disk_config") {
		whole := east.list("alice", "2.90", "sort_key="+key)
		require.Len(t, whole, 7)
		require.Equal(t, whole, east.list("alice", "2.90", "limit=1&sort_key="+key), key)
	}
	require.Equal(t, strings.Fields("bob c e d a g f b"),
		east.list("admin", "2.90", "all_tenants=1&sort_key=node&sort_dir=asc&limit=2"))
	require.Equal(t, []string{"bob"}, east.list("bob", "2.1", ""))
	east.want(400, "bob", "2.90", "GET", "/servers?marker="+ids["f"], nil)
	for _, user := range []string{"alice", "admin"} { // each sees what the region itself shows
		query := "/servers/detail?name=^f$" + map[string]string{"admin": "&all_tenants=1"}[user]
		there := fmt.Sprint(west.want(200, user, "2.90", "GET", query, nil))
		require.Equal(t, strings.ReplaceAll(there, west.Server.URL, "https://west.example"),
			fmt.Sprint(east.want(200, user, "2.90", "GET", query, nil)))
	}

	west.want(204, "alice", "2.90", "DELETE", "/servers/"+ids["f"], nil)
	west.Core.Drive(nil)
	require.NotContains(t, east.list("alice", "2.90", ""), "f")
	require.Contains(t, east.list("alice", "2.90", "changes-since=2000-01-01T00:00:00Z"), "f")
	north.down.Store(true)
	east.want(503, "admin", "2.1", "POST", "/os-cells/sync_instances", object{})
	require.Equal(t, 4, east.pointers())
	apitest.Propose(t, east.Core, regions.Remove, &regions.RemoveRequest{Name: "north"})
	require.Equal(t, strings.Fields("d b e c"), east.list("alice", "2.90", ""))
	east.want(200, "admin", "2.1", "POST", "/os-cells/sync_instances", object{})
	require.Equal(t, 2, east.pointers())
}

// A region may end its page early. The merged page must end there, too.
func TestPageThatIsCut(t *testing.T) {
	east, _, west := newClouds(t, 9, 9, 9)
	for n, name := range strings.Fields("a b c d e f") {
		east.run(name, []string{"east", "west"}[n%2], nil)
	}
	render := west.Render
	west.Render = func(c policy.Caller, rd state.Reader, v compute.View, all []*instances.Instance) [][]byte {
		return render(c, rd, v, all[:min(1, len(all))])
	}
	require.Equal(t, strings.Fields("f e d c b a"), east.list("alice", "2.90", ""))
}

// sample returns the body of one of Nova's samples.
func sample(t *testing.T, name string) (v object) {
	text, err := os.ReadFile("../compute/api/testdata/api_samples/" + name + ".json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &v))
	return v
}

// keysOf returns the sorted keys of the only object in a body, or of the first in its list.
func keysOf(body object) []string {
	for _, v := range body {
		if list, ok := v.([]any); ok {
			v = list[0]
		}
		return slices.Sorted(maps.Keys(v.(object)))
	}
	return nil
}

func TestReducedRecords(t *testing.T) {
	east, _, west := newClouds(t, 9, 9, 9)
	east.run("a", "east", nil)
	east.run("b", "west", count(2))
	east.run("c", "east", nil)
	id := east.run("d", "west", nil)
	west.down.Store(true)
	for _, c := range [][3]string{{"2.69", "/servers", "servers-list-resp"},
		{"2.69", "/servers/" + id, "server-get-resp"},
		{"2.69", "/servers/detail", "servers-details-resp"}, {"2.71", "/servers/" + id, "server-get-down-cell-resp"}} {
		require.Equal(t, keysOf(sample(t, "servers/v"+c[0]+"/"+c[2])),
			keysOf(east.want(200, "alice", c[0], "GET", c[1], nil)))
	}
	for _, query := range []string{"", "deleted=False", "host=any", "unknown=1"} { // users cannot use these filters
		require.Equal(t, strings.Fields("UNKNOWN c UNKNOWN UNKNOWN a"), east.list("alice", "2.69", query))
	}
	require.Equal(t, strings.Fields("c UNKNOWN UNKNOWN a"), east.list("alice", "2.69", "marker="+id))
	for query, want := range map[string]int{"deleted=False": 5, "project_id=" + apitest.AliceProject: 5,
		"project_id=" + apitest.BobProject: 0, "deleted=True": 0, "display_name=.": 2} {
		require.Len(t, east.list("admin", "2.69", "all_tenants=1&"+query), want, query)
	}
	require.Equal(t, []string{"c", "a"}, east.list("alice", "2.68", ""))
	for _, query := range []string{"name=.", "status=BUILD", "changes-since=2000-01-01T00:00:00Z", "limit=1",
		"sort_key=display_name", "sort_key=created_at", "sort_dir=desc"} {
		require.Equal(t, []string{"c", "a"}, east.list("alice", "2.69", query), query)
	}
	east.want(503, "alice", "2.69", "GET", "/servers?sort_key=display_name&marker="+id, nil)
	east.want(503, "alice", "2.68", "GET", "/servers/"+id, nil)
	east.want(503, "alice", "2.90", "DELETE", "/servers/"+id, nil)
	east.want(503, "alice", "2.90", "GET", "/servers/"+id+"/metadata", nil)
	east.want(404, "bob", "2.90", "GET", "/servers/"+id, nil)
	require.Empty(t, east.list("bob", "2.69", ""))
}

func TestCells(t *testing.T) {
	east, north, west := newClouds(t, 1, 2, 3)
	get := func(c *cloud, path string) string {
		text, _ := json.Marshal(c.want(200, "admin", "2.1", "GET", "/os-cells"+path, nil))
		return string(text)
	}
	cell := func(name, kind string, n int) string {
		return fmt.Sprintf(`{"name":%q,"rpc_host":"192.0.2.%d","rpc_port":4747,"type":%q,"username":null}`,
			name, n, kind)
	}
	require.Equal(t, `{"cells":[`+cell("north", "child", 2)+","+cell("west", "child", 3)+`]}`, get(east, ""))
	require.Equal(t, `{"cells":[`+cell("west", "child", 3)+`]}`, get(east, "/detail?offset=1"))
	require.Equal(t, `{"cells":[`+cell("east", "parent", 1)+`]}`, get(west, ""))
	require.Equal(t, `{"cell":`+cell("east", "parent", 1)+`}`, get(west, "/east"))
	require.Equal(t, `{"cell":{"capabilities":{"hypervisor":["fake"]},`+cell("west", "self", 3)[1:]+`}`,
		get(west, "/info"))
	west.want(404, "admin", "2.1", "GET", "/os-cells/north", nil)
	west.want(404, "admin", "2.1", "GET", "/os-cells/north/capacities", nil)
	east.want(403, "alice", "2.1", "GET", "/os-cells", nil)

	west.run("a", "west", nil)
	west.Core.Drive(nil)
	capacities := func(diskGiB, disks, memoryMiB, memories int) string {
		return fmt.Sprintf(`{"cell":{"capacities":{"disk_free":{"total_mb":%d,"units_by_mb":{"10240":%d}},`+
			`"ram_free":{"total_mb":%d,"units_by_mb":{"512":%d}}}}}`, diskGiB<<10, disks, memoryMiB, memories)
	}
	require.Equal(t, capacities(25, 2, 101888, 179), get(east, "/west/capacities"))
	require.Equal(t, capacities(25, 2, 101888, 179), get(west, "/capacities"))
	require.Equal(t, capacities(65, 5, 306688, 539), get(east, "/capacities"))
	north.down.Store(true)
	require.Equal(t, capacities(40, 3, 204288, 359), get(east, "/capacities"))
	east.want(503, "admin", "2.1", "GET", "/os-cells/north/capacities", nil)

	for _, host := range []string{"192.0.2.7", "192.0.2.8"} {
		east.want(200, "admin", "2.1", "PUT", "/os-cells/west", object{"cell": object{"rpc_host": host}})
	}
	require.Equal(t, `{"cell":`+cell("west", "child", 8)+`}`, get(east, "/west"))
	require.Len(t, regions.Get(east.Core.Stale(), "west").Servers, 2)
	for _, none := range []any{"", nil} {
		east.want(200, "admin", "2.1", "PUT", "/os-cells/west", object{"cell": object{"rpc_host": "192.0.2.7"}})
		east.want(200, "admin", "2.1", "PUT", "/os-cells/west", object{"cell": object{}})
		require.Equal(t, `{"cell":`+cell("west", "child", 7)+`}`, get(east, "/west"))
		east.want(200, "admin", "2.1", "PUT", "/os-cells/west", object{"cell": object{"rpc_host": none}})
		require.Equal(t, `{"cell":`+cell("west", "child", 3)+`}`, get(east, "/west"))
	}
	east.want(400, "admin", "2.1", "PUT", "/os-cells/west", object{"cell": object{"rpc_host": "", "rpc_port": 1}})
	for _, bad := range []object{{"type": "parent"}, {"name": "south"}, {"rpc_port": "0"}, {"rpc_host": "a b"}} {
		east.want(400, "admin", "2.1", "PUT", "/os-cells/west", object{"cell": bad})
	}
	east.want(400, "admin", "2.1", "POST", "/os-cells", object{"cell": object{"name": "south", "type": "parent"}})
}
