//go:build e2e

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/ca"
)

func TestCommandsGoOnWithTheNextServer(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "")
	var addresses []string
	for _, a := range f.servers {
		addresses = append(addresses, a.url())
	}
	clouds := filepath.Join(t.TempDir(), "clouds.yaml")
	require.NoError(t, os.WriteFile(clouds, fmt.Appendf(nil, `clouds:
  it:
    kilonova_addresses: [%s]
    auth: {auth_url: %s/identity/v3, username: admin, password: %q, project_name: admin, user_domain_name: Default,
      project_domain_name: Default}
`, strings.Join(addresses, ", "), addresses[0], f.password), 0o600))
	f.servers[0].kill()
	f.operate(f.servers[1], "flavor create -memory 64 -disk 1 led") // there is a leader again
	for name, env := range map[string][]string{"by-variable": {"KILONOVA_ADDR=" + strings.Join(addresses, ",")},
		"by-file": {"OS_CLIENT_CONFIG_FILE=" + clouds, "OS_CLOUD=it"}} {
		for _, line := range []string{"flavor create -memory 64 -disk 1 " + name, "host status",
			"flavor status " + name} {
			cmd := f.adminCommand(f.servers[0], strings.Fields(line)...)
			if name == "by-file" {
				cmd.Env = nil
			}
			cmd.Env = append(cmd.Env, env...)
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s: %s", line, out)
		}
	}
}

// The test runs the hook that the manual has, for a certificate that replaces the cluster's.
func TestHookOfAnACMEClient(t *testing.T) {
	t.Parallel()
	hook := readPage(t, "production.md").take("#!/bin/sh")
	etc, lineage := t.TempDir(), t.TempDir()
	a := (&fleet{t: t}).config("server-1", nextNet()+".1",
		fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = 1\n}\n"+
			"tls {\n auto = true\n cert_ttl = \"90s\"\n cert_file = %q\n key_file = %q\n}\n",
			etc+"/https.pem", etc+"/https-key.pem"))
	renew := func(reload string) *tls.Config {
		authority, own, err := ca.New("public", 48*time.Hour)
		require.NoError(t, err)
		pair, err := authority.Issue(ca.Request{Names: []string{"cloud.example.com"}, Roles: []ca.Role{ca.CLI},
			Region: "r", Lifetime: time.Hour})
		require.NoError(t, err)
		require.NoError(t,
			os.WriteFile(lineage+"/fullchain.pem", slices.Concat(pair.Certificate, own.Certificate), 0o600))
		require.NoError(t, os.WriteFile(lineage+"/privkey.pem", pair.Key, 0o600))
		cmd := exec.Command("sh", "-ec", strings.NewReplacer("/etc/kilonova", etc, "/var/lib/kilonova", a.dir,
			"systemctl reload kilonova", reload).Replace(hook))
		cmd.Env = append(os.Environ(), "RENEWED_LINEAGE="+lineage)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		browser := &tls.Config{ServerName: "cloud.example.com", RootCAs: x509.NewCertPool()}
		browser.RootCAs.AppendCertsFromPEM(own.Certificate)
		return browser
	}
	trusts := func(browser *tls.Config) {
		eventually(t, time.Minute, "the server has the certificate", func() error {
			conn, err := tls.Dial("tcp", a.ip+":4746", browser)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
	first := renew("true")
	a.start()
	trusts(first)
	trusts(renew(fmt.Sprint("kill -HUP ", a.cmd.Process.Pid)))

	require.NoError(t, os.Remove(etc+"/https-key.pem"))
	serials := map[string]bool{}
	note := func(c tls.ConnectionState) error {
		serials[c.PeerCertificates[0].SerialNumber.String()] = true
		return errors.New("the certificate is the same") // ends the handshake
	}
	eventually(t, 2*time.Minute, "RPC has a renewed certificate despite the lost key for HTTPS", func() error {
		_, err := tls.Dial("tcp", a.ip+":4747", &tls.Config{InsecureSkipVerify: true, VerifyConnection: note})
		if len(serials) > 1 {
			return nil
		}
		return err
	})
}

func TestPartitionPolicyChanges(t *testing.T) {
	t.Parallel()
	f, flavor := newFenceFleet(t, 15*time.Second, "")
	a := f.clients[0]
	stays, moves := f.runOn(a, flavor, "stop"), f.runOn(a, flavor, "keep")
	require.Regexp(t, `Failover\W+no: its local disks would be lost`, f.cli("instance", "status", moves))
	f.cli("instance", "update", "-on-partition", "keep", stays)
	f.cli("instance", "update", "-on-partition", "stop", moves)
	require.Regexp(t, `Failover\W+by itself, with new local disks`, f.cli("instance", "status", moves))
	require.Contains(t, f.cli("placement", "failover"), "its local disks would be lost")

	a.kill()
	_, err := f.tryCLI("instance", "update", "-on-partition", "stop", stays)
	require.ErrorContains(t, err, "does not confirm")
	eventually(t, 2*time.Minute, "the guest runs on the other host", func() error {
		if !f.clients[1].runsGuest(moves) {
			return fmt.Errorf("%s does not", moves)
		}
		return nil
	})
	require.False(t, a.runsGuest(moves))
	require.True(t, a.runsGuest(stays))
}
