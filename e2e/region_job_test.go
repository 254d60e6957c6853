//go:build e2e

package e2e

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// One world serves images and jobs. East, which has three servers, is the source and leads the rollouts.
func TestRegionImagesAndJobs(t *testing.T) {
	t.Parallel()
	w := newRegionWorld(t, "east", "")
	for _, r := range w.all() {
		r.run("flavor", "create", "-memory", "64", "-disk", "1", "small")
	}
	w.upload("base", 512)
	checkImageCopy(t, w)
	checkRollout(t, w)
	checkRolloutFailures(t, w)
	checkRolloutWithKills(t, w)
	checkBatchRollout(t, w)
	checkRolloutsOfTwoLeaders(t, w)
}

func (w *world) all() []*cloudRegion { return []*cloudRegion{w.east, w.west, w.north} }

// upload gives east an image with random data, and returns its id.
func (w *world) upload(name string, size int) string {
	data := make([]byte, size)
	_, _ = rand.Read(data[min(size-16, 1<<16):]) // it begins with no known header
	require.NoError(w.t, os.WriteFile(filepath.Join(w.dir, name), data, 0o600))
	return w.east.run("image", "create", "-disk-format", "raw", "-property", "team=shop", "-t", "{{.id}}", name, name)
}

// awaitStaged waits until the region's only server has received a number of bytes of an image.
func (r *cloudRegion) awaitStaged(least int64) {
	r.t.Helper()
	r.await("a part of the image", func() error {
		missing := errors.New("too little has arrived")
		_ = filepath.WalkDir(r.servers[0].dir, func(path string, d fs.DirEntry, _ error) error {
			if info, err := os.Stat(path); err == nil && strings.Contains(path, "/staging/") && info.Size() >= least {
				missing = nil
			}
			return nil
		})
		return missing
	})
}

func checkImageCopy(t *testing.T, w *world) {
	east, west, north := w.east, w.west, w.north
	id, admin := w.upload("large", 48<<20), east.login("admin")
	require.ErrorContains(t, second(east.try("image", "copy", "-to", "mars", "large")), "want east or north or west")
	require.Contains(t, east.run("image", "copy", "-detach", "-to", "west", "large"), "importing in west")
	west.awaitStaged(2 << 20)
	west.cut(true)
	awaitOutput(west.servers[0], "region does not answer")
	east.restart(east.leader())
	west.cut(false)
	awaitOutput(west.servers[0], "image transfer resumed")
	west.restart(west.servers[0])
	west.leader()
	east.await("the copy", func() error {
		return east.has(1, "active in west", "image", "copy", "-to", "west", "large")
	})
	const facts = "{{.id}} {{.name}} {{.checksum}} {{.owner}}"
	require.Equal(t, east.run("image", "status", "-t", facts, "large"),
		west.run("image", "status", "-t", facts, "large"))
	require.Contains(t, west.must(200, admin, "GET", "/image/v2/images/"+id, "").body, `"shop"`)
	tasks := west.must(200, admin, "GET", "/image/v2/images/"+id+"/tasks", "").body
	require.Equal(t, 1, strings.Count(tasks, "api_image_import"), tasks)

	// Glance's method imports into an image with another id, and the copy outlives its source.
	east.run("image", "delete", "large")
	mine := strings.Split(north.must(201, admin, "POST", "/image/v2/images",
		`{"name": "mine", "disk_format": "raw", "container_format": "bare"}`).header.Get("Location"), "/images/")[1]
	north.must(202, admin, "POST", "/image/v2/images/"+mine+"/import", fmt.Sprintf(`{"method": {"name": `+
		`"glance-download", "glance_region": "west", "glance_image_id": %q, "glance_service_interface": "public"}}`,
		id))
	north.await("the import", func() error {
		return north.has(1, west.run("image", "status", "-t", "{{.checksum}}", "large"), "image", "status", "mine")
	})
}

// writeShop writes shop.hcl, with 3 slots in east and 2 in west and in north. The arguments are further lines.
func (w *world) writeShop(multiregion, west, group, update string) {
	require.NoError(w.t, os.WriteFile(filepath.Join(w.dir, "shop.hcl"), fmt.Appendf(nil, `
variable "count" { default = 2 }
variable "flavor" { default = "small" }
variable "image" { default = "base" }
variable "healthy" { default = "0s" }
job "shop" {
  multiregion {
    %s
    region "east" { vars = { count = 3 } }
    region "west" { vars = { %s } }
    region "north" {}
  }
  group "web" {
    count  = var.count
    flavor = var.flavor
    image  = var.image
    %s
    update {
      min_healthy_time = var.healthy
      %s
    }
  }
}`, multiregion, west, group, update), 0o600))
}

