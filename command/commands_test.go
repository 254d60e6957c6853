package command

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestMain(m *testing.M) {
	if os.Getenv("COMP_LINE") != "" { // a shell of TestCompletion runs this program
		os.Exit(Main(context.Background(), SystemEnv(), os.Args[1:]))
	}
	machineClouds = "machine-clouds.yaml" // the machine may have a cloud of its own
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) { os.Exit(code) }))
}

func TestEveryCommand(t *testing.T) {
	for name, make := range registry {
		t.Run(name, func(t *testing.T) {
			d := make()
			a := &adapter{definition: d, ctx: t.Context()}
			help := a.Help()
			require.True(t, strings.HasPrefix(help, "Usage: kilonova "+name), help)
			require.NotContains(t, help, "\t")
			for line := range strings.SplitSeq(help, "\n") {
				require.LessOrEqual(t, len(line), 80, "too wide: %q", line)
				require.Equal(t, strings.TrimRight(line, " "), line, "space at the end")
			}
			require.NotEmpty(t, d.synopsis)
			require.NotContains(t, d.synopsis, "\n")
			require.False(t, strings.HasSuffix(d.synopsis, "."), "a synopsis has no full stop")
			if d.agent {
				require.Contains(t, help, "General Options:")
			}
			if d.output {
				require.Contains(t, help, "-json")
			}
			if words := strings.Fields(name); len(words) > 1 {
				require.Contains(t, parents, strings.Join(words[:len(words)-1], " "),
					"its parent has no help of its own")
			}
		})
	}
}

func TestBadArguments(t *testing.T) {
	clearEnvironment(t)
	for _, c := range []struct{ line, want string }{
		{"nonsense", `Unknown command "nonsense"`},
		{"instance nonsense", `Unknown command "instance nonsense"`},
		{"version -nonsense", "flag provided but not defined: -nonsense"},
		{"version one", "at most 0 arguments, not 1"},
		{"version -json -t x", "-json conflicts with -t"},
		{"version -t {{", "unclosed action"},
		{"instance run", "takes one argument, not 0"},
		{"instance run a", "missing -flavor or -image"},
		{"instance run -meta x a", "want KEY=VALUE"},
		{"instance console -n -1 a", "invalid -n -1"},
		{"instance console -attach -f a", "exclude each other"},
		{"instance console -read-only a", "needs -attach, -listen or -url"},
		{"instance console -url -protocol rdp a", "invalid -protocol"},
		{"console-proxy server-1", "invalid address"},
		{"console-proxy -listen :0 http://127.0.0.1:1", "without TLS"},
		{"instance resize a", "missing -flavor, -confirm or -revert"},
		{"instance resize -revert -confirm a", "-revert conflicts with"},
		{"instance resize -flavor x -confirm -detach a", "-detach conflicts with"},
		{"instance migrate", "takes one argument"},
		{"host fence", "takes one argument"},
		{"host orphans -remove a", "missing HOST"},
		{"host orphans -remove a -adopt a h", "conflicts"},
		{"host orphans -adopt-all -remove a h", "conflicts"},
		{"host orphans -name a", "need -adopt"},
		{"instance evacuate", "takes one argument"},
		{"migration status", "takes one argument"},
		{"migration abort", "takes one argument"},
		{"instance stop", "at least one argument"},
		{"image create a", `"a" is no short name (want one of debian-12, `},
		{"image create a b -checksum=", "want a checksum"},
		{"network create", "takes one argument, not 0"},
		{"network create a", "missing -cidr"},
		{"network create -cidr 10.1.0.1/24 a", `invalid -cidr "10.1.0.1/24"`},
		{"network create -cidr 10.1.0.0/24 -pool 10.1.0.9 a", `invalid -pool "10.1.0.9"`},
		{"network create -cidr 10.1.0.0/24 -gateway x a", `invalid -gateway "x"`},
		{"network create -cidr 10.1.0.0/24 -cidr fd00::/64 -gateway 10.1.0.9 a", "conflict with several -cidr"},
		{"network create -cidr 10.1.0.0/24 -vlan 7 a", "-vlan needs -physical"},
		{"port status", "takes one argument"},
		{"floating-ip attach a", "takes 2 arguments, not 1"},
		{"security-group allow -port 22 a", "-port needs -protocol"},
		{"security-group allow -protocol tcp -port 9-1 a", `invalid -port "9-1"`},
		{"security-group allow -protocol tcp -port ssh a", `invalid -port "ssh"`},
		{"server join", "at least one argument"},
		{"host status a b", "at most one argument, not 2"},
		{"host delete", "takes one argument, not 0"},
		{"operator raft remove-peer", "takes one argument, not 0"},
		{"monitor -log-level loud", `invalid -log-level "loud"`},
		{"tls ca create -days 0", "want 1 or more"},
		{"tls cert create", "missing role"},
		{"tls cert create -server -days 0", "want 1 or more"},
		{"join-token create -ttl 0s", "invalid -ttl"},
		{"region token create", "takes one argument, not 0"},
		{"region token create -ttl 0s west", "invalid -ttl 0s"},
		{"region join", "takes one argument, not 0"},
		{"region join -", "no token on stdin"},
		{"region list -ca -json", "-ca conflicts with"},
		{"region set-url west", "takes 2 arguments, not 1"},
		{"region remove", "takes one argument, not 0"},
		{"region promote west", "at most 0 arguments"},
		{"tls cert create -client -host-id 7", "invalid uuid"},
		{"identity bootstrap -openrc -json", "-openrc conflicts with"},
		{"identity bootstrap -password-stdin", "no password on stdin"},
		{"identity bootstrap -address nowhere", `invalid address "nowhere"`},
		{"driver fake fake", "takes one argument"},
		{"agent one", "at most 0 arguments"},
		{"agent -http-addr 80", "want HOST:PORT"},
	} {
		r := run(t, strings.Fields(c.line)...)
		require.Equal(t, ExitUsage, r.code, "%s\n%s", c.line, r.err)
		require.Contains(t, r.err, c.want, c.line)
		require.Empty(t, r.out, c.line)
	}
}

