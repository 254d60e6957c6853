package runner

import (
	"context"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestSnapshotHasAFormatOfTheDriver(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	for want, formats := range map[string][]string{"qcow2": {"raw", "qcow2"}, "raw": {"vhdx", "raw"},
		"vhdx": {"iso", "vhd", "vhdx"}} {
		r := New(Config{Scratch: t.TempDir()})
		t.Cleanup(r.Close)
		r.SetCapabilities(&driver.Capabilities{ImageFormats: formats})
		j := &job{r: r, work: work("a", instances.OpShelve, instances.StepUpload)}
		j.work.Instance.Flavor.RootGiB = 1
		require.Equal(t, want, j.snapshotFormat())
		out, err := exec.Command("qemu-img", "create", "-f", want, j.snapshotFile(), "3G").CombinedOutput()
		require.NoError(t, err, string(out))
		require.EqualValues(t, 3<<30, j.snapshotSize(), want)
	}
}

// ignoresKey is a driver that writes every snapshot in the clear.
type ignoresKey struct {
	*scripted
	key []byte
}

func (d *ignoresKey) Snapshot(_ context.Context, req *driver.SnapshotRequest) error {
	d.key = []byte(req.Key)
	return os.WriteFile(req.Path, []byte("plain"), 0o600)
}

func TestPlainSnapshotOfAnEncryptedDiskIsNotUploaded(t *testing.T) {
	t.Parallel()
	d := &ignoresKey{scripted: newScripted()}
	r := New(Config{Driver: d, Scratch: t.TempDir()}) // a call of Upload would panic
	t.Cleanup(r.Close)
	j := &job{r: r, work: work("a", instances.OpSnapshot, instances.StepSnapshot)}
	j.work.Instance.ImageProps, j.work.Key = map[string]string{"hw_ephemeral_encryption": "true"}, []byte("own")
	_, err := stepSnapshot(t.Context(), j)
	require.ErrorContains(t, err, "was deleted")
	require.NoFileExists(t, j.snapshotFile())

	j.work.ImageKey = []byte("key")
	_, err = stepSnapshot(t.Context(), j)
	require.NoError(t, err)
	require.Equal(t, j.work.ImageKey, d.key)
	require.Equal(t, j.work.Key, d.recovered.Key, "a driver that has restarted needs the instance's key")
	_, err = stepUpload(t.Context(), j)
	require.ErrorContains(t, err, "has not encrypted")
	require.NoFileExists(t, j.snapshotFile())
}

func TestDriverGetsTheKeyOfTheImage(t *testing.T) {
	t.Parallel()
	require.Equal(t, driver.TraitEncryptedImages, hardware.EncryptsImages)
	j := &job{r: newRig(t, noImages{}, 0).r, work: work("a", instances.OpBuild, instances.StepSpawn)}
	j.work.ImageKey = []byte("key")
	require.NoError(t, j.fetch(t.Context()))
	require.Equal(t, j.work.ImageKey, j.spec().Image.Key)
}

// preparing is a driver that keeps the image of PrepareMigration.
type preparing struct {
	*scripted
	image *driver.Image
}

func (d *preparing) PrepareMigration(_ context.Context, req *driver.MigrateRequest) error {
	d.image = req.Spec.Image
	return nil
}

func TestMigrationGetsTheImageOnlyIfItIsTheBase(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		needs, gets bool
		image       *images.Image
	}{
		{true, true, &images.Image{SHA512: "base"}},
		{true, false, &images.Image{SHA512: "other"}},
		{true, false, nil},
		{false, false, &images.Image{SHA512: "base"}},
		{false, true, &images.Image{SHA512: "base", DiskFormat: "iso"}},
	} {
		d := &preparing{scripted: newScripted()}
		r := New(Config{Driver: d, Images: noImages{}})
		t.Cleanup(r.Close)
		r.SetCapabilities(&driver.Capabilities{MigrationNeedsImage: c.needs})
		j := &job{r: r, work: work("a", instances.OpLiveMigrate, instances.StepPrepare)}
		j.work.Image, j.work.Instance.ImageSHA512, j.work.Migration = c.image, "base", &instances.Migration{}
		_, err := stepPrepare(t.Context(), j)
		require.NoError(t, err)
		require.Equal(t, c.gets, d.image != nil, "%+v", c)
	}
}
