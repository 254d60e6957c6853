//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// groupTest has a guest that writes each number to all volumes of a group, in their order.
type groupTest struct {
	*jobTest
	group   string
	members []string
}

// checkGroupSnapshots takes snapshots of a group that spans both hosts and all stores, also while agents and the
// server are killed. It deletes the guest.
func (g *groupTest) checkGroupSnapshots() {
	g.fillGroup()
	g.counted("n")
	g.requireConsistent("source_group_id", g.group)

	own, other := g.hosts()
	g.checkHoldEndsByItself(own)
	rounds := 1
	if *long {
		rounds = 8
	}
	for range rounds {
		for _, victim := range []*agent{own, other, g.servers[0]} {
			g.killDuringHold(own, victim)
		}
	}
	id := g.take()
	g.requireAvailable("group_snapshots/" + id)
	g.requireConsistent("group_snapshot_id", id)
	g.drop(id)

	g.os("server delete --wait " + residentName)
	g.deleteGroup(g.group)
	g.requireNothingLeft()
}

// must sends a request, and returns the id in its response.
func (g *groupTest) must(method, path, format string, args ...any) string {
	g.t.Helper()
	made, err := g.call(method, path, fmt.Sprintf(format, args...))
	require.NoError(g.t, err)
	return made.ID
}

// settled waits until a record is not being created, and returns its status.
func (g *groupTest) settled(path string) (status string) {
	g.t.Helper()
	eventually(g.t, 3*time.Minute, path+" is created", func() error {
		record, err := g.call(http.MethodGet, path, "")
		if status = record.Status; status == "creating" {
			return errors.New("it is creating")
		}
		return err
	})
	return status
}

func (g *groupTest) requireAvailable(path string) {
	g.t.Helper()
	if status := g.settled(path); status != "available" {
		g.t.Fatalf("%s is %s; messages: %s", path, status, g.messages())
	}
}

// firstWords reads the first line of a volume in the guest. It avoids the stock client, which is slow.
func (g *groupTest) firstWords(id string) []string {
	attachments := g.cloud.compute.Endpoint + "servers/" + g.s.server(residentName).ID + "/os-volume_attachments"
	change := func(method, url, body, status string) {
		eventually(g.t, 3*time.Minute, "volume "+id+" is "+status, func() error {
			v, err := g.call(http.MethodGet, "volumes/"+id, "")
			if err == nil && v.Status != status {
				_, err = g.cloud.send(method, url, body)
				err = fmt.Errorf("it is %s (error of the request: %v)", v.Status, err)
			}
			return err
		})
	}
	change(http.MethodPost, attachments, fmt.Sprintf(`{"volumeAttachment": {"volumeId": %q}}`, id), "in-use")
	defer change(http.MethodDelete, attachments+"/"+id, "", "available")
	device := filepath.Base(filepath.Dir(g.shell.run("grep -l " + id[:20] + " /sys/block/vd*/serial")))
	return strings.Fields(g.shell.run("head -c 64 /dev/" + device + " | head -n 1"))
}

func (g *groupTest) awaitGone(path string) {
	g.t.Helper()
	eventually(g.t, 3*time.Minute, path+" is gone", func() error {
		record, err := g.call(http.MethodGet, path, "")
		if err != nil && strings.Contains(err.Error(), "could not be found") {
			return nil
		}
		return fmt.Errorf("it is %q (error: %v); messages: %s", record.Status, err, g.messages())
	})
}

func (g *groupTest) fillGroup() {
	g.must(http.MethodPost, "group_types", `{"group_type": {"name": "plain"}}`)
	g.group = g.must(http.MethodPost, "groups",
		`{"group": {"group_type": "plain", "volume_types": ["local", "ceph", "nfs", "double"]}}`)
	g.os("volume type set --property volume_backend_name=local double")
	g.os("quota set --volumes 50 --snapshots 50 admin")
	_, other := g.hosts()
	var devices []string
	for i, kind := range []string{"local", "ceph", "nfs", "double"} {
		name := fmt.Sprint("member-", i)
		g.create(name, "--size 1 --type "+kind)
		far := other.name + "@local#local"
		if i == 0 && g.os("volume show -f value -c os-vol-host-attr:host "+name) != far {
			g.os("volume migrate --host " + far + " " + name)
			g.await(name, "migration_status", "success")
		}
		g.members = append(g.members, g.os("volume show -f value -c id "+name))
		devices = append(devices, g.attach(name))
	}
	g.must(http.MethodPut, "groups/"+g.group, `{"group": {"add_volumes": %q}}`, strings.Join(g.members, ","))
	g.shell.run(fmt.Sprintf(`setsid sh -c 'i=0; while i=$((i + 1)); do for d in %s; do `+
		`echo $i $d | dd of=$d conv=fsync || exit; done; echo $i >/tmp/n.new; mv /tmp/n.new /tmp/n; done' `+
		`>/dev/null 2>&1 </dev/null &`, strings.Join(devices, " ")))
}

