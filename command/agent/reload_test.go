package agent

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/cli"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
)

// journal collects an agent's log.
type journal struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.b.Write(p)
}

// take returns the log since the last call.
func (j *journal) take() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	text := j.b.String()
	j.b.Reset()
	return text
}

// rigged is a running development agent with a configuration file that the test changes.
type rigged struct {
	*testing.T
	*agent
	dir   string
	flags config.Flags
	log   *journal
}

const timeout = 30 * time.Second

func startAgent(t *testing.T, text string) *rigged {
	r := &rigged{T: t, dir: configtest.FixtureDir(t), log: &journal{}}
	file := configtest.WriteFile(t, r.dir, "a.hcl", text)
	set, flags := config.NewFlagSet()
	require.NoError(t, set.Parse([]string{"-dev", "-driver", "fake", "-config", file, "-data-dir",
		filepath.Join(r.dir, "data"),
		"-http-addr", "127.0.0.1:0", "-rpc-addr", "127.0.0.1:0", "-serf-addr", "127.0.0.1:0"}))
	r.flags = *flags
	conf, err := config.Load(r.flags)
	require.NoError(t, err)
	r.agent = newAgent(conf, cli.NewMockUi(), r.log)
	t.Cleanup(r.stop)
	require.NoError(t, r.start(t.Context()))
	require.Eventually(t, func() bool { return r.host() != nil && r.host().DriverHealthy }, timeout,
		5*time.Millisecond)
	return r
}

func (r *rigged) host() *instances.Host {
	for h := range instances.Hosts(r.server.Stale()) {
		return h
	}
	return nil
}

// hangup changes the file and reloads it as SIGHUP does. It returns the log of the reload.
func (r *rigged) hangup(text string) string {
	configtest.WriteFile(r.T, r.dir, "a.hcl", text)
	next, err := config.Reload(r.flags, r.agent.now)
	require.NoError(r, err)
	r.log.take()
	r.reload(r.Context(), next)
	return r.log.take()
}

func (r *rigged) pluginPID() (pid int, command []string) {
	text, err := os.ReadFile(filepath.Join(r.dir, "data", "client", "plugins", "fake.plugin.json"))
	if err != nil {
		return 0, nil
	}
	var record struct {
		PID     int
		Address string
		Command []string
	}
	if json.Unmarshal(text, &record) != nil || record.Address == "" {
		return 0, nil
	}
	return record.PID, record.Command
}

// The agent applies the settings that it logs as applied, and names those that need a restart at
// each reload until they are back at their old values.
func TestReload(t *testing.T) {
	t.Parallel()
	r := startAgent(t, ``)
	epoch := r.host().Epoch
	said := r.hangup(`
		zone = "other"
		log_level = "debug"
		server {
		  scheduler {
		    cpu_ratio           = 7
		    resize_to_same_host = false
		  }
		}
		client {
		  reserved { vcpus = 3 }
		}
		plugin "fake" {
		  config { vcpus = 17 }
		}`)
	require.Contains(t, said,
		`applied="client.reserved.vcpus, log_level, plugin \"fake\".config, server.scheduler.cpu_ratio"`)
	require.Contains(t, said, "changed settings need a restart of the agent: "+
		"settings=\"server.scheduler.resize_to_same_host, zone\"\n")
	require.True(t, r.logger.IsDebug())
	require.Eventually(t, func() bool {
		h := r.host()
		return h.Reserved == instances.Resources{VCPUs: 3} && h.Total.VCPUs == 17 &&
			settings.GetClusterSettings(r.server.Stale()).CPURatio == 7
	}, timeout, 5*time.Millisecond)
	require.Equal(t, epoch, r.host().Epoch, "it is the same session")
	require.Equal(t, "nova", r.host().Zone)

	said = r.hangup(`
		zone = "other"
		server {
		  scheduler {
		    filters             = ["NoSuchFilter"]
		    resize_to_same_host = false
		  }
		}
		plugin "fake" {
		  config { vcpus = "many" }
		}`)
	require.Contains(t, said, `applied="client.reserved.vcpus, log_level"`)
	require.Contains(t, said, `cannot apply changed settings, keeping the old ones: settings="plugin \"fake\".config"`)
	require.Contains(t, said, "NoSuchFilter")
	require.Contains(t, said, "server.scheduler.resize_to_same_host, zone\"\n", "still not applied")
	require.Eventually(t, func() bool { return r.host().Reserved == instances.Resources{} }, timeout,
		5*time.Millisecond)
	require.EqualValues(t, 17, r.host().Total.VCPUs)

	said = r.hangup(`
		plugin "fake" {
		  config { vcpus = 17 }
		}`)
	require.Contains(t, said, "applied=nothing")
	require.NotContains(t, said, "restart")
}

