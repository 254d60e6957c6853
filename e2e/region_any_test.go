//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	commonImage = "70a599e0-31e7-49b7-b260-868f441e862b"
	cellsPath   = "/compute/v2.1/os-cells"
)

var reducedVersion = []string{"OpenStack-API-Version", "compute 2.69"}

// order asks a region for an instance in another one.
func (r *cloudRegion) order(token, name, region string) answer {
	return r.send(token, "POST", serversPath, fmt.Sprintf(`{"server": {"name": %q, "flavorRef": %q, "imageRef": %q, `+
		`"networks": "none"}, "os:scheduler_hints": {"region": %q}}`, name, r.name, commonImage, region),
		reducedVersion...)
}

// listed returns the name and status of each instance in a region's list.
func (r *cloudRegion) listed(token string, header ...string) (all []string) {
	var page struct {
		Servers []struct{ Name, Status string }
	}
	a := r.send(token, "GET", serversPath+"/detail", "", header...)
	if a.status != 200 || json.Unmarshal([]byte(a.body), &page) != nil {
		return []string{a.body}
	}
	for _, s := range page.Servers {
		all = append(all, s.Name+" "+s.Status)
	}
	return all
}

// West, with three servers, receives the requests. Only north has room for the flavor small.
func TestRegionAny(t *testing.T) {
	t.Parallel()
	w := newRegionWorld(t, "west", "legacy = true")
	east, west, north := w.east, w.west, w.north
	admin := east.login("admin")
	for r, disk := range map[*cloudRegion]int{east: 9_000_000, west: 9_000_000, north: 1} {
		r.must(200, admin, "POST", "/compute/v2.1/flavors", fmt.Sprintf(`{"flavor": {"id": %q, "name": "small", `+
			`"vcpus": 1, "ram": 64, "disk": %d}}`, r.name, disk))
		r.must(201, admin, "POST", "/image/v2/images", `{"id": "`+commonImage+`", "name": "base", `+
			`"disk_format": "raw", "container_format": "bare"}`)
		r.must(204, admin, "PUT", "/image/v2/images/"+commonImage+"/file", strings.Repeat("\x00", 512),
			"Content-Type", "application/octet-stream")
	}
	north.must(200, admin, "PUT", "/compute/v2.1/os-quota-sets/"+
		east.run("project", "list", "-t", `{{range .}}{{.id}}{{end}}`), `{"quota_set": {"instances": -1, "cores": -1}}`)

	west.run("instance", "run", "-region", "any", "-flavor", "small", "-image", "base", "-count", "2", "cli")
	require.Regexp(t, `(?s)ACTIVE.*Region\W+north`, west.run("instance", "status", "cli-1"))
	checkCommandsFollow(t, w, admin)
	stock := &stock{t: t, quick: true, env: west.env()}
	stock.run("server", "create", "--hint", "region=any", "--flavor", "small", "--image", "base", "--wait", "stock")
	require.Equal(t, []string{"stock ACTIVE", "cli-2 ACTIVE", "cli-1 ACTIVE"}, north.listed(admin))
	require.Equal(t, "stock\ncli-2\ncli-1\n", stock.run("server", "list", "-f", "value", "-c", "Name"))
	id := strings.TrimSpace(stock.run("server", "show", "-f", "value", "-c", "id", "stock"))
	one := serversPath + "/" + id
	west.must(200, admin, "PUT", one+"/metadata", `{"metadata": {"set": "in west"}}`)
	require.Contains(t, north.must(200, admin, "GET", one, "").body, "in west")
	west.must(200, admin, "GET", "/compute/v2/servers/"+id, "")

	north.cut(true)
	within(t, 5*time.Second, func() {
		require.Equal(t, []string{" UNKNOWN", " UNKNOWN", " UNKNOWN"}, west.listed(admin, reducedVersion...))
	})
	require.Empty(t, west.listed(admin))
	require.ErrorContains(t, west.has(1, "", "instance", "delete", "cli-1"), "a region that does not answer")
	require.Contains(t, west.must(200, admin, "GET", one, "", reducedVersion...).body, `"UNKNOWN"`)
	within(t, 5*time.Second, func() { west.must(503, admin, "DELETE", one, "") })
	within(t, 2*time.Second, func() { require.NoError(t, west.order(admin, "nowhere", "any").is(202)) })
	north.cut(false)
	require.Regexp(t, "No region has room. west: .* east: .* north: The region does not answer",
		west.must(200, admin, "GET", serversPath+"/detail?status=ERROR", "").body)
	west.await("north", func() error { return west.send(admin, "GET", one, "").is(200) })
	stock.run("server", "delete", "--wait", "stock", "nowhere", "cli-1", "cli-2")
	require.Empty(t, north.listed(admin))

	checkBrokenOrders(t, w, admin)
	west.await("the leader collects the pointer", func() error {
		north.must(200, admin, "GET", one+"/os-instance-actions", "", reducedVersion...)
		return west.send(admin, "GET", one+"/os-instance-actions", "", reducedVersion...).is(404)
	})
	checkCells(t, w, admin)
}

