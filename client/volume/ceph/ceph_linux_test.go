package ceph

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
	"github.com/kilonova-cloud/kilonova/client/volume/program"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

var long = flag.Bool("long", false, "crash and stall at every step of each method")

func TestMain(m *testing.M) {
	// The tests often wait for Ceph, so more of them run at once than there are processors.
	_ = flag.Set("test.parallel", "4")
	goleak.VerifyTestMain(m)
}

func configOf(c *cephtest.Cluster) Config {
	return Config{Pool: c.Pool, User: c.User, ConfigFile: c.ConfigFile, Keyring: c.Keyring}
}

func open(t testing.TB, cfg Config) storetest.Open {
	return func(h storetest.Host) (volume.Store, error) {
		cfg := cfg
		cfg.RunDir, cfg.HostID, cfg.Logger = h.RunDir, h.ID, h.Logger(t)
		return newStore(cfg, 2*time.Second, h.Step)
	}
}

// fullPool adds a pool with a quota of 100 MiB, and a user for it.
func fullPool(t *testing.T, c *cephtest.Cluster) Config {
	cfg := Config{Pool: "full", User: "full", ConfigFile: c.ConfigFile, Keyring: filepath.Join(t.TempDir(), "keyring")}
	c.Admin(t, "ceph", "osd", "pool", "create", cfg.Pool, "1")
	c.Admin(t, "ceph", "osd", "pool", "set-quota", cfg.Pool, "max_bytes", "100M")
	c.Admin(t, "ceph", "auth", "get-or-create", "client.full", "mon", "profile rbd", "osd", "profile rbd pool=full",
		"-o", cfg.Keyring)
	require.Eventually(t, func() bool {
		_, err := (&pool{cfg: cfg}).Info(t.Context())
		return err == nil
	}, time.Minute, 200*time.Millisecond)
	return cfg
}

func TestWithCeph(t *testing.T) {
	t.Parallel()
	c := cephtest.Start(t)
	// This uses assert: Go prints no message if require fails in a cleanup after parallel subtests.
	t.Cleanup(func() { assert.Empty(t, c.Admin(t, "rbd", "ls", c.Pool), "images are left") })
	t.Run("conformance", func(t *testing.T) {
		t.Parallel()
		cfg := storetest.Config{Open: open(t, configOf(c)), Copies: []structs.HostID{"a", "b"}, Guest: "a",
			Shared: &storetest.Shared{KeepsSnapshots: true, OpenFull: open(t, fullPool(t, c))}}
		if !*long {
			cfg.Stride = 12
			cfg.FirstStep = 1 + rand.IntN(cfg.Stride)
		}
		storetest.Run(t, cfg)
	})
	for name, test := range map[string]func(*testing.T, *cephtest.Cluster){"blocklisted daemon": testBlocklisted,
		"simultaneous connects": testSimultaneousConnects, "wrong credentials": testWrongCredentials,
		"frozen host": testFrozenHost, "foreign image": testForeignImage} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, c)
		})
	}
}

func created(t *testing.T, c *cephtest.Cluster) *storetest.Volume {
	v := storetest.NewCluster(t, open(t, configOf(c)), "a", "b").Place("a")
	v.Must("", storetest.Create(volume.Source{}))
	return v
}

// testForeignImage manages an image with Ceph's default features, an odd size and a snapshot.
func testForeignImage(t *testing.T, c *cephtest.Cluster) {
	p, image := &pool{cfg: configOf(c)}, c.Pool+"/foreign"
	c.Admin(t, "rbd", "create", "--size=1G", image)
	c.Admin(t, "rbd", "snap", "create", image+"@nightly")
	c.Admin(t, "rbd", "resize", "--size=1500M", image)
	c.Admin(t, "rbd", "clone", "--rbd-default-clone-format=2", image+"@nightly", image+"-clone")
	found, err := p.Unmanaged(t.Context(), "foreign-clone")
	require.NoError(t, err)
	require.Contains(t, found[0].Unsafe, "flatten")
	c.Admin(t, "rbd", "rm", image+"-clone")
	c.Admin(t, "rbd", "snap", "protect", image+"@nightly")
	_, unsafe, err := p.inspect(t.Context(), "foreign")
	require.NoError(t, err)
	require.Contains(t, unsafe, "protected")
	c.Admin(t, "rbd", "snap", "unprotect", image+"@nightly")

	v := storetest.NewCluster(t, open(t, configOf(c)), "a").Place("a")
	require.ErrorContains(t, v.Try("", storetest.Manage("foreign")), "grown")
	v.Update(func(l *volumes.Layout) { l.SizeGiB = 2 })
	v.Must("", storetest.Manage("foreign"))
	storetest.Fill(t, v.Attach("a"), 2*gib-storetest.BlockSize, 1)
	info, unsafe, err := p.inspect(t.Context(), string(v.ID))
	require.NoError(t, err)
	require.Equal(t, "volume in use", unsafe)
	require.NotContains(t, info.Features, "exclusive-lock")
	for range 2 {
		v.Must("", func(ctx context.Context, s volume.Store, l *volumes.Layout) error {
			return s.(volume.Renamer).RenameSnapshot(ctx, l, "nightly", "id")
		})
	}
	found, err = p.Snapshots(t.Context(), v.ID)
	require.NoError(t, err)
	require.Equal(t, []volumes.Manageable{{Name: "id", SizeGiB: 1}}, found)
}

