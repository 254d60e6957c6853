//go:build e2e

package e2e

import (
	"crypto/sha512"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"
)

// debianProcessors has a unit for each processor. An emulated Debian uses a whole one for minutes, and with less it
// runs into the time limits of systemd and of the tests.
var debianProcessors = semaphore.NewWeighted(int64(runtime.GOMAXPROCS(0)))

// bootsDebian begins a parallel test that needs -long. It waits for a processor for each guest that boots at once.
func bootsDebian(t *testing.T, guests int) {
	t.Helper()
	if !*long {
		t.Skip("needs -long")
	}
	t.Parallel()
	processors := int64(min(guests, runtime.GOMAXPROCS(0)))
	require.NoError(t, debianProcessors.Acquire(t.Context(), processors))
	t.Cleanup(func() { debianProcessors.Release(processors) })
}

// debianImage builds the image of scripts/debian-guest, and returns its path.
func debianImage(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../build/debian-guest")
	require.NoError(t, err)
	out, err := exec.Command("../scripts/debian-guest/build", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return filepath.Join(dir, "disk.qcow2")
}

// debianMirror serves debianImage at the path that Debian's own has.
func debianMirror(t *testing.T) string {
	t.Helper()
	disk, err := os.Open(debianImage(t))
	require.NoError(t, err)
	defer disk.Close()
	sum := sha512.New()
	_, err = io.Copy(sum, disk)
	require.NoError(t, err)

	const name = "debian-13-generic-amd64.qcow2"
	mux := http.NewServeMux()
	mux.HandleFunc("/trixie/latest/"+name, func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, disk.Name())
	})
	mux.HandleFunc("/trixie/latest/SHA512SUMS", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "%x  %s\n", sum.Sum(nil), name)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// kilonova runs our own command line with the client's credentials, and returns all its output.
func (s *stock) kilonova(args ...string) string {
	s.t.Helper()
	program, err := binary()
	require.NoError(s.t, err)
	cmd := exec.CommandContext(s.t.Context(), program, args...)
	cmd.Env = s.env
	out, err := cmd.CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	return string(out)
}

const cloudConfig = `#cloud-config
write_files:
- {path: /etc/greeting, content: "Grüße"}
runcmd:
- echo ran >>/etc/runs
`

// TestCloudInit boots Debian with the real cloud-init, once from the metadata service and once from a
// config drive. The second network has no DHCP, so its address must come from network_data.json.
func TestCloudInit(t *testing.T) {
	bootsDebian(t, 2)
	mirror := debianMirror(t)
	f := newSite(t, 1, 1)
	s := f.stock(f.servers[0])
	s.quick = true
	key := f.prepareGuests(s)
	s.run(strings.Fields("flavor create --ram 512 --disk 5 --vcpus 1 medium")...)
	s.run(strings.Fields("subnet set --gateway none static")...)

	require.Contains(t, s.kilonova("image", "create", "debian-13", "-mirror", mirror), "Log in as the user debian.")

	boot := func(name, address string, args ...string) {
		s.run(append([]string{"server", "create", name, "--image", "debian-13", "--flavor", "medium", "--key-name", "k",
			"--user-data", tempFile(t, cloudConfig), "--nic", "net-id=red",
			"--nic", "net-id=static,v4-fixed-ip=" + address}, args...)...)
	}
	check := func(name, address, source string) *shell {
		s.waitStatus(name, "ACTIVE", 5*time.Minute)
		console := waitConsole(s, name, 20*time.Minute, name+" has booted", func(c string) bool {
			return strings.Contains(c, " finished at ")
		})
		require.Contains(t, console, "Datasource "+source)
		port := s.run("port", "list", "--server", name, "--network", "red", "-f", "value", "-c", "ID")
		floating := s.run("floating", "ip", "create", "outside", "--port", strings.TrimSpace(port), "-f", "value",
			"-c", "floating_ip_address")
		guest := &shell{t: t, address: "debian@" + strings.TrimSpace(floating), key: key}
		require.Equal(t, name, guest.run("hostname"))
		status, err := guest.try("sudo cloud-init status --wait --long") // fails after warnings, too
		require.NoError(t, err)
		require.Contains(t, status, "status: done")
		require.Equal(t, "ran\nGrüße", guest.run("cat /etc/runs /etc/greeting"))
		mib, err := strconv.Atoi(guest.run("df -m --output=size / | tail -n 1"))
		require.NoError(t, err)
		require.Greater(t, mib, 4500, "the root file system must fill the flavor's disk")
		addresses := guest.run("ip -4 -brief address")
		require.Contains(t, addresses, addressIn(s, name, "red")+"/24")
		require.Contains(t, addresses, address+"/24")
		guest.run("sudo ping -c 1 -W 2 " + f.wire.outside())
		return guest
	}
	boot("served", "10.2.0.11")
	boot("drive", "10.2.0.12", "--config-drive", "true")
	check("served", "10.2.0.11", "DataSourceOpenStackLocal")
	drive := check("drive", "10.2.0.12", "DataSourceConfigDrive")
	drive.run("sudo ping -c 1 -W 2 10.2.0.11")
	drive.run("sudo ping -c 1 -W 2 served") // the name service of the network

	s.run("server", "delete", "--wait", "served", "drive")
}