// checkCommandsFollow gives west commands for instances in north, with names that only north knows.
func checkCommandsFollow(t *testing.T, w *world, admin string) {
	west, north := w.west, w.north
	for r, name := range map[*cloudRegion]string{west: "tiny", north: "large"} {
		r.must(200, admin, "POST", "/compute/v2.1/flavors",
			`{"flavor": {"name": "`+name+`", "vcpus": 1, "ram": 128, "disk": 1}}`)
	}
	west.run("instance", "run", "-flavor", "tiny", "-image", "base", "here")
	require.Regexp(t, `Region\n.* here .*\n.* cli-2 .* north\n`, west.run("instance", "list"))
	west.run("instance", "resize", "-flavor", "large", "-confirm", "cli-1")
	west.run("instance", "snapshot", "-address", west.url(), "cli-1", "saved")
	require.Contains(t, north.run("image", "list"), "saved")
	id := strings.TrimSpace(west.run("instance", "status", "-t", "{{.id}}", "cli-1"))
	require.Contains(t, west.run("operation", "list", "-instance", id), "resize")
	west.run("instance", "rebuild", "-image", "base", "cli-1", "here", "cli-2")
	west.run("instance", "delete", "here")
}

// checkBrokenOrders breaks the link, and kills either leader, while orders are at each step of their way.
func checkBrokenOrders(t *testing.T, w *world, admin string) {
	west, north := w.west, w.north
	var mu sync.Mutex
	var accepted []string
	for round, fault := range []func(){
		func() {
			north.cut(true)
			defer north.cut(false)
			west.await("north is down", func() error { return west.has(1, " down ", "region", "list") })
			time.Sleep(10 * time.Second) // the calls that were on their way give up
		},
		func() { west.restart(west.leader()) },
		func() { north.restart(north.servers[0]) },
	} {
		west.await("north", func() error { return west.has(3, " up ", "region", "list") })
		first, stop := make(chan struct{}), make(chan struct{})
		succeeded := sync.OnceFunc(func() { close(first) })
		var wg sync.WaitGroup
		for client := range 4 {
			wg.Go(func() {
				for n := 0; n < 40; n++ {
					select {
					case <-stop:
						return
					case <-time.After(time.Duration(client) * oneWay):
					}
					if name := fmt.Sprint(round, "-", client, "-", n); west.order(admin, name, "north").status == 202 {
						mu.Lock()
						accepted = append(accepted, name+" ACTIVE")
						mu.Unlock()
						succeeded()
					}
				}
				succeeded()
			})
		}
		<-first
		fault()
		close(stop)
		wg.Wait()
	}
	require.NotEmpty(t, accepted)
	west.await("each accepted instance, once", func() error {
		there, here := north.listed(admin), west.listed(admin, reducedVersion...)
		sorted := slices.Sorted(slices.Values(there))
		if !slices.Equal(there, here) || len(slices.Compact(sorted)) != len(there) ||
			slices.ContainsFunc(accepted, func(name string) bool { return !slices.Contains(there, name) }) {
			return fmt.Errorf("accepted %q\nnorth has %q\nwest lists %q", accepted, there, here)
		}
		return nil
	})
}

// checkCells sends the changes to a child, which forwards them.
func checkCells(t *testing.T, w *world, admin string) {
	east, west, north := w.east, w.west, w.north
	require.Contains(t, west.must(200, admin, "GET", cellsPath, "").body, `"rpc_host":"10.77.1.1"`)
	require.Contains(t, east.must(200, admin, "GET", cellsPath+"/north/capacities", "").body, `"1024":`)
	west.must(200, admin, "POST", cellsPath+"/sync_instances", "{}")
	west.must(200, admin, "PUT", "/compute/v2/os-cells/north", `{"cell": {"url": "https://north.example"}}`)
	require.NoError(t, east.has(1, "https://north.example", "region", "list"))
	west.must(200, admin, "DELETE", cellsPath+"/north", "")
	admin = east.login("admin")
	east.must(404, admin, "GET", cellsPath+"/north", "")
	require.Empty(t, west.listed(admin, reducedVersion...))
	var created struct {
		Cell struct {
			Token string `json:"join_token"`
		}
	}
	require.NoError(t, json.Unmarshal([]byte(west.must(200, admin, "POST", cellsPath,
		`{"cell": {"name": "north", "type": "child"}}`).body), &created))
	north.run("region", "join", "-data-dir", north.servers[0].dir, "-url", north.url(), created.Cell.Token)
	east.must(200, admin, "GET", cellsPath+"/north", "")
}
