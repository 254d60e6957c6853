//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
)

// drill follows the manual's page on the loss of the whole cloud.
type drill struct {
	*guide
	objects  objectFleet
	settings string // of each server
}

// drillSettings returns the lines for the server block. target has those of the target, without the passphrase.
func drillSettings(t *testing.T, target string) string {
	passphrase := filepath.Join(t.TempDir(), "passphrase")
	require.NoError(t, os.WriteFile(passphrase, []byte("a passphrase\n"), 0o600))
	return fmt.Sprintf("s3 {\n enabled = true\n reserve_mib = 1\n}\nbackup {\n bandwidth_mib = 16\n"+
		"target \"offsite\" {\n%s\npassphrase_file = %q\n}\n}\n", target, passphrase)
}

func newDrill(f *fleet, settings string) *drill {
	d := &drill{guide: guideOf(f), settings: settings}
	for _, heading := range []string{"Back up", "Restore onto empty machines"} {
		for _, block := range codeBlocks(f.t, "website/docs/fire-drill.md", heading) {
			script := ""
			for _, command := range regexp.MustCompile(`(?m)^ *\$ (.*\n)`).FindAllStringSubmatch(block, -1) {
				script += command[1]
			}
			d.blocks = append(d.blocks, script)
		}
	}
	d.objects = objectFleet{f, s3KeyOf(f.t, f.operate(f.servers[0], "aws credentials -env"))}
	eventually(f.t, time.Minute, "a bucket", func() error { return d.objects.put(f.servers[0], "", nil) })
	return d
}

// take returns the commands of the next code block.
func (d *drill) take() string {
	script := d.blocks[0]
	d.blocks = d.blocks[1:]
	return script
}

func (d *drill) step(script string) string {
	d.t.Helper()
	out := d.run(d.servers[0], script)
	d.t.Logf("%s%s", script, out)
	return out
}

const busyObjects = 8

// backUp makes the backups while all objects are overwritten in turn, each with the number of the round. The
// large object takes longer to save than the servers keep replaced data by themselves.
func (d *drill) backUp() {
	require.NoError(d.t, d.objects.put(d.servers[0], "large", randomObject(64<<20)))
	overwrite := func(round int) (err error) {
		for i := 0; i < busyObjects && err == nil; i++ {
			err = d.objects.put(d.servers[0], fmt.Sprint("busy-", i), fmt.Append(nil, round))
		}
		return err
	}
	require.NoError(d.t, overwrite(0))
	ctx, stop := context.WithCancel(d.t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for round := 1; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			if overwrite(round) == nil {
				round++
			}
		}
	})
	require.Regexp(d.t, `cloud +RegionOne .* available`, d.step(d.take()))
}

// requireObjects wants that the objects are of one moment.
func (d *drill) requireObjects() {
	last := d.servers[len(d.servers)-1]
	var rounds []int
	for i := range busyObjects {
		var got bytes.Buffer
		require.NoError(d.t, d.objects.key.send(d.t.Context(), http.MethodGet, fmt.Sprint(last.url(), "/box/busy-", i),
			nil, 0, &got))
		round, err := strconv.Atoi(got.String())
		require.NoError(d.t, err)
		rounds = append(rounds, round)
	}
	slices.Reverse(rounds)
	require.True(d.t, slices.IsSorted(rounds) && rounds[busyObjects-1]-rounds[0] <= 1, "rounds %v", rounds)
	require.NoError(d.t, d.objects.key.send(d.t.Context(), http.MethodGet, last.url()+"/box/large", nil, 0, io.Discard))
}

// burn ends all agents, and deletes their data.
func (d *drill) burn() {
	for _, a := range slices.Concat(d.servers, d.clients) {
		a.kill()
		a.killPlugins()
		a.killDaemons()
		if a.virt != nil {
			a.virt.script("stop", "--guests", a.virt.dir)
			removeMounts(a.state)
			require.NoError(d.t, os.RemoveAll(a.virt.instances))
			require.NoError(d.t, os.RemoveAll(a.state))
		}
		require.NoError(d.t, os.RemoveAll(a.dir))
	}
	require.NoError(d.t, os.Truncate(filepath.Join(d.dir, "admin.openrc"), 0))
}

