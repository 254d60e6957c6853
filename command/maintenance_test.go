package command

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// fails runs a command that must fail with a message.
func fails(t *testing.T, want string, args ...string) result {
	t.Helper()
	r := run(t, args...)
	require.Equal(t, ExitFailed, r.code, r.err)
	require.Contains(t, r.out+r.err, want)
	return r
}

// becomeMember makes the following commands run as a member of another project.
func (c *testCloud) becomeMember() {
	project, grant := c.admin.Projects[0], c.admin.Grants[0]
	project.ID, project.Name, grant.ProjectID = "members", "members", "members"
	member := slices.IndexFunc(c.admin.Roles, func(r identities.Role) bool { return r.Name == "member" })
	grant.RoleID = c.admin.Roles[member].ID
	propose(c.t, identities.IdentityUpsert, c.core, &identities.IdentityUpsertRequest{
		Projects: []identities.Project{project}, Grants: []identities.Grant{grant}})
	c.t.Setenv("OS_PROJECT_NAME", project.Name)
}

func TestOperationListFilters(t *testing.T) {
	c, _ := newMovers(t, nil)
	ok(t, "h2", "instance", "migrate", "-live", "one", "-t", "{{.host}}")
	c.failWith(func(*instances.Operation) string { return "it broke" })
	fails(t, "it broke", "instance", "stop", "one")
	list := func(want string, args ...string) result {
		return ok(t, want, append([]string{"operation", "list", "-t", "{{range .}}{{.kind}} {{end}}"}, args...)...)
	}
	require.Empty(t, list("stop live-migration create", "-limit", "3").err)
	require.Contains(t, list("stop", "-limit", "1").err, "newest 1")
	list("stop", "-failed", "-instance", "one", "-limit", "0")
	list("create", "-kind", "create")
	fails(t, `invalid kind "build"`, "operation", "list", "-kind", "build")
	fails(t, "no host", "operation", "list", "-host", "h3")
	require.Equal(t, ExitUsage, run(t, "operation", "list", "-failed", "-running").code)
	c.switchProject("other")
	list("")
	list("live-migration create", "-host", "h1")
}

func TestOperationCancel(t *testing.T) {
	c, id := newMovers(t, func(o *instances.Operation) bool { return o.Step == instances.StepExport })
	ok(t, id, "instance", "migrate", "-detach", "one", "-t", "{{.id}}")
	op := string(c.awaitStep(instances.StepExport).ID)
	c.becomeMember()
	client, err := (&session{}).native(t.Context())
	require.NoError(t, err)
	require.True(t, api.IsStatus(client.CancelOperation(t.Context(), op), http.StatusForbidden))
	c.switchProject("other")
	ok(t, op+"  migrate  failed: an administrator cancelled it", "operation", "cancel", op[:13])
	ok(t, "ACTIVE h1", "instance", "status", id, "-t", "{{.status}} {{.host}}")
	require.Equal(t, ExitUsage, run(t, "operation", "cancel", "").code)
}

// awaitStep waits for an operation that is held at a step.
func (c *testCloud) awaitStep(step instances.StepName) (found *instances.Operation) {
	require.Eventually(c.t, func() bool {
		for found = range instances.ActiveOperations(c.core.Stale()) {
			if found.Step == step {
				return true
			}
		}
		return false
	}, time.Minute, time.Millisecond)
	return found
}

func TestHostListAndDisable(t *testing.T) {
	newMovers(t, nil)
	ok(t, "h2", "instance", "migrate", "-live", "one", "-t", "{{.host}}")
	ok(t, "", "host", "disable", "-reason", "new fan", "h2")
	ok(t, "", "host", "disable", "h2")
	const as, names = "{{.disabled}} {{.disabled_reason}}", "{{range .}}{{.name}} {{end}}"
	ok(t, "true new fan", "host", "status", "h2", "-t", as)
	ok(t, "h1 h2", "host", "status", "-t", names)
	for _, key := range []string{"status", "instances", "vcpus", "memory", "disk"} {
		ok(t, "h2 h1", "host", "status", "-sort", key, "-t", names)
	}
	require.Regexp(t, `\nall +2 +1 +1/8000 +128/.*\nschedulable +1 +0 +0/4000 `, run(t, "host", "status").out)
	require.Equal(t, ExitUsage, run(t, "host", "status", "-sort", "size").code)
	ok(t, "", "host", "enable", "h2")
	ok(t, "false", "host", "status", "h2", "-t", as)
}

