// Package cephtest runs a small Ceph cluster for tests, with scripts/ceph/start.
package cephtest

import (
	"bufio"
	"bytes"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// Cluster is a running Ceph cluster with one pool. It keeps its data in memory.
type Cluster struct {
	ConfigFile string
	// Keyring has the key of User, who has the profile "rbd" for Pool and no other rights. User has no
	// prefix "client.".
	Keyring, User, Pool string

	adminKeyring string
}

// Start runs a cluster until the test ends, which takes some seconds. It skips the test with -short.
func Start(t testing.TB) *Cluster {
	t.Helper()
	return StartAt(t, "127.0.0.1")
}

// StartAt is Start for clients in other network namespaces, which reach this one at ip.
func StartAt(t testing.TB, ip string) *Cluster {
	t.Helper()
	testtool.Slow(t)
	testtool.Need(t, "ceph-mon", "ceph-mgr", "ceph-osd", "ceph", "rbd")
	dir := t.TempDir()
	port := freePort(t)
	top, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	require.NoError(t, err)
	script := filepath.Join(string(bytes.TrimSpace(top)), "scripts/ceph/start")

	// The signal ends the cluster also if the test's process is killed.
	cmd := exec.Command("setpriv", "--pdeathsig", "TERM", script, dir, port, ip)
	var messages bytes.Buffer
	cmd.Stderr = &messages
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	stop := func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	}
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		stop()
		t.Fatalf("Ceph did not start: %s%s", line, &messages)
	}
	t.Cleanup(stop)
	return &Cluster{ConfigFile: filepath.Join(dir, "ceph.conf"), Keyring: filepath.Join(dir, "keyring"),
		User: "kilonova", Pool: "volumes", adminKeyring: filepath.Join(dir, "admin.keyring")}
}

func freePort(t testing.TB) string {
	l, err := net.Listen("tcp", ":0")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	return strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
}

// StartS3 runs Ceph's S3 gateway until the test ends, and returns its address. Its user has the access key
// "key" and the secret key "secret".
func (c *Cluster) StartS3(t testing.TB) string {
	t.Helper()
	testtool.Need(t, "radosgw")
	c.Admin(t, "radosgw-admin", "user", "create", "--uid", "test", "--display-name", "test", "--access-key", "key",
		"--secret-key", "secret")
	addr, dir := "127.0.0.1:"+freePort(t), t.TempDir()
	cmd := exec.Command("setpriv", "--pdeathsig", "KILL", "radosgw", "-f", "--conf", c.ConfigFile, "--keyring",
		c.adminKeyring, "--rgw-frontends", "beast endpoint="+addr, "--rgw-thread-pool-size", "8", "--rgw-data", dir,
		"--run-dir", dir, "--crash-dir", dir, "--admin-socket", "", "--log-file", filepath.Join(dir, "log"))
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	}, 2*time.Minute, 100*time.Millisecond, "radosgw does not listen")
	return addr
}

// Admin runs ceph, rbd or rados with all rights, and returns its standard output.
func (c *Cluster) Admin(t testing.TB, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, append([]string{"--conf", c.ConfigFile, "--keyring", c.adminKeyring}, args...)...)
	var messages bytes.Buffer
	cmd.Stderr = &messages
	out, err := cmd.Output()
	require.NoError(t, err, "%s %v: %s", program, args, &messages)
	return string(out)
}
