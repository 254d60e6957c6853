package config

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/internal/released"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files again")

func fullFixture(t testing.TB) (dir, path string) {
	text, err := os.ReadFile(filepath.Join("testdata", "full.hcl"))
	require.NoError(t, err)
	dir = configtest.FixtureDir(t)
	return dir, configtest.WriteFile(t, dir, "full.hcl", string(text))
}

func TestFullFixtureSetsEverySetting(t *testing.T) {
	t.Parallel()
	_, path := fullFixture(t)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	l := newLoader()
	l.parse(path, text)
	require.Empty(t, l.problems)
	set := map[string]bool{} // of labelled blocks, each setting must be in one of them
	for path := range l.sources {
		set[withoutLabels(path)] = true
	}
	eachSetting("", reflect.ValueOf(l.config).Elem(), func(path string, _ reflect.StructField, _ reflect.Value) {
		conflicts := path == "client.hosts" || path == "client.migration_pki_dir" // with simulated_hosts and tls.rpc
		conflicts = conflicts || path == "server.network.vlan_ranges"             // with Neutron
		require.True(t, set[withoutLabels(path)] || conflicts,
			"testdata/full.hcl does not set %s: add it with a value that is not the default", path)
	})
}

// The fixture of the latest release sets each of its settings.
func TestReleasedSettings(t *testing.T) {
	t.Parallel()
	text := released.File(t, released.Latest(), "command/agent/config/testdata/full.hcl")
	_, problems := load(t, "-config", configtest.WriteFile(t, configtest.FixtureDir(t), "full.hcl", text))
	require.Empty(t, problems)
}

func withoutLabels(path string) string {
	return regexp.MustCompile(` "[^"]*"`).ReplaceAllString(path, "")
}

func TestFullFixtureReachesTheConfig(t *testing.T) {
	t.Parallel()
	dir, path := fullFixture(t)
	conf, problems := load(t, "-config", path)
	require.Empty(t, problems)
	defaults, problems := load(t, "-dev", "-driver", "libvirt", "-data-dir", t.TempDir())
	require.Empty(t, problems)
	var same []string
	eachOutput("", reflect.ValueOf(*conf), reflect.ValueOf(*defaults), func(path string, a, b reflect.Value) {
		if reflect.DeepEqual(a.Interface(), b.Interface()) {
			same = append(same, path)
		}
	})
	// What the fixture cannot tell apart: roles that -dev has too, what no setting says, and settings
	// that conflict with others.
	require.ElementsMatch(t, []string{"server.enabled", "client.enabled", "temp_data_dir",
		"client.hosts", "tls.auto", "telemetry.token_file", "server.backup.local", "client.migration_pki_dir"},
		except(same, "tls.verify_server_hostname"))
	require.Equal(t, "server.north.kilonova", conf.ServerName())
	require.Equal(t, []string{"-v"}, conf.Plugin("acme").Args)
	require.JSONEq(t, `{"latency":"5ms","failures":{"spawn":2},"on":[true,null,1.5]}`,
		string(conf.Plugin("fake").Config))
	require.JSONEq(t, `{}`, string(conf.Plugin("other").Config))
	golden(t, "full.json", dir, conf)
}

func except(list []string, one string) (rest []string) {
	for _, s := range list {
		if s != one {
			rest = append(rest, s)
		}
	}
	return rest
}

func TestDefaultsAreStated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := configtest.WriteFile(t, dir, "a.hcl", `
		data_dir = "DIR/data"
		server {
		  enabled = true
		  bootstrap_expect = 1
		  scheduler { workers = 2 }
		}
		client { enabled = true }`)
	conf, problems := load(t, "-config", path)
	require.Empty(t, problems)
	golden(t, "defaults.json", dir, conf)
}