func TestRefusalsBeforeAnyRequest(t *testing.T) {
	clearEnvironment(t)
	closed := "http://" + testport.Reserve(t)
	require.NoError(t, os.WriteFile("clouds.yaml",
		[]byte("clouds:\n  half: {}\n  away:\n    auth: {auth_url: '"+closed+"/identity/v3', username: u, "+
			"password: p, project_name: p, user_domain_name: D, project_domain_name: D}\n"), 0o600))
	for _, c := range []struct{ line, want string }{
		{"server members", "no credentials: name a cloud"},
		{"server members -cloud none", `cloud "none" not found`},
		{"server members -cloud half", `cloud "half" in clouds.yaml has no auth section`},
		{"server members -cloud away", "cannot reach an agent at " + closed},
		{"server members -cloud away -ca-cert none.pem", "none.pem: no such file"},
		{"identity bootstrap -secret-file clouds.yaml -address " + closed, "cannot reach an agent at " + closed},
		{"identity bootstrap -data-dir .", "cannot read the bootstrap secret"},
		{"image create a none.img", "none.img: no such file or directory (want a file, a URL or one of debian-12"},
		{"image create a .", "is a directory"},
		{"driver none", `no driver "none" is built in`},
		{"driver fake", "kilonova driver check"},
		{"tls cert create -server", "`kilonova tls ca create` creates a CA"},
	} {
		r := run(t, strings.Fields(c.line)...)
		require.Equal(t, ExitFailed, r.code, "%s\n%s", c.line, r.err)
		require.Contains(t, r.err, c.want, c.line)
		require.Empty(t, r.out, c.line)
	}
}

func TestHelpAndVersion(t *testing.T) {
	r := run(t)
	require.Equal(t, 0, r.code)
	require.Contains(t, r.out, "Use the cloud:")
	for _, word := range firstWords() {
		require.Contains(t, r.out, "\n  "+word+" ", "it needs a group")
	}
	require.NotContains(t, r.out, "More:", "a command is in no group of help.go")
	require.Empty(t, r.err)
	require.Contains(t, run(t, "instance").out, "Create and start an instance")
	require.Equal(t, 0, run(t, "instance").code)
	require.Equal(t, 0, run(t, "operator", "raft").code)
	require.Contains(t, run(t, "instance", "run", "-help").out, "Usage: kilonova instance run")
	for _, args := range [][]string{{"version"}, {"-v"}, {"-version"}} {
		require.Contains(t, run(t, args...).out, "Kilonova 0.")
	}
	require.Regexp(t, `^go1\.`, run(t, "version", "-t", "{{.go}}").out)
	var info map[string]string
	require.NoError(t, json.Unmarshal([]byte(run(t, "version", "-json").out), &info))
	require.Contains(t, info, "commit")
}