func (g *groupTest) take() string {
	g.counted("n")
	return g.must(http.MethodPost, "group_snapshots", `{"group_snapshot": {"group_id": %q}}`, g.group)
}

// drop deletes a group snapshot. A host that was killed may have gone down, and reports its stores a little after
// its return.
func (g *groupTest) drop(id string) {
	eventually(g.t, 2*time.Minute, "the stores are up", func() error {
		services, err := g.cloud.send(http.MethodGet, volumeURL(g.cloud)+"os-services", "")
		if err == nil && strings.Contains(string(services), `"down"`) {
			err = fmt.Errorf("services: %s", services)
		}
		return err
	})
	g.must(http.MethodDelete, "group_snapshots/"+id, "")
	g.awaitGone("group_snapshots/" + id)
}

func (g *groupTest) deleteGroup(id string) {
	g.must(http.MethodPost, "groups/"+id+"/action", `{"delete": {"delete-volumes": true}}`)
	g.awaitGone("groups/" + id)
}

// requireConsistent copies a group snapshot or the group, and reads the copies in the guest. In the order of
// the writes, their numbers may fall once, by one.
func (g *groupTest) requireConsistent(key, id string) {
	copied := g.must(http.MethodPost, "groups/action", `{"create-from-src": {%q: %q}}`, key, id)
	g.requireAvailable("groups/" + copied)
	b, err := g.cloud.sendAt("volume 3.25", http.MethodGet, volumeURL(g.cloud)+"groups/"+copied+"?list_volume=true", "")
	require.NoError(g.t, err)
	var shown struct{ Group struct{ Volumes []string } }
	require.NoError(g.t, json.Unmarshal(b, &shown))
	found := map[string]int{}
	for _, v := range shown.Group.Volumes {
		line := g.firstWords(v)
		require.Len(g.t, line, 2)
		found[line[1]], err = strconv.Atoi(line[0])
		require.NoError(g.t, err)
	}
	g.t.Logf("the copy has the numbers %v", found)
	require.Len(g.t, found, len(shown.Group.Volumes))
	require.GreaterOrEqual(g.t, len(found), 3)
	devices := slices.Sorted(maps.Keys(found))
	for i, d := range devices[1:] {
		require.LessOrEqual(g.t, found[d], found[devices[i]])
		require.GreaterOrEqual(g.t, found[d], found[devices[0]]-1)
	}
	g.deleteGroup(copied)
}

// holds returns how many volumes an agent holds.
func (a *agent) holds() int {
	paths, _ := filepath.Glob(filepath.Join(a.state, "run", "*.queue"))
	below, _ := filepath.Glob(filepath.Join(a.state, "run", "*", "*.queue"))
	return len(paths) + len(below)
}

func (g *groupTest) awaitHolds(a *agent, least int) {
	g.t.Helper()
	require.Eventually(g.t, func() bool { return a.holds() >= least }, time.Minute, 2*time.Millisecond)
}

// checkHoldEndsByItself stops the server and kills all agents while they hold the writes. The guest must go on
// without them. The volume with two copies stays out, because its hosts need a server to find each other.
func (g *groupTest) checkHoldEndsByItself(own *agent) {
	g.must(http.MethodPut, "groups/"+g.group, `{"group": {"remove_volumes": %q}}`, g.members[3])
	id := g.take()
	g.awaitHolds(own, 1)
	thaw := g.servers[0].freeze()
	g.awaitHolds(own, 2)
	<-time.After(volumes.HoldLimit / 4) // no sign tells that the engines behind the barriers have started
	for _, a := range g.clients {
		a.kill()
	}
	began := time.Now()
	g.counted("n")
	g.t.Logf("the guest wrote again %v after the kill", time.Since(began).Round(time.Second))
	thaw()
	for _, a := range g.clients {
		a.start()
	}
	g.waitHosts(len(g.clients))
	g.requireFailedOrConsistent(id) // it begins anew if no report has reached the server
	g.drop(id)
	g.must(http.MethodPut, "groups/"+g.group, `{"group": {"add_volumes": %q}}`, g.members[3])
}

func (g *groupTest) requireFailedOrConsistent(id string) {
	status := g.settled("group_snapshots/" + id)
	if g.t.Logf("after the kill the group snapshot is %s", status); status != "error" {
		g.requireConsistent("group_snapshot_id", id)
	}
}

func (g *groupTest) killDuringHold(own, victim *agent) {
	id := g.take()
	g.awaitHolds(own, 1)
	<-time.After(rand.N(2 * time.Second)) // chooses the phase
	victim.restart()
	g.leader()
	g.requireFailedOrConsistent(id)
	g.counted("n")
	g.waitHosts(len(g.clients))
	g.drop(id)
}