// restore follows the steps with new servers at the old addresses, and returns what -lost has printed.
func (d *drill) restore(hosts ...*agent) (out string) {
	old := d.clients
	for i, a := range d.servers {
		lines := fmt.Sprintf("retry_join = [%q]\n retry_interval = \"200ms\"", d.servers[0].ip)
		if i == 0 {
			lines = "bootstrap_expect = 1"
		}
		d.servers[i] = d.config("new-"+a.name, a.ip, fmt.Sprintf("server {\n enabled = true\n encrypt = %q\n %s\n"+
			"lease_ttl = \"20s\"\n heartbeat_interval = \"1s\"\n%s%s}\n", gossipKey, lines, steadyLeader, d.settings))
	}
	first := d.servers[0]
	d.step(d.take()) // keys
	first.start()
	eventually(d.t, time.Minute, "a healthy server", func() error {
		_, err := d.cloud.send(http.MethodGet, first.url()+"/v1/agent/health", "")
		return err
	})
	require.Contains(d.t, d.step(d.take()), "Restored the cloud")
	d.password = regexp.MustCompile(`Password\W+ (\S+)`).FindStringSubmatch(d.step(d.take()))[1]
	d.guide.dir = guideOf(d.fleet).dir
	d.cloud, d.clients = login(d.t, first.url(), "admin", d.password, "admin"), hosts
	for _, a := range slices.Concat(d.servers[1:], hosts) {
		a.start()
	}
	d.await(first, "test $(kilonova operator raft list-peers | grep -cw yes) = 3")
	for _, a := range hosts {
		d.awaitCLI("true", "{{.schedulable}}", "host", "status", a.name)
	}
	fence := d.take()
	for _, a := range old {
		d.awaitCLI("down", "{{.status}}", "host", "status", a.name)
		d.step(strings.ReplaceAll(fence, "host-1", a.name))
	}
	out = d.step(d.take())
	_, err := d.try(first, "kilonova backup policy run cloud")
	require.ErrorContains(d.t, err, "operator take-over")
	takeOver, rest, _ := strings.Cut(d.take(), "\n")
	d.step(takeOver + "\n")
	remove, run, _ := strings.Cut(rest, "\n")
	for _, a := range old {
		d.step(strings.ReplaceAll(remove, "host-1", a.name) + "\n")
	}
	d.step(run)
	require.Empty(d.t, d.blocks)
	d.requireObjects()
	return out
}

// identities lists the ids and addresses that must come back.
func (d *drill) identities() string {
	return d.run(d.servers[0], `kilonova instance list -t '{{range .}}{{.id}} {{.name}} {{.status}} {{.addresses}}
{{end}}'; kilonova volume list -t '{{range .}}{{.id}} {{.status}}
{{end}}'`)
}

func TestCloudComesBack(t *testing.T) {
	t.Parallel()
	settings := drillSettings(t, fmt.Sprintf("dir = %q", t.TempDir()))
	f := fleetSpec{clients: 1, lease: leaseTTL, server: steadyLeader + settings,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return "" }}.start(t)
	d := newDrill(f, settings)
	image, _ := f.prepare(f.cloud, []byte("image data"))
	f.line("flavor create -vcpus 1 -memory 64 -disk 2 small")
	f.line("instance run -flavor small -image test -network none web")
	f.line("instance run -flavor small -image test -network none -root-volume 1 db")
	f.line("instance stop db")
	f.line("volume create -size 1 spare")
	before := d.identities()
	d.backUp()
	f.refuseLine("operator backup restore -at 2020-01-01T00:00:00Z", "no backup of the cloud is from")
	f.line("instance run -flavor small -image test -network none later")
	later := f.line("backup create -t {{.id}} later")

	d.burn()
	d.restore(f.config("new-client", f.net+".21", fmt.Sprintf("client {\n enabled = true\n drivers = [\"fake\"]\n"+
		"encrypt = %q\n retry_join = [%q]\n}\n", gossipKey, f.servers[0].ip)))
	require.Equal(t, before, d.identities())
	data, err := f.cloud.send(http.MethodGet, f.cloud.image.ServiceURL("images", image, "file"), "")
	require.NoError(t, err)
	require.Equal(t, "image data", string(data))
	f.line("backup restore -name later " + later)
	f.line("backup restore -volume root " + later)
	require.Contains(t, d.run(f.servers[0], "kilonova backup restore -lost"), "Nothing is lost")
}

