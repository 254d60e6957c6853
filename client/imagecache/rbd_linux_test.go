package imagecache

import (
	"bytes"
	"context"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
)

func TestCopyFromCeph(t *testing.T) {
	t.Parallel()
	ceph := cephtest.Start(t)
	data := bytes.Repeat([]byte("kilonova"), 1<<18)
	for name, content := range map[string][]byte{"good": data, "other": bytes.ToUpper(data), "short": data[:4096]} {
		for _, args := range [][]string{{"import", "-", ceph.Pool + "/" + name},
			{"snap", "create", ceph.Pool + "/" + name + "@snap"}} {
			cmd := exec.Command("rbd", append(args, "-c", ceph.ConfigFile, "--id", ceph.User, "-k", ceph.Keyring)...)
			cmd.Stdin = bytes.NewReader(content)
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
	}
	for _, c := range []struct {
		image, allowed string
		downloads      int64
	}{{"good", ceph.Pool, 0}, {"good", "images", 1}, {"other", ceph.Pool, 1}, {"short", ceph.Pool, 1},
		{"missing", ceph.Pool, 1}} {
		s := &source{}
		var downloads atomic.Int64
		cache := newCache(t, s, func(cfg *Config) {
			fetch := cfg.Fetch
			cfg.Fetch = func(ctx context.Context, req FetchRequest) (*Stream, error) {
				downloads.Add(1)
				return fetch(ctx, req)
			}
			cfg.RBD = RBD{[]string{c.allowed}, ceph.ConfigFile, ceph.User, ceph.Keyring}
		})
		img := image(s.add(data), len(data), "raw")
		img.RBDLocations = []string{"rbd://fsid/" + ceph.Pool + "/" + c.image + "/snap"}
		e, err := cache.Get(t.Context(), img, []string{"raw"})
		require.NoError(t, err, c)
		require.True(t, bytes.Equal(data, read(t, e.Path)), c)
		require.Equal(t, c.downloads, downloads.Load(), c)
		e.Release()
	}
}