func TestKeygen(t *testing.T) {
	r := run(t, "operator", "gossip", "keygen")
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(r.out))
	require.NoError(t, err)
	require.Len(t, key, 32)
	require.NotEqual(t, r.out, run(t, "operator", "gossip", "keygen").out)
}

func TestCertificates(t *testing.T) {
	clearEnvironment(t)
	r := run(t, "tls", "ca", "create")
	require.Equal(t, 0, r.code, r.err)
	require.Equal(t, "kilonova-ca.pem\nkilonova-ca-key.pem\n", r.out)
	info, err := os.Stat("kilonova-ca-key.pem")
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())
	require.Contains(t, run(t, "tls", "ca", "create").err, "kilonova-ca.pem exists")
	require.Equal(t, "server-0.pem\nserver-0-key.pem\n", run(t, "tls", "cert", "create", "-server", "-client", "-san",
		"10.0.0.1").out)
	require.Equal(t, "server-1.pem\nserver-1-key.pem\n", run(t, "tls", "cert", "create", "-server").out)
	require.Equal(t, "me.pem\nme-key.pem\n", run(t, "tls", "cert", "create", "-cli", "-name", "me").out)
	require.Contains(t, run(t, "tls", "cert", "create", "-client", "-days", "9999").err, "fewer days")

	dir, err := os.Getwd()
	require.NoError(t, err)
	set, flags := config.NewFlagSet()
	conf := `data_dir = "` + dir + `/data"` +
		"\nbind_addr = \"127.0.0.1\"\nserver {\n enabled = true\n bootstrap_expect = 1\n}\ntls {\n http = true\n " +
		"rpc = true\n ca_file = \"" +
		dir + "/kilonova-ca.pem\"\n cert_file = \"" + dir + "/server-0.pem\"\n key_file = \"" + dir +
		"/server-0-key.pem\"\n}\n"
	require.NoError(t, os.WriteFile("a.hcl", []byte(conf), 0o600))
	require.NoError(t, set.Parse([]string{"-config", "a.hcl"}))
	_, err = config.Load(*flags)
	require.NoError(t, err, "an agent must take what the commands make")
}

func TestAgentRefusesItsConfiguration(t *testing.T) {
	clearEnvironment(t)
	require.NoError(t, os.WriteFile("a.hcl", []byte("server {\n  enabled = true\n  bootstrap_expect = 2\n}"), 0o600))
	r := run(t, "agent", "-config", "a.hcl", "-data-dir", t.TempDir())
	require.Equal(t, ExitUsage, r.code)
	require.Contains(t, r.err, "  a.hcl:3,3: server.bootstrap_expect: invalid number 2")
	require.Contains(t, run(t, "agent", "-help").out, "KILONOVA_ENCRYPT")
}

func TestBootstrapOnce(t *testing.T) {
	newCloud(t)
	dir := t.TempDir()
	t.Setenv("KILONOVA_DATA_DIR", dir)
	for _, wrong := range []string{"", "a guess"} {
		require.NoError(t, os.WriteFile(dir+"/bootstrap-secret", []byte(wrong), 0o600))
		require.Contains(t, run(t, "identity", "bootstrap").err, "invalid secret")
	}
	require.NoError(t, os.WriteFile(dir+"/bootstrap-secret", []byte("bootstrap secret\n"), 0o600))
	r := runWith(t, t.Context(), "correct horse\n", "identity", "bootstrap", "-user", "root", "-password-stdin",
		"-json")
	require.Equal(t, 0, r.code, r.err)
	var admin map[string]string
	require.NoError(t, json.Unmarshal([]byte(r.out), &admin))
	require.Equal(t, "correct horse", admin["password"])
	require.Equal(t, "root", admin["user_name"])
	r = run(t, "identity", "bootstrap", "-openrc")
	require.Equal(t, ExitFailed, r.code)
	require.Empty(t, r.out)
	require.Contains(t, r.err, "already has an administrator")
}

