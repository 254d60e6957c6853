package native

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// expect compares the next line with want: for each event its table, a minus if it is deleted, and the fields.
func (l *lineReader) expect(want string, fields ...string) {
	l.t.Helper()
	line, ok := l.next()
	require.True(l.t, ok, "the stream ended before %s", want)
	var have []string
	for _, e := range line.Events {
		have = append(have, map[bool]string{true: "-"}[e.Deleted]+e.Table)
		for _, name := range fields {
			have = append(have, fmt.Sprint(e.Entity[name]))
		}
	}
	require.Equal(l.t, want, strings.Join(have, " "))
}

func TestStreamOfInstanceRows(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.open("/event/stream?view=row&table=instances,hosts", "p1")
	i := &instances.Instance{ID: "a", ProjectID: "p1", VM: instances.VMActive, Host: "node1"}
	change(w.core, "instances", nil, &instances.Instance{ID: "b", ProjectID: "p2"})
	change(w.core, "instances", nil, i)
	l.expect("instances a active  []", "id", "state", "host", "addresses")
	port := portOf("p1", "a", "10.0.0.5")
	change(w.core, "ports", nil, port)
	l.expect("instances [10.0.0.5]", "addresses")
	ip := floatingIPOf(port, "192.0.2.9")
	change(w.core, "floating_ips", nil, ip)
	l.expect("instances [192.0.2.9]", "floating")
	change(w.core, "floating_ips", ip, nil)
	l.expect("instances []", "floating")
	change(w.core, "external-devices", nil, &networks.ExternalDevice{ID: "a", ProjectID: "p1",
		State: networks.ExternalConnected, Ports: []networks.ExternalPort{{FixedIPs: []networks.FixedIP{
			{Address: netip.MustParseAddr("10.9.0.1")}}}}})
	l.expect("instances [10.0.0.5 10.9.0.1]", "addresses")
	deleted := i.Copy()
	deleted.VM = instances.VMDeleted
	change(w.core, "instances", i, deleted)
	l.expect("-instances a", "id")
}

// The commands of a build, a network and a port reach the stream.
func TestStreamOfRowsFollowsCommands(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	begun := w.core.Stale().Index()
	w.create("p1", "one")
	w.core.Drive(nil)
	w.addPort(nil, func(*networks.Port) {})
	l, _ := w.open(fmt.Sprint("/event/stream?view=row&every=1ms&table=instances,hosts,networks&index=", begun), "admin")
	l.expect("hosts node1 1 instances one <nil> networks blue <nil>", "name", "instances")
}

func TestStreamOfHostRows(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.open("/event/stream?view=row&table=hosts", "admin")
	drains, _ := w.open("/event/stream?table=drains", "admin")
	change(w.core, "host_usages", nil, &instances.HostUsage{HostID: w.host.ID, Used: instances.Resources{VCPUs: 3}})
	l.expect("hosts node1 3", "name", "vcpus_claimed")
	change(w.core, "drains", nil, &moves.Drain{HostID: w.host.ID, Status: moves.DrainRunning})
	l.expect("hosts true", "draining")
	drains.expect("drains "+string(w.host.ID), "host_id")
	change(w.core, "hosts", w.host, nil)
	l.expect("-hosts node1", "name")
}

