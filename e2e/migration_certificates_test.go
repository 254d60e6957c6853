//go:build e2e

package e2e

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/ca"
)

func pki(a *agent, name string) string { return filepath.Join(a.virt.dir, "pki", name) }

// joinMigratingHosts adds hosts that get the certificates for live migration from the servers.
func (f *site) joinMigratingHosts(count int) {
	for i := 1; i <= count; i++ {
		a := f.newHost(i)
		// libvirtd needs an address to get its own /etc/pki, and must leave that of the host to the agent.
		require.NoError(f.t, os.WriteFile(filepath.Join(a.virt.dir, "address"), []byte("127.0.0.1"), 0o600))
		a.virt.restart()
		for _, dir := range []string{"CA", "libvirt", "qemu"} {
			require.NoError(f.t, os.RemoveAll(pki(a, dir)))
		}
		a.configure(fmt.Sprintf("join_token = %q\nclient {\n migration_pki_dir = %q\n}",
			f.cli("join-token", "create", "-t", "{{.token}}"), pki(a, "")))
		a.start()
		f.clients = append(f.clients, a)
	}
	f.waitHosts(count)
}

// Hosts that have joined get the certificates for live migration, renew them, and trust each other only during one.
func TestClusterRealGuestMigratesWithIssuedCertificates(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 0, func(f *site) {
		f.servers[0].configure("tls {\n auto = true\n http = false\n cert_ttl = \"150s\"\n}")
	})
	f.joinMigratingHosts(2)
	// admits reports whether a host accepts a certificate of another as that of a client of libvirt.
	admits := func(to, from *agent, end string) bool {
		pair, err := tls.LoadX509KeyPair(pki(from, "libvirt/"+end+"cert.pem"),
			pki(from, "libvirt/private/"+end+"key.pem"))
		if err != nil {
			return false
		}
		conn, err := tls.Dial("tcp", to.ip+":16514", &tls.Config{InsecureSkipVerify: true,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }})
		if err != nil {
			return false
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		_, err = conn.Read(make([]byte, 1)) // the verdict
		return err == nil
	}
	for _, a := range f.clients {
		require.Eventually(t, func() bool { return admits(a, a, "client") }, time.Minute, time.Second)
		require.False(t, admits(a, a, "server"), "the destination of a migration could log in to its source")
	}
	first, err := ca.ReadCertificate(pki(f.clients[1], "libvirt/servercert.pem"))
	require.NoError(t, err)

	r := volumeSiteOf(f)
	r.boot("--image guest")
	eventually(t, 3*time.Minute, "the first certificate has expired", func() error {
		if left := time.Until(first.NotAfter); left > -5*time.Second {
			return fmt.Errorf("in %s", left)
		}
		return nil
	})
	host := func() *agent {
		return f.hostNamed(strings.TrimSpace(r.os("server show -f value -c OS-EXT-SRV-ATTR:host " + residentName)))
	}
	from, boot := host(), r.shell.run("cat /proc/sys/kernel/random/boot_id")
	to := f.clients[1-slices.Index(f.clients, from)]
	require.False(t, admits(to, from, "client"), "before the migration")
	r.os("server migrate --live-migration --wait " + residentName)
	require.False(t, admits(from, to, "client"), "the destination can log in to the source")
	require.Equal(t, to.name, host().name)
	require.Equal(t, boot, r.shell.run("cat /proc/sys/kernel/random/boot_id"))
	require.Eventually(t, func() bool { return !admits(to, from, "client") }, 90*time.Second, time.Second)
}

// While a host starts the QEMU of an arriving guest, its QEMUs trust only that guest's source. A guest that leaves
// the host in that moment must still arrive.
func TestClusterRealGuestsMigrateAtOnce(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 0, func(f *site) { f.servers[0].configure("tls {\n auto = true\n http = false\n}") })
	f.joinMigratingHosts(3)
	f.prepareGuests(f.stock(f.servers[0]))
	guest := func(i int) string { return fmt.Sprint("guest-", i) }
	for i, a := range f.clients {
		f.awaitCLI("true", "{{.schedulable}}", "host", "status", a.name)
		f.cli("instance", "run", "-flavor", "small", "-image", "guest", "-network", "none", "-zone", "nova:"+a.name,
			guest(i))
	}
	// The hosts of the guests after each round: two rings, and then two sources with one destination.
	at := []int{0, 1, 2}
	for _, round := range [][]int{{1, 2, 0}, {0, 1, 2}, {0, 0, 0}} {
		for i, to := range round {
			if to != at[i] {
				f.cli("instance", "migrate", "-live", "-detach", "-host", f.clients[to].name, guest(i))
			}
		}
		for i, to := range round {
			f.awaitActive(guest(i), f.clients[to])
		}
		at = round
	}
}
