// Package configtest writes configuration files and what they name, for tests.
package configtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/ca"
)

// FixtureDir returns a new folder with all the files that testdata/full.hcl names: certificates, a
// plugin's program, a policy file, secrets of notifications.
func FixtureDir(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	authority, root, err := ca.New("test", time.Hour)
	require.NoError(t, err)
	pair, err := authority.Issue(ca.Request{Roles: []ca.Role{ca.Server}, Region: "north", Lifetime: time.Minute})
	require.NoError(t, err)
	for name, text := range map[string][]byte{"ca.pem": root.Certificate, "agent.pem": pair.Certificate,
		"agent-key.pem": pair.Key, "acme": []byte("#!/bin/sh\n"),
		"webhook.url": []byte("https://hooks.example.org/hunter2\n"), "webhook.secret": []byte("hunter2\n"),
		"amqp.url":          []byte("amqp://nova:hunter2@mq\n"),
		"keystone-password": []byte("hunter2\n"), "glance-password": []byte("hunter2\n"),
		"tsig":             []byte("aHVudGVyMg==\n"),
		"neutron-password": []byte("hunter2\n"), "vendor.json": []byte(`{"token": "hunter2"}`),
		"cinder-password": []byte("hunter2\n"),
		"s3.secret":       []byte("hunter2\n"), "policy.yaml": []byte("\"os_compute_api:limits\": \"@\"\n")} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), text, 0o700))
	}
	return dir
}

// WriteFile writes a configuration file in which DIR is dir, and returns its path.
func WriteFile(t testing.TB, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600))
	return path
}
