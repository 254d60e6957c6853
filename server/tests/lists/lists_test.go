package lists

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/network"
	networkapi "github.com/kilonova-cloud/kilonova/server/network/api"
	"github.com/kilonova-cloud/kilonova/server/volume"
	volumeapi "github.com/kilonova-cloud/kilonova/server/volume/api"
)

const (
	servers     = "/compute/v2.1/servers"
	allServers  = servers + "?all_tenants=1"
	usage       = "/compute/v2.1/os-simple-tenant-usage?detailed=1&start=2019-01-01T00:00:00"
	ports       = "/network/v2.0/ports?"
	cinder      = "/volume/v3"
	nativeLists = "/v1"
)

var tokens = apitest.Tokens{
	"admin": apitest.Users["admin"],
	"big":   {UserID: "u", ProjectID: "big", Roles: []string{"member", "reader"}},
	"p3":    {UserID: "u", ProjectID: "p3", Roles: []string{"member", "reader"}},
}

type cloud struct {
	*coretest.Filled
	handler http.Handler
}

func newCloud(tb testing.TB, size int) *cloud {
	core := coretest.New()
	extra := slices.Concat(native.Services(native.Options{}), networkapi.Services(network.New(core, network.Options{})),
		volumeapi.Services(volume.New(core, volume.Options{})))
	return &cloud{core.Fill(size), apitest.Handler(tb, core, nil, apitest.Options{Auth: tokens, Extra: extra})}
}

// get returns a response, and about how many records were read for it. The native API counts none.
func (c *cloud) get(tb testing.TB, token, path string) (*httptest.ResponseRecorder, int) {
	ctx, w := &coretest.RowCounter{Context: tb.Context()}, httptest.NewRecorder()
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil)
	r.Header.Set("X-Auth-Token", token)
	for prefix, version := range map[string]string{"/compute": "compute 2.96", cinder: "volume latest"} {
		if strings.HasPrefix(path, prefix) {
			r.Header.Set("OpenStack-API-Version", version)
		}
	}
	c.handler.ServeHTTP(w, r)
	return w, int(ctx.Rows.Load())
}

// idsIn returns the ids in a page of any of the lists.
func idsIn(t *testing.T, w *httptest.ResponseRecorder) (ids []string) {
	require.Equal(t, http.StatusOK, w.Code, w.Body.String())
	var page struct {
		Servers, Ports, Volumes, Attachments, Instances, Operations []struct{ ID string }
		Usages                                                      []struct {
			Servers []struct {
				ID string `json:"instance_id"`
			} `json:"server_usages"`
		} `json:"tenant_usages"`
	}
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &page))
	for _, v := range slices.Concat(page.Servers, page.Ports, page.Volumes, page.Attachments, page.Instances,
		page.Operations) {
		ids = append(ids, v.ID)
	}
	for _, project := range page.Usages {
		for _, v := range project.Servers {
			ids = append(ids, v.ID)
		}
	}
	return ids
}

// pageSize splits records with the same time of creation.
const pageSize = 40

// check compares the first pages of a list with want. No page may read more than maxRows records.
func (c *cloud) check(t *testing.T, token, path string, maxRows int, want []string) {
	t.Helper()
	require.NotEmpty(t, want, path)
	marker := ""
	for page := range slices.Chunk(want[:min(len(want), 10*pageSize)], pageSize) {
		w, rows := c.get(t, token, fmt.Sprintf("%s&limit=%d%s", path, pageSize, marker))
		require.Equal(t, page, idsIn(t, w), path+marker)
		require.LessOrEqual(t, rows, maxRows, path+marker)
		marker = "&marker=" + page[len(page)-1]
	}
}

// expected returns a function that filters and sorts all records in the obvious way.
func expected[T any, ID ~string](all []*T, id func(*T) ID, order func(a, b *T) int) func(func(*T) bool) []string {
	sorted := slices.SortedFunc(slices.Values(all), order)
	return func(match func(*T) bool) (ids []string) {
		for _, v := range sorted {
			if match == nil || match(v) {
				ids = append(ids, string(id(v)))
			}
		}
		return ids
	}
}

type instance = instances.Instance

func instanceID(i *instance) structs.InstanceID { return i.ID }

func live(i *instance) bool { return !i.Deleted() }