func TestOpenrcRoundTrip(t *testing.T) {
	c := newCloud(t)
	c.login()
	t.Setenv("OS_PASSWORD", "it's secret")
	r := run(t, "openrc")
	require.Equal(t, 0, r.code, r.err)
	require.Contains(t, r.out, "export OS_AUTH_URL='"+c.url+"/identity/v3'\n")
	require.Contains(t, r.out, `export OS_PASSWORD='it'\''s secret'`)
	require.Contains(t, r.out, "export OS_USER_DOMAIN_NAME='Default'\n")
	require.NotContains(t, r.out, "OS_CACERT")
	t.Setenv("OS_CACERT", "")
	require.NoError(t, os.WriteFile("clouds.yaml",
		[]byte("clouds:\n  c:\n    cacert: "+caFixture(t)+"\n    auth: {auth_url: '"+c.url+
			"/identity/v3', username: u}\n"), 0o600))
	require.Contains(t, run(t, "openrc", "-cloud", "c").out, "export OS_CACERT=")

	r = run(t, "openrc", "-cloud", "c", "-public-url", "https://cloud.example.com:4746/")
	require.Contains(t, r.out, "export OS_AUTH_URL='https://cloud.example.com:4746/identity/v3'\n")
	require.NotContains(t, r.out, "OS_CACERT")
	for _, invalid := range []string{"cloud.example.com", "http://cloud.example.com", "https://a/identity/v3"} {
		require.Equal(t, 2, run(t, "openrc", "-public-url", invalid).code, invalid)
	}
}

func caFixture(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	require.Equal(t, 0, run(t, "tls", "ca", "create", "-dir", dir).code)
	return filepath.Join(dir, caFile)
}

func TestCluster(t *testing.T) {
	c := newCloud(t)
	c.login()
	require.Equal(t, "Name  Address         Role    Status  Leader  Version  Region  Zone\n"+
		"one   127.0.0.1:4748  server  alive   yes     9.9      -       -\n"+
		"two   127.0.0.2:4748  client  failed  -       -        -       z\n", run(t, "server", "members").out)
	require.Regexp(t, `^ID +Address +State +Voter +Name +Applied +Format +Images +Health\n`+
		`s1 +127.0.0.1:4747 +leader +yes +- +\d+ +\d+ +- +ok\n`+
		`s2 +127.0.0.2:4747 +follower +no +two +- +- +- +unreachable\n$`,
		run(t, "operator", "raft", "list-peers").out)
	require.Equal(t, "Joined: 0 of 1 answered.\n", run(t, "server", "join", "10.0.0.1").out)

	c.core.Info.LeaderID, c.core.Info.LeaderAddr = "", ""
	require.NotContains(t, run(t, "server", "members").out, "yes", "members can be listed without a leader")

	host := c.core.AddHost("h1")
	c.core.AddHost("h2")
	require.Contains(t, run(t, "host", "status").out, "h2    nova  up      fake    0          0/4000")
	require.Regexp(t, `Name += h1\n`, run(t, "host", "status", string(host.ID[:8])).out)
	require.Equal(t, "h2\n", run(t, "host", "status", "h2", "-t", "{{.name}}").out)
	require.Contains(t, run(t, "host", "status", "h3").err, `no host with the id or name "h3"`)
	require.Contains(t, run(t, "host", "status", "").err, "2 hosts have ids that begin")
	require.Contains(t, run(t, "flavor", "list").out, "1   m1.tiny  1      128         1         yes")
}

func TestWhatIsGoneIsRemoved(t *testing.T) {
	c := newCloud(t)
	c.login()
	c.core.Removable = func(id structs.ServerID, force bool) error {
		if id == "s1" || !force {
			return structs.Errorf(structs.KindConflict, "not without force")
		}
		return nil
	}
	r := run(t, "operator", "raft", "remove-peer", "s2")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.err, "Error: not without force")
	require.Contains(t, run(t, "operator", "raft", "remove-peer", "s3").err, `No Raft peer has the id "s3"`)
	require.Equal(t, ExitUsage, run(t, "operator", "raft", "remove-peer", "").code)
	r = run(t, "operator", "raft", "remove-peer", "-force", "s2")
	require.Equal(t, 0, r.code, r.err)
	require.Empty(t, r.out)
	require.Equal(t, "Removed: s2 is no longer a Raft peer.\n", r.err)
	require.NotContains(t, run(t, "operator", "raft", "list-peers").out, "s2")

	host := c.core.AddHost("h1")
	r = run(t, "host", "delete", "h1")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.err, "Host h1 is up: stop its client first")
	propose(t, commands.HostStatus, c.core, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: host.ID, Epoch: host.Epoch, Status: instances.HostDown}}})
	require.Contains(t, run(t, "host", "delete", "h2").err, `no host with the id or name "h2"`)
	require.Equal(t, ExitUsage, run(t, "host", "delete", "").code, "every id begins with nothing")
	r = run(t, "host", "delete", string(host.ID[:8]))
	require.Equal(t, 0, r.code, r.err)
	require.Empty(t, r.out)
	require.Equal(t, "Deleted: host h1 ("+string(host.ID)+").\n", r.err)
	require.Equal(t, "[]\n", run(t, "host", "status", "-json").out)
}

