package native

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// change writes a record of any table and its event, without the checks of commands. old or now
// may be nil.
func change(core *coretest.Core, table string, old, now any) {
	core.Write(func(tx *state.Txn) { tx.Undo([]state.Change{{Table: table, Before: now, After: old}}) })
	core.Events().Publish(core.Stale().Index(), []state.Change{{Table: table, Before: old, After: now}})
}

func portOf(project structs.ProjectID, device structs.InstanceID, address string) *networks.Port {
	return &networks.Port{Resource: networks.Resource{ProjectID: project}, ID: "port-" + structs.PortID(device),
		DeviceID: string(device), Status: networks.PortDown,
		FixedIPs: []networks.FixedIP{{SubnetID: "s", Address: netip.MustParseAddr(address)}}}
}

func floatingIPOf(p *networks.Port, address string) *networks.FloatingIP {
	return &networks.FloatingIP{Resource: p.Resource, ID: "fip", PortID: p.ID, FixedIP: p.FixedIPs[0].Address,
		Address: netip.MustParseAddr(address)}
}

type columnList struct {
	Total   int
	Columns map[string][]any
}

func (w *world) columns(path, token string) (l columnList) {
	w.t.Helper()
	code, body, header := w.get(path, token)
	require.Equal(w.t, 200, code, body)
	require.NotEmpty(w.t, header.Get("X-Kilonova-Index"))
	require.NoError(w.t, json.Unmarshal([]byte(body), &l))
	return l
}

func TestInstanceColumns(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	web := &instances.Instance{ID: "abc123", ProjectID: "p1", Name: "Web-1", VM: instances.VMError, CreatedAt: 2e9,
		Host: "node1", HostID: w.host.ID, Zone: "az", Flavor: instances.Flavor{ID: "1", Name: "tiny"},
		Fault: &instances.Fault{Message: "node1 failed", Public: "failed"}}
	port := portOf("p1", web.ID, "10.0.0.5")
	change(w.core, "instances", nil, web)
	change(w.core, "instances", nil, &instances.Instance{ID: "d", ProjectID: "p1", Name: "db", CreatedAt: 3e9,
		VM: instances.VMActive, Fault: &instances.Fault{Message: strings.Repeat("ä", 300)}})
	change(w.core, "instances", nil, &instances.Instance{ID: "o", ProjectID: "p2", Name: "web-2", CreatedAt: 4e9,
		VM: instances.VMActive})
	change(w.core, "instances", nil, &instances.Instance{ID: "x", ProjectID: "p1", VM: instances.VMDeleted})
	change(w.core, "ports", nil, port)
	change(w.core, "floating_ips", nil, floatingIPOf(port, "192.0.2.9"))

	_, body, _ := w.get("/instances?view=columns&state=error", "p1")
	require.JSONEq(t, `{"total": 1, "columns": {"id": ["abc123"], "name": ["Web-1"], "project_id": ["p1"],
		"state": ["error"], "task": [""], "progress": [0], "addresses": [["10.0.0.5", "192.0.2.9"]],
		"floating": [["192.0.2.9"]], "flavor": ["tiny"], "host": [""], "zone": ["az"], "locked": [false],
		"tags": [[]], "created": [2], "fault": ["failed"], "host_down": [false], "launched": [false]}}`, body)
	require.LessOrEqual(t, len(w.columns("/instances?view=columns", "p1").Columns["fault"][0].(string)), 200)
	for _, c := range []struct {
		token, query, want string
		total              int
	}{
		{"p1", "", "[db Web-1]", 2}, {"p1", "limit=1", "[db]", 2}, {"p1", "limit=0", "[]", 2},
		{"p1", "text=wEB", "[Web-1]", 1}, {"p1", "text=ABC1", "[Web-1]", 1}, {"p1", "text=c123", "[]", 0},
		{"p1", "text=0.2.9", "[Web-1]", 1}, {"p1", "flavor=tiny", "[Web-1]", 1}, {"p1", "text=node", "[]", 0},
		{"p1", "host=node1", "[]", 0}, {"admin", "host=node1", "[Web-1]", 1}, {"admin", "project=p2", "[web-2]", 1},
		{"admin", "all_projects", "[web-2 db Web-1]", 3}, {"admin", "all_projects&text=NODE", "[Web-1]", 1},
		{"admin", "all_projects&text=web&limit=1", "[web-2]", 2}, {"admin", "all_projects&flavor=1", "[Web-1]", 1},
	} {
		l := w.columns("/instances?view=columns&"+c.query, c.token)
		require.Equal(t, c.want, fmt.Sprint(l.Columns["name"]), c.query)
		require.Equal(t, c.total, l.Total, c.query)
	}
	for query, want := range map[string]int{"view=columns&all_projects": 403, "view=rows": 400, "text=a": 400,
		"view=columns&state=up": 400, "view=columns&marker=a": 400, "view=columns&text=%00": 400} {
		code, body, _ := w.get("/instances?"+query, "p1")
		require.Equal(t, want, code, "%s: %s", query, body)
	}
}

func TestColumnsAreCompressed(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for accepted, want := range map[string]bool{"": false, "br": false, "gzip;q=0": false, "br, GZIP; q=0.5": true} {
		answer := serve(w.srv.Config.Handler, "/v1/hosts?view=columns", accepted)
		require.Equal(t, want, answer.Header().Get("Content-Encoding") == "gzip", accepted)
		decoder := json.NewDecoder(answer.Body)
		if want {
			r, err := gzip.NewReader(answer.Body)
			require.NoError(t, err)
			decoder = json.NewDecoder(r)
		}
		require.NoError(t, decoder.Decode(&columnList{}))
	}
}