// golden compares sanitized output with a file in testdata/golden, which `make docs` writes.
func golden(t *testing.T, name, dir string, conf *Config) {
	t.Helper()
	text, err := json.MarshalIndent(conf.Sanitized(), "", "  ")
	require.NoError(t, err)
	got := strings.ReplaceAll(string(text), dir, "DIR") + "\n"
	require.NotContains(t, got, "hunter2")
	require.NotContains(t, got, "AAECAwQF")
	path := filepath.Join("testdata", "golden", name)
	if *rewrite {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}

func TestLaterSourcesWin(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	configtest.WriteFile(t, dir, "conf/20.hcl", `
		log_json = false
		server { bootstrap_expect = 1 }
		plugin "libvirt" {
		  config { cpu_model = "qemu64" }
		}`)
	configtest.WriteFile(t, dir, "conf/10.json", `{
		"name": "from-json", "log_json": true, "data_dir": "DIR/data", "bind_addr": "127.0.0.1",
		"server": {"enabled": true, "bootstrap_expect": 5, "retry_join": ["a", "b"]},
		"client": {"enabled": true},
		"plugin": {"libvirt": {"config": {"cpu_model": "x", "vnc": "none"}}}}`)
	configtest.WriteFile(t, dir, "conf/30.hcl.off", `nonsense`)
	configtest.WriteFile(t, dir, "conf/.40.hcl", `nonsense`)
	last := configtest.WriteFile(t, dir, "last.hcl", `server { retry_join = ["c:1"] }`)
	set, flags := NewFlagSet()
	require.NoError(t, set.Parse([]string{"-config", filepath.Join(dir, "conf"), "-log-level", "warn", "-config", last,
		"-http-addr=127.0.0.1:8000"}))
	flags.machine = machine()
	flags.Getenv = func(name string) string {
		return map[string]string{"KILONOVA_LOG_LEVEL": "error", "KILONOVA_ZONE": "z9",
			"KILONOVA_ENCRYPT": strings.Repeat("A", 43) + "="}[name]
	}
	conf, err := Load(*flags)
	require.NoError(t, err)
	require.Equal(t, "from-json", conf.Name)
	require.False(t, conf.LogJSON, "a later false must win over an earlier true")
	require.Equal(t, 1, conf.Server.BootstrapExpect)
	require.Equal(t, []string{"c:1"}, conf.Gossip.RetryJoin, "lists are replaced")
	require.Equal(t, "warn", conf.LogLevel, "a flag wins over the environment")
	require.Equal(t, "z9", conf.Zone)
	require.Len(t, conf.Gossip.Key, 32)
	require.Equal(t, Endpoint{Bind: "127.0.0.1:8000", Advertise: "127.0.0.1:8000"}, conf.HTTP)
	require.Equal(t, "127.0.0.1:4747", conf.RPC.Bind)
	require.JSONEq(t, `{"cpu_model":"qemu64","vnc":"none"}`, string(conf.Plugin("libvirt").Config))
	require.Equal(t, []string{filepath.Join(dir, "conf/10.json"), filepath.Join(dir, "conf/20.hcl"), last}, conf.Files)
}

func TestDev(t *testing.T) {
	t.Parallel()
	conf, problems := load(t, "-dev", "-hosts", "3", "-http-addr", "127.0.0.1:0")
	require.Empty(t, problems)
	t.Cleanup(func() { _ = os.RemoveAll(conf.DataDir) })
	require.True(t, conf.Dev && conf.TempDataDir && conf.Server.Enabled && conf.Client.Enabled)
	require.Equal(t, []string{"fake"}, conf.Client.Drivers)
	require.Equal(t, 3, conf.Client.SimulatedHosts)
	require.Equal(t, "127.0.0.1:0", conf.HTTP.Bind)
	require.Equal(t, "127.0.0.1:4747", conf.RPC.Bind)
	require.Len(t, conf.Plugins, 1)
	require.Contains(t, strings.Join(conf.Notes, "\n"), conf.DataDir)

	again, problems := load(t, "-dev", "-driver", "libvirt", "-data-dir", t.TempDir())
	require.Empty(t, problems)
	require.False(t, again.TempDataDir)
	require.Equal(t, []string{"libvirt"}, again.Client.Drivers)
}

func TestDevTLSKeepsItsCertificates(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	conf, problems := load(t, "-dev", "-driver", "fake", "-data-dir", dir, "-tls")
	require.Empty(t, problems)
	require.True(t, conf.TLS.HTTP && conf.TLS.RPC && conf.TLS.VerifyServerHostname)
	first, err := os.ReadFile(conf.TLS.CertFile)
	require.NoError(t, err)
	again, problems := load(t, "-dev", "-driver", "fake", "-data-dir", dir, "-tls")
	require.Empty(t, problems)
	second, err := os.ReadFile(again.TLS.CertFile)
	require.NoError(t, err)
	require.Equal(t, first, second)
}

func TestRefusedDevLeavesNothing(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	_, problems := load(t, "-dev", "-driver", "fake", "-log-level", "loud")
	require.Len(t, problems, 1)
	entries, err := os.ReadDir(tmp)
	require.NoError(t, err)
	require.Empty(t, entries)
}

func TestReloadKeepsTheTemporaryDirectory(t *testing.T) {
	t.Parallel()
	set, flags := NewFlagSet()
	file := configtest.WriteFile(t, t.TempDir(), "a.hcl", `log_level = "info"`)
	require.NoError(t, set.Parse([]string{"-dev", "-driver", "fake", "-config", file}))
	flags.machine = machine()
	conf, err := Load(*flags)
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(conf.DataDir) })
	configtest.WriteFile(t, filepath.Dir(file), "a.hcl", `
		log_level = "debug"
		zone = "other"
		server {
		  scheduler { cpu_ratio = 2 }
		}
		client {
		  reserved { vcpus = 2 }
		}`)
	for range 2 {
		next, err := Reload(*flags, conf)
		require.NoError(t, err)
		require.Equal(t, conf.DataDir, next.DataDir)
		changed, restart := Changes(conf, next)
		require.Equal(t, []string{"client.reserved.vcpus", "log_level", "server.scheduler.cpu_ratio"}, changed)
		require.Equal(t, []string{"zone"}, restart)
	}
	configtest.WriteFile(t, filepath.Dir(file), "a.hcl", `log_level = "loud"`)
	_, err = Reload(*flags, conf)
	require.ErrorContains(t, err, "a.hcl:1,1: log_level")
}