const drillJob = `
job "pg" {
  group "db" {
    flavor = "small"
    image  = "database"
    backup = "cloud"
    network "red" {}
    volume "data" { size = 1 }
    check "ready" { port = 5432 }
    update { min_healthy_time = "1s" }
  }
}`

// TestFireDrill has a guest that writes to two disks and whose image is gone, a job, and a detached encrypted volume.
func TestFireDrill(t *testing.T) {
	t.Parallel()
	endpoint := "http://" + cephtest.Start(t).StartS3(t)
	require.NoError(t, s3Key{AccessKeyID: "key", SecretAccessKey: "secret"}.send(t.Context(), http.MethodPut,
		endpoint+"/backups", nil, 0, io.Discard))
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte("secret\n"), 0o600))
	settings := drillSettings(t, fmt.Sprintf("endpoint = %q\nbucket = \"backups\"\naccess_key = \"key\"\n"+
		"secret_key_file = %q\npath_style = true", endpoint, secret))
	r := volumeSiteOf(newSite(t, 3, 2, func(f *site) {
		for _, a := range f.servers {
			a.configure("server {\n" + steadyLeader + settings + "}")
		}
	}))
	d := newDrill(r.fleet, settings)
	createImage(r.s, "database", "/etc/rc.local", database)
	job := filepath.Join(t.TempDir(), "pg.hcl")
	require.NoError(t, os.WriteFile(job, []byte(drillJob), 0o600))
	require.Contains(t, r.job(1, "run "+job), `backup policy "cloud" not found`)
	r.line("backup policy set -cron @yearly -keep last=1 -tag none cloud")
	r.job(0, "run -detach "+job)
	r.boot("--image guest")
	r.create("data", "--size 1")
	r.shell.run(fmt.Sprintf("mke2fs -q %[1]s && mkdir /data && mount -t ext4 %[1]s /data", r.attach("data")))
	r.create("spare", "--size 1 --type secret")
	r.shell.run("echo marker | dd conv=fsync of=" + r.attach("spare"))
	r.detach("spare")
	r.os("image delete guest")
	slot := r.requireVersion("pg", 1, 1)[0]
	r.shell.run(countOnBoth)
	identities, before := d.identities(), r.counted("both")
	d.backUp()
	after := r.counted("both")

	d.burn()
	for _, a := range r.clients {
		r.wire.ip("-n", a.space, "link", "set", "eth0", "down")
	}
	d.restore(r.newHost(3), r.newHost(4))
	r.s = r.stock(r.servers[0])
	r.s.quick = true
	require.Equal(t, identities, d.identities())
	r.bootID() // at its old floating IP
	r.requireOneMoment(before, after)
	require.Equal(t, "marker", r.shell.run("head -n 1 "+r.attach("spare")))
	require.Equal(t, slot.InstanceID, r.requireVersion("pg", 1, 1)[0].InstanceID)
	require.Contains(t, r.job(0, "logs pg pg-db-0"), "DATA OF "+slot.InstanceID)

	last := r.cli("backup", "list", "-t", "{{(index . 0).id}}", residentName)
	r.line("backup restore -disk 1 -volume copy " + last)
	r.shell.run("mkdir -p /copy && mount -t ext4 " + r.attach("copy") + " /copy")
	r.requireNumbers("/copy/second", before)
}