func serve(h http.Handler, path, encoding string) *httptest.ResponseRecorder {
	r, answer := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
	r.Header.Set("X-Auth-Token", "admin")
	r.Header.Set("Accept-Encoding", encoding)
	h.ServeHTTP(answer, r)
	return answer
}

func TestHostColumns(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("p1", "one")
	w.core.Drive(nil)
	for name, age := range map[string]time.Duration{"Fresh": 0, "stale": time.Hour} {
		old := w.core.AddHost(name)
		h := old.Copy()
		h.Metrics = &instances.HostMetrics{At: structs.TimeOf(time.Now().Add(-age)), CPUPercent: 31, MemoryUsedMiB: 9}
		change(w.core, "hosts", old, h)
	}
	l := w.columns("/hosts?view=columns&text=node", "admin")
	require.Equal(t, 1, l.Total)
	for name, want := range map[string]any{"instances": 1.0, "vcpus_claimed": 1.0, "memory_claimed_mib": 64.0,
		"schedulable": true, "draining": false, "cpu_percent": nil, "memory_used_mib": nil} {
		require.Equal(t, []any{want}, l.Columns[name], name)
	}
	l = w.columns("/hosts?view=columns&text=fRESH", "admin")
	require.Equal(t, []any{31.0, 9.0}, append(l.Columns["cpu_percent"], l.Columns["memory_used_mib"]...))
	require.Equal(t, []any{nil}, w.columns("/hosts?view=columns&text=stale", "admin").Columns["cpu_percent"])
	require.Zero(t, w.columns("/hosts?view=columns&state=down", "admin").Total)
	l = w.columns("/hosts?view=columns&state=up&limit=2", "admin")
	require.Equal(t, []int{3, 2}, []int{l.Total, len(l.Columns["id"])})
	_, body, _ := w.get("/hosts/Fresh", "admin")
	require.Contains(t, body, `"cpu_percent":31,"memory_used_mib":9`)
}

// The index must find what a scan finds, after any changes, and also in an older state.
func TestSearchEqualsScan(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		core, s := coretest.New(), &searcher{}
		states := []state.Reader{core.Stale()}
		pick := func(of ...string) string { return rapid.SampledFrom(of).Draw(t, "value") }
		for range 6 {
			from, count := rapid.IntRange(0, 100).Draw(t, "from"), rapid.IntRange(1, 80).Draw(t, "count")
			kind, value := pick("put", "put", "delete", "port"), pick("1", "2", "12")
			core.Write(func(tx *state.Txn) {
				for n := from; n < from+count; n++ {
					id := structs.InstanceID(fmt.Sprintf("%03d-id", n))
					switch kind {
					case "put":
						instances.PutInstance(tx, &instances.Instance{ID: id, Name: fmt.Sprint("Vm", value, n),
							ProjectID: structs.ProjectID(fmt.Sprint("p", n%2)), Host: "host" + value,
							VM: instances.LiveStates[n%3], CreatedAt: structs.Time(n%50 + len(value))})
					case "delete":
						instances.DeleteInstance(tx, id)
					default:
						tx.Undo([]state.Change{{Table: "ports", Before: portOf("p0", id, "10.0.0."+value)}})
					}
				}
			})
			states = append(states, core.Stale())
			st := states[len(states)-1-rapid.IntRange(0, 1).Draw(t, "older")]
			f := instanceFilter{all: true, admin: rapid.Bool().Draw(t, "admin"), host: pick("", "", "host1"),
				text: pick("", "1", "vm1", "m12", "007", "01", "007-i", "0.0.1", "ost2")}
			if pick("all", "one") == "one" {
				f.all, f.project, f.state = false, "p0", instances.LiveStates[0]
			}
			var want []structs.InstanceID
			for i := range instances.NewestInstances(st, 1000) {
				if f.matches(newSearchEntry(st, i)) {
					want = append(want, i.ID)
				}
			}
			have, total := s.find(st, &f, 1000)
			require.Equal(t, want, have)
			require.Len(t, want, total)
		}
		s.drop.Stop()
	})
}

// BenchmarkColumns lists and searches clusters of two sizes. The searches have as many results in both, but
// for "broad", which counts nearly all instances.
func BenchmarkColumns(b *testing.B) {
	for _, size := range []int{1000, 100_000} {
		core := coretest.New()
		filled := core.Fill(size)
		core.Write(func(tx *state.Txn) {
			for n, i := range filled.Instances {
				p := portOf(i.ProjectID, i.ID, fmt.Sprintf("10.%d.%d.%d", n>>16, n>>8&255, n&255))
				p.ID = filled.Ports[n].ID
				tx.Undo([]state.Change{{Table: "ports", Before: p}})
				if n%(size/200) == 0 {
					renamed := i.Copy()
					renamed.Name = fmt.Sprint("Database-", n)
					instances.PutInstance(tx, renamed)
				}
			}
		})
		h, err := httpapi.NewHandler(core, Services(Options{}), httpapi.Options{Auth: &fakeAuth{}})
		require.NoError(b, err)
		queries := [][2]string{{"first", ""}, {"project", "project=big"}, {"name", "text=database"},
			{"id", "text=" + string(filled.Instances[7].ID[:8])}, {"address", "text=10.0.3.170"},
			{"nothing", "text=nothing"}, {"broad", "text=vm-"}}
		for _, q := range queries {
			path := "/v1/instances?view=columns&limit=200&all_projects&" + q[1]
			b.Run(fmt.Sprint(q[0], "/", size), func(b *testing.B) {
				require.Equal(b, 200, serve(h, path, "gzip").Code) // the first search builds the index
				for b.Loop() {
					serve(h, path, "gzip")
				}
			})
		}
	}
}