func TestStreamOfResources(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.open("/event/stream", "p1")
	own, foreign := networks.Resource{ProjectID: "p1"}, networks.Resource{ProjectID: "p2"}
	stored := map[entityKey]any{}
	put := func(table string, v any) {
		key := entityKey{table, entityID(v)}
		change(w.core, table, stored[key], v)
		stored[key] = v
	}
	put("networks", &networks.Network{Resource: foreign, ID: "private"})
	put("subnets", &networks.Subnet{Resource: foreign, ID: "s1", NetworkID: "private"})
	put("ports", portOf("p2", "b", "10.0.0.6"))
	put("routers", &networks.Router{Resource: foreign, ID: "other"})
	put("security_groups", &networks.SecurityGroup{Resource: foreign, ID: "other"})
	put("volume_snapshots", &volumes.Snapshot{ID: "other", ProjectID: "p2"})
	put("images", &images.Image{ID: "offered", ProjectID: "p2", Visibility: "shared"})
	put("image_members", &images.ImageMember{ImageID: "offered", ProjectID: "p3"})
	put("drains", &moves.Drain{HostID: w.host.ID})

	put("networks", &networks.Network{Resource: foreign, ID: "shared", Shared: true})
	l.expect("networks shared p2 ACTIVE", "id", "project_id", "status")
	put("subnets", &networks.Subnet{Resource: foreign, ID: "s2", NetworkID: "shared"})
	l.expect("networks shared", "id")
	put("networks", &networks.Network{Resource: networks.Resource{ProjectID: "p2", Name: "secret"}, ID: "shared"})
	l.expect("-networks shared ", "id", "name")
	for _, o := range [][3]string{{"networks", "network", "private"}, {"security_groups", "security_group", "other"}} {
		share := &networks.Share{ID: "s", Type: o[1], ObjectID: o[2], Action: networks.AccessShared, Target: "p3"}
		change(w.core, "network_shares", nil, share)
		mine := *share
		mine.Target = "p1"
		change(w.core, "network_shares", share, &mine)
		l.expect(o[0]+" "+o[2]+" p2", "id", "project_id")
		change(w.core, "network_shares", &mine, nil)
		l.expect("-"+o[0]+" "+o[2], "id")
	}
	put("networks", &networks.Network{Resource: foreign, ID: "external", External: true})
	l.expect("networks external", "id")

	put("images", &images.Image{ID: "public", ProjectID: "p2", Visibility: "public"})
	l.expect("images public", "id")
	put("images", &images.Image{ID: "public", ProjectID: "p2", Visibility: "public", Status: images.ImageDeleted})
	l.expect("-images public", "id")
	member := &images.ImageMember{ImageID: "offered", ProjectID: "p1"}
	put("image_members", member)
	l.expect("images offered", "id")
	change(w.core, "image_members", member, nil)
	l.expect("-images offered", "id")

	port := portOf("p1", "a", "10.0.0.5")
	put("ports", port)
	l.expect("ports DOWN", "status")
	put("floating_ips", floatingIPOf(port, "192.0.2.9"))
	l.expect("floating_ips 192.0.2.9 DOWN", "name", "status")
	port = port.Copy()
	port.Status = networks.PortActive
	put("ports", port)
	l.expect("ports ACTIVE floating_ips ACTIVE", "status")
	for table, v := range map[string]any{"routers": &networks.Router{Resource: own, ID: "own"},
		"security_groups":  &networks.SecurityGroup{Resource: own, ID: "own"},
		"volume_snapshots": &volumes.Snapshot{ID: "own", ProjectID: "p1"}} {
		put(table, v)
		l.expect(table+" own", "id")
		change(w.core, table, v, nil)
		l.expect("-"+table+" own", "id")
	}
}

// Changes every 10 ms for a second give a line at once, and then one every 250 ms.
func TestStreamEvery(t *testing.T) {
	t.Parallel()
	for _, view := range []string{"", "&view=row"} {
		synctest.Test(t, func(t *testing.T) {
			core := coretest.New()
			h, err := httpapi.NewHandler(core, Services(Options{}), httpapi.Options{Auth: &fakeAuth{}})
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/event/stream?every=250ms"+view, nil)
			r.Header.Set("X-Auth-Token", "p1")
			answer := httptest.NewRecorder()
			go h.ServeHTTP(answer, r)
			synctest.Wait()
			for n := range 100 {
				change(core, "instances", nil, &instances.Instance{ID: "a", ProjectID: "p1", Progress: n})
				time.Sleep(10*time.Millisecond + time.Microsecond)
			}
			time.Sleep(time.Second)
			cancel()
			synctest.Wait()
			var progress []any
			var line anyLine
			for _, text := range strings.Fields(answer.Body.String())[1:] {
				require.NoError(t, json.Unmarshal([]byte(text), &line))
				require.Len(t, line.Events, 1)
				progress = append(progress, line.Events[0].Entity["progress"])
			}
			require.Equal(t, "[0 24 49 74 99]", fmt.Sprint(progress))
			require.Equal(t, core.Stale().Index(), line.Index)
		})
	}
	w := newWorld(t)
	for _, query := range []string{"every=", "every=0s", "every=soon", "every=1h", "view=columns"} {
		code, _, _ := w.get("/event/stream?"+query, "p1")
		require.Equal(t, 400, code, query)
	}
}