func TestChanges(t *testing.T) {
	t.Parallel()
	base := Config{DataDir: "/a", Client: Client{Enabled: true, Drivers: []string{"x"}}, TLS: TLS{
		RPC: true, CAFile: "1"},
		Plugins: []Plugin{{Name: "libvirt", Config: []byte(`{"instances_dir":"/a/instances"}`)},
			{Name: "x", Path: "/x", Config: []byte(`{}`)}, {Name: "y"}}}
	server := base
	server.Server.Enabled, server.Client.Enabled = true, false
	founder := server
	founder.Server.BootstrapExpect = 1
	libvirt := base
	libvirt.Client.Drivers = []string{"libvirt"}
	for _, c := range []struct {
		name             string
		of               Config
		change           func(*Config)
		changed, restart []string
	}{
		{"settings of the driver", base, func(r *Config) { r.Plugins[1].Config = []byte(`{"a":1}`) },
			[]string{`plugin "x".config`}, nil},
		{"program of the driver", base, func(r *Config) { r.Plugins[1].Path, r.Plugins[1].Args = "/z", []string{"a"} },
			[]string{`plugin "x".args`, `plugin "x".path`}, nil},
		{"bootstrap_expect removed", founder, func(r *Config) { r.Server.BootstrapExpect = 0 }, nil, nil},
		{"another's settings", base, func(r *Config) { r.Plugins[2].Config = []byte(`{"a":1}`) }, nil, nil},
		{"another driver", base, func(r *Config) { r.Client.Drivers = []string{"y"} }, nil,
			[]string{"client.drivers"}},
		{"a server's drivers", server, func(r *Config) { r.Plugins[1].Path = "/z" }, nil, nil},
		{"the scheduler of a client", base, func(r *Config) { r.Server.Scheduler.Workers = 9 }, nil, nil},
		{"the scheduler of a server", server, func(r *Config) {
			r.Server.Scheduler.Workers, r.Server.Scheduler.Filters = 9, []string{"F"}
		},
			[]string{"server.scheduler.filters"}, []string{"server.scheduler.workers"}},
		{"names in certificates", base, func(r *Config) { r.TLS.VerifyServerHostname = true },
			[]string{"tls.verify_server_hostname"}, nil},
		{"certificates", base, func(r *Config) { r.TLS.CAFile = "2" }, []string{"tls.ca_file"}, nil},
		{"TLS off", base, func(r *Config) { r.TLS = TLS{} }, nil, []string{"tls.ca_file", "tls.rpc"}},
		{"data directory", libvirt, func(r *Config) { r.DataDir = "/b" }, nil, []string{"data_dir"}},
		{"instances directory", libvirt, func(r *Config) {
			r.Plugins[0].Config = []byte(`{"instances_dir":"/b/instances"}`)
		}, []string{`plugin "libvirt".config`}, nil},
		{"reserved", base, func(r *Config) { r.Client.Reserved.DiskGiB = 1 }, []string{"client.reserved.disk_gib"},
			nil},
	} {
		next := c.of
		next.Plugins = slices.Clone(c.of.Plugins)
		c.change(&next)
		changed, restart := Changes(&c.of, &next)
		require.Equal(t, c.changed, changed, c.name)
		require.Equal(t, c.restart, restart, c.name)
	}
}