// awaitRollout waits until east's rollout and its regions have these statuses, and returns it.
func (w *world) awaitRollout(want string) (r api.Rollout) {
	w.t.Helper()
	var token string
	w.east.await("a login", func() error {
		a := w.east.tryLogin(byPassword("admin", worldPassword))
		token = a.header.Get("X-Subject-Token")
		return a.is(201)
	})
	w.east.await("the rollout", func() error {
		a := w.east.send(token, "GET", "/v1/jobs/shop/rollout", "")
		r = api.Rollout{}
		_ = json.Unmarshal([]byte(a.body), &r) // the statuses are compared
		got := r.Status
		for _, region := range r.Regions {
			got += " " + region.Status
		}
		if got != want {
			return fmt.Errorf("want %s: %s", want, a.body)
		}
		return nil
	})
	return r
}

// requireShops compares the version and the number of instances in east, west and north.
func (w *world) requireShops(want string) {
	w.t.Helper()
	var got []string
	for _, r := range w.all() {
		version, err := r.try("job", "status", "-region", r.name, "-t", "{{.job.version}}", "shop")
		if err != nil {
			require.ErrorContains(w.t, err, `no job "shop"`)
			version = "0"
		}
		got = append(got, "v"+version+"x"+r.run("instance", "list", "-t", "{{len .}}"))
	}
	require.Equal(w.t, want, strings.Join(got, " "))
}

func requireExit(t *testing.T, code int, text string, err error) {
	t.Helper()
	exit, ok := errors.AsType[*exec.ExitError](err)
	require.True(t, ok, "want exit code %d: %v", code, err)
	require.Equal(t, code, exit.ExitCode(), err)
	require.ErrorContains(t, err, text)
}

func checkRollout(t *testing.T, w *world) {
	east, west, north := w.east, w.west, w.north
	w.writeShop("", `flavor = "smal"`, "", "")
	requireExit(t, 1, `shop.hcl:15,14: region "west": group "web": flavor "smal" not found`,
		second(east.try("job", "plan", "shop.hcl")))
	requireExit(t, 1, `shop.hcl:15,14: region "west": group "web": flavor "smal" not found`,
		second(east.try("job", "run", "shop.hcl")))
	require.NoError(t, north.has(0, "base", "image", "list"))
	w.requireShops("v0x0 v0x0 v0x0")

	w.writeShop("", "", "", "")
	require.NoError(t, east.has(2, ", as a copy", "job", "plan", "shop.hcl"))
	require.NoError(t, east.has(1, ", as a copy", "job", "plan", "-region", "west", "shop.hcl"))
	index := east.run("job", "plan", "-t", "{{.check_index}}", "shop.hcl")
	require.Contains(t, east.run("job", "run", "-check-index", index, "shop.hcl"), "rollout successful")
	w.requireShops("v1x3 v1x2 v1x2")
	require.Equal(t, east.run("image", "status", "-t", "{{.id}}", "base"),
		north.run("image", "status", "-t", "{{.id}}", "base"))
	requireExit(t, 1, "plan again", second(east.try("job", "run", "-check-index", index, "shop.hcl")))
	require.NoError(t, north.has(3, "shop-web-0", "job", "status", "shop"))
	require.NoError(t, north.has(1, "shop-web-0", "job", "status", "-region", "west", "shop"))

	// Canaries wait in two regions at a time, and any region promotes them.
	w.writeShop("max_parallel = 2", "", `user_data = "two"`, "canary = 1")
	requireExit(t, 3, "kilonova job promote shop", second(east.try("job", "run", "shop.hcl")))
	waiting := w.awaitRollout("deploying waiting waiting ready")
	requireExit(t, 1, "not found", second(east.try("job", "run", "-var", "flavor=smal", "shop.hcl")))
	requireExit(t, 1, "exists already", second(east.try("job", "run", "-check-index", "0", "shop.hcl")))
	require.Equal(t, waiting.ID, w.awaitRollout("deploying waiting waiting ready").ID, "refused runs replace nothing")
	requireExit(t, 3, "kilonova job promote shop", second(west.try("job", "promote", "shop")))
	w.awaitRollout("deploying successful successful waiting")
	require.Contains(t, east.run("job", "promote", "shop"), "rollout successful")
	w.requireShops("v2x3 v2x2 v2x2")
}

