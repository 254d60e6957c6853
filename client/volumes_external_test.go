package client

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

func TestCephKey(t *testing.T) {
	t.Parallel()
	e := ExternalVolumes{CephKeyFiles: map[string]string{}}
	for _, name := range []string{"uuid", "cinder"} {
		e.CephKeyFiles[name] = filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(e.CephKeyFiles[name], []byte("key of "+name+"\n"), 0o600))
	}
	for want, info := range map[string]volumes.RBDInfo{
		"key of uuid":   {User: "cinder", SecretUUID: "uuid"},
		"key of cinder": {User: "cinder", SecretUUID: "other"},
		"":              {SecretUUID: "uuid"},
	} {
		key, err := e.cephKey(&info)
		require.NoError(t, err)
		require.Equal(t, want, key)
	}
	_, err := e.cephKey(&volumes.RBDInfo{User: "nova", SecretUUID: "other"})
	require.ErrorContains(t, err, `want "other" in client.ceph_key_files`)
}
