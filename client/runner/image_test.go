package runner

import (
	"context"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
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