func TestDryRun(t *testing.T) {
	c, _ := newMovers(t, nil)
	dry := []string{"instance", "run", "-dry-run", "-flavor", "m1.tiny", "-image", "disk", "two"}
	index := c.core.Stale().Index()
	require.Contains(t, run(t, dry...).out, "The instance fits on 2 of 2 hosts; the scheduler would choose h")
	for o := range instances.Operations(c.core.Stale()) {
		require.LessOrEqual(t, o.CreateIndex, index, "a dry run creates nothing")
	}
	ok(t, "", "host", "disable", "h2")
	require.Regexp(t, `(?s)fits on 1 of 2 hosts; the scheduler would choose h1.*Filter +1 +h2: `, run(t, dry...).out)

	propose(t, instances.FlavorCreate, c.core, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "3", Name: "huge", VCPUs: 100, MemoryMiB: 256, RootGiB: 1, Public: true}})
	fails(t, "Quota exceeded for cores", append(dry, "-flavor", "huge")...)
	fails(t, "Invalid key_name", append(dry, "-key", "none")...)

	c.becomeMember()
	r := run(t, append(dry, "-json")...)
	require.Contains(t, r.out, `"fits": true`, r.err)
	require.NotRegexp(t, "h[12]", r.out)
	require.Zero(t, run(t, "network", "create", "-cidr", "10.1.0.0/24", "net").code)
	for _, network := range []string{"net", "auto"} { // the hosts have no network agents
		r = fails(t, "NetworkFilter", append(dry, "-network", network)...)
		require.Contains(t, r.out, "fits on 0 of 2 hosts.")
		require.NotRegexp(t, "h[12]", r.out)
	}
}

func TestForceLeave(t *testing.T) {
	c := newCloud(t)
	c.login()
	require.Contains(t, ok(t, "", "server", "force-leave", "two").err, "Removed: two")
	fails(t, "No agent is named", "server", "force-leave", "three")
	c.becomeMember()
	fails(t, "kilonova:agent:force_leave", "server", "force-leave", "two")
}

func TestConfigValidate(t *testing.T) {
	clearEnvironment(t)
	data := filepath.Join(t.TempDir(), "data")
	write := func(line string) {
		require.NoError(t, os.WriteFile("agent.hcl", fmt.Appendf(nil, "name = \"a\"\nbind_addr = \"127.0.0.1\"\n"+
			"data_dir = %q\nserver {\nenabled = true\nbootstrap_expect = 1\n%s\n}\n", data, line), 0o600))
	}
	write("")
	ok(t, "The configuration is valid: agent.hcl", "config", "validate", ".")
	require.NoDirExists(t, data)
	write("enabeld = true")
	fails(t, "agent.hcl:7", "config", "validate", "agent.hcl")
	write(`scheduler { filters = ["NoSuchFilter"] }`)
	fails(t, "NoSuchFilter", "config", "validate", "agent.hcl")
	require.Equal(t, ExitUsage, run(t, "config", "validate").code)
}

func TestOperatorDebug(t *testing.T) {
	c, _ := newMovers(t, nil)
	c.failWith(func(*instances.Operation) string { return "it broke" })
	fails(t, "it broke", "instance", "run", "-flavor", "m1.tiny", "-image", "disk", "-meta", "key=secret", "two")
	c.switchProject("other")
	ok(t, "report.tgz", "operator", "debug", "report.tgz")
	files := unpack(t, "report.tgz")
	for name, want := range map[string]string{"self.json": "9.9", "members.json": "127.0.0.2:4748",
		"peers.json": "127.0.0.2:4747", "hosts.json": "h2", "operations-failed.json": "it broke",
		"operations-running.json": "[]", "health.json": "ok", "errors.txt": "metrics.txt: "} {
		require.Contains(t, files[name], want, name)
		require.NotRegexp(t, `secret|"session"|\$2a\$`, files[name], name)
	}
	c.becomeMember()
	fails(t, "kilonova:agent:show", "operator", "debug", "member.tgz")
	require.NoFileExists(t, "member.tgz")
}

func TestOperatorProfile(t *testing.T) {
	c, _ := newMovers(t, nil)
	require.Contains(t, do(t, "operator profile -host h2 stacks"), "goroutine profile: total")
	ok(t, "heap.pprof", "operator", "profile", "heap")
	require.FileExists(t, "heap.pprof")
	fails(t, "Host h9 could not be found", "operator", "profile", "-host", "h9", "heap")
	fails(t, "There is no profile", "operator", "profile", "cmdline")
	require.Equal(t, ExitUsage, run(t, "operator", "profile", "-seconds", "0", "cpu").code)
	require.Equal(t, ExitUsage, run(t, "operator", "profile", "-seconds", "5", "heap").code)
	c.becomeMember()
	fails(t, "kilonova:hosts:profile", "operator", "profile", "-host", "h2", "heap")
}

// unpack returns the files of a compressed tar archive by their base names.
func unpack(t *testing.T, path string) map[string]string {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	plain, err := gzip.NewReader(bytes.NewReader(data))
	require.NoError(t, err)
	files, archive := map[string]string{}, tar.NewReader(plain)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		require.NoError(t, err)
		text, err := io.ReadAll(archive)
		require.NoError(t, err)
		files[filepath.Base(header.Name)] = string(text)
	}
}
