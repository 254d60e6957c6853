package ceph

import (
	"flag"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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
	t.Cleanup(func() { require.Empty(t, c.Admin(t, "rbd", "ls", c.Pool), "images are left") })
	t.Run("conformance", func(t *testing.T) {
		t.Parallel()
		cfg := storetest.Config{Open: open(t, configOf(c)), Copies: []structs.HostID{"a", "b"}, Guest: "a",
			Shared: &storetest.Shared{OpenFull: open(t, fullPool(t, c))}}
		if !*long {
			cfg.Stride = 8
			cfg.FirstStep = 1 + rand.IntN(cfg.Stride)
		}
		storetest.Run(t, cfg)
	})
}