func TestAdvertise(t *testing.T) {
	t.Parallel()
	base := `
		data_dir = "DIR/data"
		server {
		  enabled = true
		  bootstrap_expect = 1
		}
	`
	for _, c := range []struct{ name, text, rpc string }{
		{"the only address", ``, "192.168.7.8:4747"},
		{"bind address", `bind_addr = "10.9.8.7"`, "10.9.8.7:4747"},
		{"own port", `advertise { rpc = "example.org" }`, "example.org:4747"},
		{"own of all", `advertise { rpc = "[fd00::1]:99" }`, "[fd00::1]:99"},
	} {
		dir := t.TempDir()
		conf, problems := load(t, "-config", configtest.WriteFile(t, dir, "a.hcl", base+c.text))
		require.Empty(t, problems, c.name)
		require.Equal(t, c.rpc, conf.RPC.Advertise, c.name)
	}
}

func TestVLANRanges(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]string{
		``: "[{public 100 199}]",
		`vlan_ranges = { b = "7:7, 9:4094", a = "1:2" }`:          "[{a 1 2} {b 7 7} {b 9 4094}]",
		`vlan_ranges = { a = "7" }`:                               `invalid range "7"`,
		`vlan_ranges = { a = "0:7" }`:                             `invalid range "0:7"`,
		`vlan_ranges = { a = "8:7" }`:                             `invalid range "8:7"`,
		`vlan_ranges = { a = "7:4095" }`:                          `invalid range "7:4095"`,
		`vlan_ranges = { a = "1:2" }` + "\n" + `mode = "neutron"`: `without server.network.mode = "builtin"`,
	} {
		path := configtest.WriteFile(t, t.TempDir(), "a.hcl", "server {\nnetwork {\n"+setting+"\n}\n}")
		conf, problems := load(t, "-dev", "-driver", "fake", "-data-dir", t.TempDir(), "-config", path)
		if len(problems) > 0 {
			require.Contains(t, fmt.Sprint(problems), want)
		} else {
			require.Equal(t, want, fmt.Sprint(conf.Server.Network.VLANs))
		}
	}
}