func TestUsersMayNotOperate(t *testing.T) {
	c := newCloud(t)
	c.login()
	t.Setenv("OS_PROJECT_NAME", "elsewhere")
	r := run(t, "server", "members")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.err, "log in at "+c.url)
}

func TestLifeOfAnInstance(t *testing.T) {
	c := newCloud(t)
	c.login()
	c.core.AddHost("h1")
	c.work()
	image := c.upload("disk")
	require.Contains(t, run(t, "image", "list").out, image+"  disk  active  public      raw     1.0 MiB")

	r := run(t, "instance", "run", "-flavor", "m1.tiny", "-image", "disk", "-meta", "a=b", "one", "-t",
		"{{.id}} {{.status}} {{.flavor}} {{.metadata.a}}")
	require.Equal(t, 0, r.code, r.err)
	id, rest, _ := strings.Cut(r.out, " ")
	require.Equal(t, "ACTIVE m1.tiny b\n", rest)
	require.Contains(t, r.err, "build: accepted")
	require.Contains(t, r.err, "build: done, ACTIVE")
	require.NotContains(t, r.err, "\x1b", "no terminal, no escapes")

	for _, step := range [][2]string{{"stop", "SHUTOFF"}, {"start", "ACTIVE"}, {"reboot", "ACTIVE"}} {
		r := run(t, "instance", step[0], "one")
		require.Equal(t, 0, r.code, r.err)
		require.Equal(t, id+"  one  "+step[1]+"\n", r.out)
	}
	require.Contains(t, run(t, "instance", "start", "one").err, "(HTTP 409)")
	require.Contains(t, run(t, "instance", "list").out, id+"  one   ACTIVE  RUNNING  m1.tiny  h1")
	require.Contains(t, run(t, "instance", "list", "-status", "SHUTOFF", "-json").out, "[]")
	require.Contains(t, run(t, "instance", "status", id).out, "Name      = one\n")
	require.Contains(t, run(t, "instance", "status", "two").err, `no instance with the id or name "two"; `+
		"`kilonova instance list` lists them")
	require.Contains(t, run(t, "instance", "console", "one").out, "line 2\n")

	operations := run(t, "operation", "list", "-instance", id, "-t", "{{range .}}{{.kind}} {{.id}}\n{{end}}").out
	require.Contains(t, operations, "reboot-soft")
	var build string
	for line := range strings.SplitSeq(operations, "\n") {
		if kind, one, _ := strings.Cut(line, " "); kind == "create" {
			build = one
		}
	}
	require.Contains(t, run(t, "operation", "status", build[:13]).out, "Status          = succeeded\n")
	require.Contains(t, run(t, "operation", "status", build).out, "spawn")
	require.Contains(t, run(t, "operation", "status", "zz").err, "no operation with an id that begins")

	r = run(t, "instance", "delete", "one")
	require.Equal(t, 0, r.code, r.err)
	require.Empty(t, r.out)
	require.Contains(t, r.err, "delete: done, gone")
}

func TestInstanceThatCannotBeMade(t *testing.T) {
	c := newCloud(t)
	c.login()
	c.core.AddHost("h1")
	c.failWith(func(o *instances.Operation) string {
		if o.Status == instances.OpUndoing {
			return ""
		}
		return "the disk is full"
	})
	c.work()
	c.upload("disk")
	r := run(t, "instance", "run", "-flavor", "m1.tiny", "-image", "disk", "one")
	require.Equal(t, ExitFailed, r.code, r.err)
	require.Contains(t, r.err, "build: failed")
	require.Contains(t, r.err, "Error: build of instance ")
	require.Contains(t, r.err, "kilonova operation list -instance=")
	require.Empty(t, r.out)
	require.Contains(t, run(t, "instance", "run", "-flavor", "none", "-image", "disk", "x").err,
		`no flavor with the id or name "none"`)
	require.Contains(t, run(t, "instance", "run", "-flavor", "1", "-image", "none", "x").err,
		`no image with the id or name "none"`)
}

