package libvirt

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
	"github.com/kilonova-cloud/kilonova/plugins/selinux"
)

func TestCredentialsNeedTheImageProperty(t *testing.T) {
	t.Parallel()
	spec := &driver.InstanceSpec{AdminPassword: "s3cret", Image: &driver.Image{},
		PublicKeys: []string{"ssh-ed25519 AAAA\n", "-----BEGIN CERTIFICATE-----\nMIIB\n"}}
	require.Zero(t, credentialsOf(spec))
	spec.Image.Properties = map[string]string{"hw_qemu_guest_agent": "Yes", "os_type": "windows"}
	require.Equal(t, credentials{Password: "s3cret", Keys: []string{"ssh-ed25519 AAAA"}}, credentialsOf(spec))
	require.Equal(t, "Administrator", adminOf(spec.Image.Properties))
	spec.AdminPassword = ""
	require.Zero(t, credentialsOf(spec), "an unshelved guest keeps its keys")
}

func TestCredentialsExpire(t *testing.T) {
	t.Parallel()
	const id = "5dbb08ee-6a35-4d4a-9b6e-a9c9bd6c6ff1"
	h := &host{cfg: &Config{InstancesDir: t.TempDir()}, credentials: credentialFiles(t.TempDir()),
		log: hclog.NewNullLogger()}
	file := filepath.Join(string(h.credentials), id)
	require.NoError(t, h.credentials.store(id, credentials{Password: "s3cret"}))
	require.NoError(t, h.inject(t.Context(), &fencing.Locks{}, id))
	require.FileExists(t, file, "the guest has not started yet")

	f, long := newFolder(h.cfg.InstancesDir, id), time.Now().Add(-2*injectWithin)
	require.NoError(t, f.prepare(fileOwner{}, selinux.Host))
	require.NoError(t, f.noteStart())
	require.NoError(t, os.Chtimes(f.started(), long, long))
	require.NoError(t, h.inject(t.Context(), &fencing.Locks{}, id))
	require.NoFileExists(t, file)

	require.NoError(t, h.credentials.store(id, credentials{Password: "s3cret", Tries: injectTries}))
	require.NoFileExists(t, file)
}