// testBlocklisted blocks the client of a host that may use its volume, as an operator might.
func testBlocklisted(t *testing.T, c *cephtest.Cluster) {
	v := created(t, c)
	disk := v.Attach("a")
	storetest.Fill(t, disk, 0, 1)
	p := &pool{cfg: configOf(c)}
	old, err := p.watchers(t.Context(), string(v.ID))
	require.NoError(t, err)
	require.Len(t, old, 1)
	c.Admin(t, "ceph", "osd", "blocklist", "add", old[0])
	require.Eventually(t, func() bool {
		records, err := p.Records(t.Context(), v.ID)
		return err == nil && records[shared.ClaimPrefix+old[0]] == ""
	}, time.Minute, 500*time.Millisecond)
	storetest.Expect(t, disk, 0, 1)
}

// testFrozenHost fences a daemon that answers nothing, and that wakes up with a write in its queue.
func testFrozenHost(t *testing.T, c *cephtest.Cluster) {
	cluster := storetest.NewCluster(t, open(t, configOf(c)), "a", "b")
	v := cluster.Place("a")
	v.Must("", storetest.Create(volume.Source{}))
	old := v.Attach("a")
	conn, err := nbd.Dial(t.Context(), old.NBD.Socket, old.NBD.Export)
	require.NoError(t, err)
	defer conn.Close()
	cluster.Stop("a")
	_, runDir := cluster.Dirs("a")
	daemon := qsd.Daemon(filepath.Join(runDir, string(v.ID))).Process()
	defer func() { _ = daemon.Release() }()
	require.NoError(t, daemon.Signal(syscall.SIGSTOP))
	late := make(chan error, 1)
	go func() { late <- conn.Write(make([]byte, storetest.BlockSize), 0) }()

	v.Use("b")
	began := time.Now()
	require.NoError(t, v.Try("b", storetest.Connect))
	t.Logf("the takeover took %s", time.Since(began))
	disk := v.Connect("b")
	storetest.Fill(t, disk, 0, 1)
	require.NoError(t, v.Try("", storetest.Snapshot("after")))
	require.NoError(t, daemon.Signal(syscall.SIGCONT))
	require.Error(t, testwait.Receive(t, late))
	storetest.Expect(t, disk, 0, 1)
}

// testSimultaneousConnects checks that each host records the address of its own daemon.
func testSimultaneousConnects(t *testing.T, c *cephtest.Cluster) {
	v := created(t, c)
	v.Use("a", "b")
	var hosts sync.WaitGroup
	for _, host := range []structs.HostID{"a", "b"} {
		hosts.Go(func() { _ = v.Try(host, storetest.Connect) })
	}
	hosts.Wait()
	v.Connect("a")
	v.Connect("b")
	v.Must("b", storetest.Disconnect)

	p := &pool{cfg: configOf(c)}
	watchers, err := p.watchers(t.Context(), string(v.ID))
	require.NoError(t, err)
	require.Len(t, watchers, 1)
	records, err := p.Records(t.Context(), v.ID)
	require.NoError(t, err)
	require.Contains(t, records[shared.ClaimPrefix+watchers[0]], `"host":"a"`)
}

func testWrongCredentials(t *testing.T, c *cephtest.Cluster) {
	const key = "AQBzZWNyZXRzZWNyZXRzZWNyZXQ="
	broken := filepath.Join(t.TempDir(), "keyring")
	require.NoError(t, os.WriteFile(broken, []byte("[client."+c.User+"]\nkey = "+key+"\n"), 0o600))
	for _, keyring := range []string{broken, broken + ".missing"} {
		p := &pool{cfg: configOf(c)}
		p.cfg.Keyring = keyring
		_, infoErr := p.Info(t.Context())
		_, sizeErr := p.Size(t.Context(), "missing", "")
		for _, err := range []error{infoErr, sizeErr} {
			require.True(t, structs.IsKind(err, structs.KindUnavailable), err)
			require.NotContains(t, err.Error(), key)
		}
	}
}

func TestUnreachableCluster(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("waits for a timeout")
	}
	if err := program.Need("ceph", "ceph-common"); err != nil {
		testtool.Missing(t, err.Error())
	}
	cfg := Config{Pool: "volumes", ConfigFile: filepath.Join(t.TempDir(), "ceph.conf"), RunDir: t.TempDir(), HostID: "a"}
	conf := "[global]\nauth_client_required = none\nmon_host = [v2:" + testport.Reserve(t) + "]\n"
	require.NoError(t, os.WriteFile(cfg.ConfigFile, []byte(conf), 0o600))
	s, err := New(cfg)
	require.NoError(t, err)
	defer s.Close()
	_, err = s.Info(t.Context())
	require.ErrorContains(t, err, "the Ceph cluster has not answered")
	require.NoError(t, s.Delete(t.Context(), &volumes.Layout{ID: "left", Generation: 3}))
}

func TestNewRefusesWrongSettings(t *testing.T) {
	t.Parallel()
	for message, cfg := range map[string]Config{
		"invalid pool":      {Pool: "a/b"},
		`without "client."`: {Pool: "volumes", User: "client.kilonova"},
		"needs a host":      {Pool: "volumes"},
	} {
		_, err := New(cfg)
		require.ErrorContains(t, err, message)
	}
}