// A changed program of the driver does not stop the running process.
func TestReloadOfTheDriversCapabilities(t *testing.T) {
	t.Parallel()
	r := startAgent(t, ``)
	takesQCOW2 := func() bool { return slices.Contains(r.host().Traits, "COMPUTE_IMAGE_TYPE_QCOW2") }
	require.True(t, takesQCOW2())
	r.hangup(`
		plugin "fake" {
		  config { image_formats = ["raw"] }
		}`)
	require.Eventually(t, func() bool { return !takesQCOW2() }, timeout, 5*time.Millisecond)
}

func TestReloadOfTheDriversProgram(t *testing.T) {
	t.Parallel()
	r := startAgent(t, ``)
	before, _ := r.pluginPID()
	self, err := os.Executable()
	require.NoError(t, err)
	said := r.hangup(`
		plugin "fake" {
		  path = "` + self + `"
		  args = ["driver", "fake", "another"]
		  config { vcpus = 18 }
		}`)
	require.Contains(t, said, `applied="plugin \"fake\".config"`)
	require.Contains(t, said,
		`changed settings apply when the driver's process starts again: settings="plugin \"fake\".args, plugin \"fake\".path"`)
	require.NotContains(t, said, "restart of the agent")
	require.Eventually(t, func() bool { return r.host().Total.VCPUs == 18 }, timeout, 5*time.Millisecond)
	pid, _ := r.pluginPID()
	require.Equal(t, before, pid)

	p, err := os.FindProcess(pid)
	require.NoError(t, err)
	require.NoError(t, p.Kill())
	require.Eventually(t, func() bool {
		now, command := r.pluginPID()
		return now != 0 && now != pid && strings.Join(command, " ") == self+" driver fake another"
	}, timeout, 5*time.Millisecond)
}

// verify_server_hostname and renewed files apply without a restart, unless TLS is turned on or off:
// then the whole block needs one.
func TestReloadOfTLS(t *testing.T) {
	t.Parallel()
	base := `
		region = "north"
		tls {
		  rpc = true
		  ca_file = "DIR/ca.pem"
		  cert_file = "DIR/agent.pem"
		  key_file = "DIR/agent-key.pem"
		  MORE
		}`
	with := func(more string) string { return strings.ReplaceAll(base, "MORE", more) }
	r := startAgent(t, with(""))
	require.True(t, r.now.TLS.VerifyServerHostname)
	for _, path := range config.ReloadablePaths("") {
		require.True(t, slices.ContainsFunc(r.parts(r.now), func(p part) bool { return config.Under(p.paths, path) }),
			"%s has the tag reload, but no part applies it", path)
	}
	said := r.hangup(with("verify_server_hostname = false"))
	require.Contains(t, said, "applied=tls.verify_server_hostname\n")
	require.NotContains(t, said, "restart")
	require.False(t, r.now.TLS.VerifyServerHostname)
	require.Empty(t, r.tlsFiles(r.now.TLS).ServerName)
	said = r.hangup(with(""))
	require.Contains(t, said, "TLS files reloaded")
	require.True(t, r.now.TLS.VerifyServerHostname)

	said = r.hangup(`region = "north"`)
	require.Contains(t, said, "applied=nothing")
	require.Contains(t, said,
		`settings="tls.ca_file, tls.cert_file, tls.key_file, tls.rpc, tls.verify_server_hostname"`)
	require.True(t, r.now.TLS.VerifyServerHostname, "what runs with TLS goes on with it")
}

// After SIGHUP the agent serves a renewed certificate, and verifies clients with the renewed CA.
func TestReloadOfCertificates(t *testing.T) {
	t.Parallel()
	conf := `
		region = "north"
		tls {
		  http = true
		  verify_https_client = true
		  ca_file = "DIR/ca.pem"
		  cert_file = "DIR/agent.pem"
		  key_file = "DIR/agent-key.pem"
		}`
	r := startAgent(t, conf)
	connect := func(certDir string) (serial string, err error) {
		own, err := tls.LoadX509KeyPair(filepath.Join(certDir, "agent.pem"), filepath.Join(certDir, "agent-key.pem"))
		require.NoError(t, err)
		c, err := tls.Dial("tcp", strings.TrimPrefix(r.httpURL(), "https://"), &tls.Config{
			Certificates: []tls.Certificate{own}, InsecureSkipVerify: true})
		if err != nil {
			return "", err
		}
		defer c.Close()
		_, err = io.WriteString(c, "GET / HTTP/1.0\r\n\r\n")
		require.NoError(t, err)
		_, err = c.Read(make([]byte, 1)) // the server verifies our certificate before its first bytes
		return c.ConnectionState().PeerCertificates[0].SerialNumber.String(), err
	}
	before, err := connect(r.dir)
	require.NoError(t, err)
	others := configtest.FixtureDir(t)
	_, err = connect(others)
	require.Error(t, err, "of an authority that is not ours")

	for _, name := range []string{"ca.pem", "agent.pem", "agent-key.pem"} {
		text, err := os.ReadFile(filepath.Join(others, name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(r.dir, name), text, 0o600))
	}
	require.Contains(t, r.hangup(conf), "TLS files reloaded")
	after, err := connect(others)
	require.NoError(t, err)
	require.NotEqual(t, before, after)
}
