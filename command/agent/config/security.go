package config

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/command/agent/membership"
)

// Exposed reports whether other machines can connect to RPC or Serf.
func (c *Config) Exposed() bool { return beyondLoopback(c.RPC.Bind) || beyondLoopback(c.Serf.Bind) }

// ExposesAPI reports whether other machines can connect to HTTP.
func (c *Config) ExposesAPI() bool { return c.Server.Enabled && beyondLoopback(c.HTTP.Bind) }

func beyondLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return !net.ParseIP(host).IsLoopback()
}

// Unencrypted returns an error that names what other machines can reach without encryption, or nil.
// An agent starts despite it only with Insecure.
func (c *Config) Unencrypted() error {
	var open []error
	if c.Exposed() && !c.TLS.RPC && !c.TLS.Auto {
		open = append(open, fmt.Errorf("RPC on %s and Serf on %s would let everyone control the cluster without TLS "+
			"(want -join with a token of `kilonova join-token create`, -bootstrap-expect 1 for the first server of "+
			"a new cluster, your own certificates with tls.rpc, a loopback address, or insecure = true)",
			c.RPC.Bind, c.Serf.Bind))
	}
	if c.TLS.RPC && beyondLoopback(c.Serf.Bind) && c.Gossip.Key == nil {
		open = append(open, fmt.Errorf("gossip on %s would accept messages from everyone (want a key of `kilonova "+
			"operator gossip keygen` as encrypt on all agents, or insecure = true)", c.Serf.Bind))
	}
	if c.ExposesAPI() && !c.TLS.HTTP {
		open = append(open, fmt.Errorf("HTTP on %s would carry passwords and tokens without TLS (want tls.http = "+
			"true, a loopback address in addresses.http, or insecure = true)", c.HTTP.Bind))
	}
	return errors.Join(open...)
}

// Founds reports whether this server is about to start a new cluster alone. A development agent
// always counts as new, because no other agent depends on how it listens.
func (c *Config) Founds() bool {
	_, err := os.Stat(filepath.Join(c.DataDir, "server", "raft"))
	return c.Server.Enabled && c.Server.BootstrapExpect == 1 && (err != nil || c.Dev)
}

// CertificateNames returns the addresses and names by which users reach this server.
func (c *Config) CertificateNames() []string {
	advertised, _, _ := net.SplitHostPort(c.HTTP.Advertise)
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.hosts(), c.TLS.Names,
		[]string{advertised, c.Name}))))
}

// joinsByToken reports whether the agent has a join token or has used one. It then needs no
// retry_join.
func (c *Config) joinsByToken() bool { return c.JoinToken != "" || membership.Dir(c.DataDir).HasCA() }

// joinToken checks the token, and enables its role unless that is set.
func (r *resolver) joinToken() {
	c := r.config
	if c.JoinToken == "" {
		return
	}
	t, err := membership.ParseToken(c.JoinToken)
	switch {
	case err != nil:
		r.errorf("join_token", "%v", err)
	case t.Server && !r.isSet("server.enabled"):
		c.Server.Enabled = true
	case !t.Server && !r.isSet("client.enabled"):
		c.Client.Enabled = true
	}
	if c.Server.Enabled && c.Server.BootstrapExpect == 1 {
		r.errorf("join_token", "conflicts with bootstrap_expect = 1, which starts a new cluster (want one of them)")
	}
}

// autoTLS decides whether the cluster issues the certificates, and sets the defaults that follow.
func (r *resolver) autoTLS() {
	c, t := r.config, &r.config.TLS
	if !r.isSet("tls.auto") {
		needsTLS := c.Exposed() || (c.ExposesAPI() && !r.isSet("tls.http"))
		t.Auto = !t.RPC && (c.joinsByToken() || (c.Founds() && needsTLS && !c.Insecure))
	}
	if t.Auto && t.RPC {
		r.errorf("tls.auto", "conflicts with tls.rpc, which uses your own certificates (want only one of them)")
	}
	if c.Client.MigrationPKIDir != "" && t.RPC {
		r.errorf("client.migration_pki_dir", "only a cluster with tls.auto issues certificates (want your own there)")
	}
	if c.JoinToken != "" && !t.Auto {
		r.notef("join_token is not used without tls.auto")
	}
	if !r.isSet("tls.verify_host_id") {
		t.VerifyHostID = t.Auto
	}
	if t.Auto && !r.isSet("tls.http") {
		t.HTTP = !c.Dev || (c.ExposesAPI() && !c.Insecure)
	}
}

func (r *resolver) telemetry() {
	t := &r.config.Telemetry
	t.Token = r.secret("telemetry", "token", t.Token, t.TokenFile)
}

// secretSettings checks the configuration files that set a secret.
func (r *resolver) secretSettings() {
	eachSetting("", reflect.ValueOf(r.config).Elem(), func(path string, field reflect.StructField, v reflect.Value) {
		for _, file := range r.config.Files {
			if field.Tag.Get("secret") == "true" && !v.IsZero() && strings.HasPrefix(r.sources[path], file+":") {
				r.secretFile(file)
			}
		}
	})
}

// secretFile records a file if all users can read it. Modes do not tell that on Windows.
func (r *resolver) secretFile(file string) {
	info, err := os.Stat(file)
	if c := r.config; err == nil && info.Mode()&0o004 != 0 && runtime.GOOS != "windows" &&
		!slices.Contains(c.ReadableSecrets, file) {
		c.ReadableSecrets = append(c.ReadableSecrets, file)
	}
}