func checkRolloutFailures(t *testing.T, w *world) {
	east, west := w.east, w.west
	// West fails. East goes back to its canary's version without a promotion, and north never begins.
	w.writeShop(`on_failure = "revert"`, `healthy = "2m"`, `user_data = "three"`, "")
	east.run("job", "run", "-detach", "shop.hcl")
	w.awaitRollout("deploying successful deploying ready")
	west.await("the submission", func() error { return second(west.try("job", "fail", "-detach", "shop")) })
	reverted := w.awaitRollout("failed reverted reverted ready")
	require.Contains(t, reverted.Reason, "region west: deployment failed")
	require.EqualValues(t, 4, reverted.Regions[0].Version)
	w.requireShops("v4x3 v4x2 v2x2")
	require.NoError(t, east.has(1, "copy of 2", "job", "history", "shop"))

	// West is cut off after the plans. It repairs its job alone, and east keeps its new version.
	w.writeShop("", "", `user_data = "five"`, "canary = 1\nprogress_deadline = \"12s\"")
	requireExit(t, 3, "job promote", second(east.try("job", "run", "shop.hcl")))
	west.cut(true)
	east.run("job", "promote", "-region", "east", "shop")
	lost := west.run("instance", "list", "-t", "{{(index . 0).id}}")
	west.run("instance", "delete", lost)
	require.Contains(t, w.awaitRollout("failed successful failed ready").Reason, "region west: unreachable for 12s")
	require.NoError(t, west.has(0, lost, "instance", "list"))
	out, err := west.try("job", "status", "shop")
	requireExit(t, 1, "region east does not answer", err)
	require.Contains(t, out, "shop-web-0")
	west.cut(false)
	w.requireShops("v5x3 v4x2 v2x2")
}

func checkRolloutWithKills(t *testing.T, w *world) {
	east, west, north := w.east, w.west, w.north
	w.upload("next", 16<<20)
	w.writeShop("", "", "", "")
	east.addUser(east.login("admin"), "ann")
	member := east.command("job", "run", "-detach", "-var", "image=next", "-var", "healthy=2s", "shop.hcl")
	member.Env = append(member.Env, "OS_USERNAME=ann")
	out, err := member.CombinedOutput()
	require.NoError(t, err, "%s", out)
	for _, at := range []struct {
		statuses string
		killed   *cloudRegion
	}{{"copying ready copying copying", east}, {"deploying successful deploying ready", west},
		{"deploying successful successful deploying", east}} {
		w.awaitRollout(at.statuses)
		at.killed.restart(at.killed.leader())
	}
	w.awaitRollout("successful successful successful successful")
	w.requireShops("v6x3 v5x2 v3x2")

	// A stop ends the rollout before it reaches the other regions.
	w.writeShop("", "", "", "canary = 1")
	requireExit(t, 3, "job promote", second(east.try("job", "run", "shop.hcl")))
	require.Contains(t, north.run("job", "stop", "shop"), "rollout cancelled")
	w.requireShops("v7x0 v5x0 v3x0")
	west.run("job", "stop", "-purge", "shop")
	w.requireShops("v0x0 v0x0 v0x0")
	requireExit(t, 1, `no job "shop"`, second(east.try("job", "status", "shop")))
}

// A run fails in the first region, whose new job is then stopped. Another region leads the rollout.
func checkBatchRollout(t *testing.T, w *world) {
	require.NoError(t, os.WriteFile(filepath.Join(w.dir, "sum.hcl"), []byte(`job "sum" {
  type = "batch"
  multiregion {
    on_failure = "revert"
    region "west" {}
    region "east" {}
  }
  group "all" {
    flavor = "small"
    image  = "base"
    batch { timeout = "1s" }
  }
}`), 0o600))
	requireExit(t, 1, "region west: run 1 is failed", second(w.east.try("job", "run", "-region", "north", "sum.hcl")))
	require.Equal(t, "north stopped none", w.west.run("job", "status", "-t",
		`{{.rollout.region}}{{range .regions}} {{with .job}}{{.goal}}{{else}}none{{end}}{{end}}`, "sum"))
}

// West leads a rollout. East leads the next, which waits before it has reached west. Then north is removed.
func checkRolloutsOfTwoLeaders(t *testing.T, w *world) {
	east, west := w.east, w.west
	said := func(args ...string) string {
		out, err := west.command(args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	w.writeShop("", "", "", "")
	west.run("job", "run", "shop.hcl")
	w.writeShop("", "", `user_data = "two"`, "canary = 1")
	requireExit(t, 3, "job promote", second(east.try("job", "run", "shop.hcl")))
	require.Equal(t, "east deploying",
		west.run("job", "status", "-t", "{{.rollout.region}} {{.rollout.status}}", "shop"))
	west.cut(true)
	out, err := west.try("job", "status", "shop")
	requireExit(t, 1, "region east does not answer", err)
	require.Contains(t, out, "successful (region east may have a newer one)")
	west.cut(false)
	require.Contains(t, said("job", "scale", "-detach", "shop", "web", "1"), "only in region west")

	east.run("region", "remove", "north")
	west.await("the removal", func() error {
		return errors.Join(west.has(0, "north", "region", "list"), second(west.try("job", "status", "shop")))
	})
	require.Contains(t, said("job", "status", "shop"), "Region north is not in the federation")
	require.Contains(t, said("job", "stop", "shop"), "rollout cancelled")
	require.Contains(t, said("job", "stop", "-purge", "shop"), "The job shop is gone.")
	for _, r := range []*cloudRegion{east, west} {
		requireExit(t, 1, `no job "shop"`, second(r.try("job", "status", "shop")))
	}
}