func TestLongLists(t *testing.T) {
	t.Parallel()
	c := newCloud(t, 21000) // the project "big" is too large to be read whole
	for name, test := range map[string]func(*testing.T){"servers": c.testServers, "usage": c.testUsage,
		"ports": c.testPorts, "volumes": c.testVolumes, "native": c.testNative} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

func (c *cloud) testServers(t *testing.T) {
	want := expected(c.Instances, instanceID, func(a, b *instance) int { return cmp.Compare(b.Num, a.Num) })
	failed := func(i *instance) bool { return i.VM == instances.VMError }
	building := func(i *instance) bool { return i.VM == instances.VMBuilding }
	rebooting := func(i *instance) bool { return i.Task == instances.TaskRebooting }
	for query, match := range map[string]func(*instance) bool{
		"":                                    live,
		"&status=ERROR":                       failed,
		"&vm_state=error":                     failed,
		"&status=REBOOT":                      rebooting,
		"&status=ERROR&status=BUILD":          func(i *instance) bool { return failed(i) || building(i) },
		"&status=ACTIVE":                      func(i *instance) bool { return i.VM == instances.VMActive },
		"&deleted=true":                       (*instance).Deleted,
		"&changes-since=2019-01-01T00:00:00Z": nil,
		"&host=host7":                         func(i *instance) bool { return live(i) && i.Host == "host7" },
		"&name=[05]$":                         func(i *instance) bool { return live(i) && i.Num%5 == 0 },
		"&uuid=" + string(c.Instances[0].ID):  func(i *instance) bool { return i == c.Instances[0] },
	} {
		c.check(t, "admin", allServers+query, 300, want(match))
	}
	c.check(t, "admin", allServers+"&task_state=rebooting", 400, want(rebooting))
	c.check(t, "big", servers+"?status=ERROR", 60, want(func(i *instance) bool {
		return failed(i) && i.ProjectID == "big"
	}))
	oldest := want(live)
	slices.Reverse(oldest)
	c.check(t, "admin", allServers+"&sort_dir=asc", 2*len(oldest), oldest[:2*pageSize])
}

func (c *cloud) testUsage(t *testing.T) {
	want := expected(c.Instances, instanceID, func(a, b *instance) int {
		return cmp.Or(cmp.Compare(a.ProjectID, b.ProjectID), cmp.Compare(a.ID, b.ID))
	})
	all := want(nil)
	c.check(t, "admin", usage, 20, all)
	at := len(all)/2 - 50 // near the end of the project "big"
	w, _ := c.get(t, "admin", usage+"&limit=300&marker="+all[at])
	require.Equal(t, all[at+1:at+301], idsIn(t, w))
	c.check(t, "admin", usage+"&end=2020-01-01T00:00:50", 300, want(func(i *instance) bool { return i.Num < 1150 }))
}

func (c *cloud) testPorts(t *testing.T) {
	want := expected(c.Ports, func(p *networks.Port) structs.PortID { return p.ID },
		func(a, b *networks.Port) int { return cmp.Compare(a.ID, b.ID) })
	c.check(t, "admin", ports+"fields=id", 60, want(nil))
	for _, query := range []string{"mac_address=x", "fixed_ips=ip_address%3D10.0.0.1", "fixed_ips=subnet_id%3Dx"} {
		w, rows := c.get(t, "admin", ports+query)
		require.Empty(t, idsIn(t, w))
		require.Less(t, rows, 60, query)
	}
	c.check(t, "big", ports+"project_id=big", 60, want(func(p *networks.Port) bool { return p.ProjectID == "big" }))
	c.check(t, "p3", ports+"fields=id", 70, want(func(p *networks.Port) bool { return p.ProjectID == "p3" }))
}

func (c *cloud) testVolumes(t *testing.T) {
	want := expected(c.Volumes, func(v *volumes.Volume) structs.VolumeID { return v.ID },
		func(a, b *volumes.Volume) int {
			return cmp.Or(cmp.Compare(b.CreatedAt, a.CreatedAt), cmp.Compare(b.ID, a.ID))
		})
	attached := expected(c.Attachments, func(a *volumes.Attachment) structs.AttachmentID { return a.ID },
		func(a, b *volumes.Attachment) int {
			return cmp.Or(cmp.Compare(b.CreatedAt, a.CreatedAt), cmp.Compare(b.ID, a.ID))
		})
	owners := map[structs.VolumeID]string{}
	for _, v := range c.Volumes {
		owners[v.ID] = string(v.ProjectID)
	}
	for token := range tokens {
		sees := func(id structs.VolumeID) bool { return token == "admin" || owners[id] == token }
		c.check(t, token, cinder+"/volumes?all_tenants=1", 60, want(func(v *volumes.Volume) bool { return sees(v.ID) }))
		c.check(t, token, cinder+"/attachments?all_tenants=1", 60,
			attached(func(a *volumes.Attachment) bool { return sees(a.VolumeID) }))
	}
	w, _ := c.get(t, "admin", cinder+"/volumes?all_tenants=1&offset=100&limit=7")
	require.Equal(t, want(nil)[100:107], idsIn(t, w))
	w, _ = c.get(t, "p3", cinder+"/volumes?marker="+string(c.Volumes[0].ID))
	require.Equal(t, http.StatusNotFound, w.Code, "the marker is of another project")
}

func (c *cloud) testNative(t *testing.T) {
	const anyRows = 100
	want := expected(c.Instances, instanceID, func(a, b *instance) int {
		return cmp.Or(cmp.Compare(a.ProjectID, b.ProjectID), cmp.Compare(b.CreatedAt, a.CreatedAt),
			cmp.Compare(a.ID, b.ID))
	})
	c.check(t, "admin", nativeLists+"/instances?all_projects", anyRows, want(live))
	c.check(t, "admin", nativeLists+"/instances?all_projects&host=host7", anyRows,
		want(func(i *instance) bool { return live(i) && i.Host == "host7" }))
	type operation = instances.Operation
	operations := expected(c.Operations, func(o *operation) structs.OperationID { return o.ID },
		func(a, b *operation) int {
			return cmp.Or(cmp.Compare(b.CreatedAt, a.CreatedAt), cmp.Compare(a.ID, b.ID))
		})
	c.check(t, "admin", nativeLists+"/operations?all_projects", anyRows, operations(nil))
	c.check(t, "admin", nativeLists+"/operations?all_projects&failed", anyRows,
		operations(func(o *operation) bool { return o.Status == instances.OpFailed }))
	for _, p := range []structs.ProjectID{"big", "p3"} {
		c.check(t, string(p), nativeLists+"/instances?stale", anyRows,
			want(func(i *instance) bool { return live(i) && i.ProjectID == p }))
		c.check(t, string(p), nativeLists+"/operations?stale", anyRows,
			operations(func(o *operation) bool { return o.ProjectID == p }))
	}
	c.check(t, "admin", nativeLists+"/volumes?all_projects", anyRows, expected(c.Volumes,
		func(v *volumes.Volume) structs.VolumeID { return v.ID },
		func(a, b *volumes.Volume) int { return cmp.Compare(a.ID, b.ID) })(nil))
}

// BenchmarkPage gets pages of up to 1,000 records. KILONOVA_BENCH_INSTANCES sets the size of the cloud.
func BenchmarkPage(b *testing.B) {
	c := newCloud(b, coretest.BenchmarkSize())
	middle := len(c.Instances) / 2 / 199 * 199
	after := "&marker=" + string(c.Instances[middle].ID)
	for _, row := range [][3]string{
		{"servers", "admin", servers + "/detail?all_tenants=1"},
		{"servers-marker", "admin", servers + "/detail?all_tenants=1" + after},
		{"servers-error", "admin", allServers + "&status=ERROR"},
		{"servers-host", "admin", allServers + "&host=host7"},
		{"servers-name", "admin", allServers + "&name=5$"},
		{"servers-one-name", "admin", allServers + "&name=^vm-5$"},
		{"servers-project-build", "big", servers + "?status=BUILD"},
		{"usage", "admin", usage},
		{"usage-marker", "admin", usage + "&marker=" + string(c.Instances[middle+1].ID)},
		{"hypervisors", "admin", "/compute/v2.1/os-hypervisors/detail"},
		{"services", "admin", "/compute/v2.1/os-services"},
		{"ports", "admin", ports + "limit=1000&marker=" + string(c.Ports[middle].ID)},
		{"volumes", "admin", cinder + "/volumes/detail?all_tenants=1"},
		{"attachments", "admin", cinder + "/attachments/detail?all_tenants=1"},
		{"native-instances", "admin", nativeLists + "/instances?all_projects" + after},
		{"native-operations", "admin", nativeLists + "/operations?all_projects"},
		{"native-volumes", "admin", nativeLists + "/volumes?all_projects"},
		{"native-hosts", "admin", nativeLists + "/hosts"},
	} {
		b.Run(row[0], func(b *testing.B) {
			for b.Loop() {
				if w, _ := c.get(b, row[1], row[2]); w.Code != http.StatusOK {
					b.Fatal(w.Code, w.Body)
				}
			}
		})
	}
}