func TestInterruptedWaiting(t *testing.T) {
	c := newCloud(t)
	c.login() // without working hosts the build never ends
	c.upload("disk")
	require.Equal(t, 0, run(t, "instance", "run", "-flavor", "1", "-image", "disk", "-detach", "first").code)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs safeBuffer
	ended := make(chan int)
	go func() {
		ended <- Main(ctx, Env{Out: &out, Err: &errs}, []string{"instance", "run", "-flavor", "1", "-image", "disk",
			"second"})
	}()
	require.Eventually(t, func() bool { return strings.Contains(errs.String(), "build: accepted") }, 10*time.Second,
		10*time.Millisecond)
	cancel()
	require.Equal(t, ExitInterrupted, <-ended)
	require.Contains(t, errs.String(), "the operation goes on")
	require.Empty(t, out.String())
	require.Contains(t, run(t, "instance", "list").out, "second  BUILD")
}

func TestWaitingWithoutTheStream(t *testing.T) {
	c := newCloud(t)
	c.login()
	c.core.AddHost("h1")
	c.work()
	c.upload("disk")
	r := run(t, "instance", "run", "-flavor", "1", "-image", "disk", "one")
	require.Equal(t, 0, r.code, r.err)
	// Without an event stream the command polls.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	connection, err := (&session{Env: Env{Err: &safeBuffer{}}}).connect(ctx)
	require.NoError(t, err)
	connection.native = deafClient(t)
	server, err := connection.instance(ctx, "one")
	require.NoError(t, err)
	changes := connection.follow(ctx, server.ID, nil)
	select {
	case <-changes:
	case <-time.After(10 * time.Second):
		t.Fatal("no further request for the instance")
	}
}

func TestUploadThatFails(t *testing.T) {
	c := newCloud(t)
	c.login()
	r := runWith(t, t.Context(), "QFI\xfb this is no qcow2", "image", "create", "bad", "-")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.err, "Error: upload: ")
	require.Equal(t, "[]\n", run(t, "image", "list", "-json").out, "what could not be uploaded must be removed")
}

func TestMonitor(t *testing.T) {
	c := newCloud(t)
	c.login()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs safeBuffer
	ended := make(chan int)
	go func() { ended <- Main(ctx, Env{Out: &out, Err: &errs}, []string{"monitor", "-log-level", "warn"}) }()
	require.Eventually(t, func() bool {
		c.logger.Info("too quiet")
		c.logger.Warn("loud enough")
		return strings.Contains(out.String(), "loud enough")
	}, 10*time.Second, 20*time.Millisecond)
	cancel()
	require.Equal(t, 0, <-ended, errs.String())
	require.NotContains(t, out.String(), "too quiet")
}

func TestFollowConsole(t *testing.T) {
	testtool.Slow(t)
	c := newCloud(t)
	c.login()
	c.core.AddHost("h1")
	c.work()
	c.upload("disk")
	require.Equal(t, 0, run(t, "instance", "run", "-flavor", "1", "-image", "disk", "one").code)
	text := newText("first\n")
	c.core.Console = func(*instances.Instance, int) ([]byte, error) { return []byte(text.get()), nil }
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs safeBuffer
	ended := make(chan int)
	go func() { ended <- Main(ctx, Env{Out: &out, Err: &errs}, []string{"instance", "console", "-f", "one"}) }()
	for _, more := range []string{"first\n", "second\n", "third\n"} {
		require.Eventually(t, func() bool { return strings.HasSuffix(out.String(), more) }, 10*time.Second,
			10*time.Millisecond)
		text.add(map[string]string{"first\n": "second\n", "second\n": "third\n"}[more])
	}
	cancel()
	require.Equal(t, 0, <-ended, errs.String())
	require.Equal(t, "first\nsecond\nthird\n", out.String())
}

func TestAfter(t *testing.T) {
	for _, c := range []struct {
		seen, output, fresh string
		whole               bool
	}{
		{"", "a", "a", true}, {"a", "ab", "b", true}, {"ab", "ab", "", true}, {"xab", "abc", "abc", false},
		{strings.Repeat("x", 5000) + "end", strings.Repeat("x", 4500) + "endmore", "more", true},
		{"abc", "new", "new", false},
	} {
		fresh, whole := after(c.seen, c.output)
		require.Equal(t, c.fresh, fresh)
		require.Equal(t, c.whole, whole)
	}
}
