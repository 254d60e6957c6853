//go:build linux

package libvirt

import (
	"os"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestSwapVolume(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	id := uuid.NewString()
	place := func() *volumeServer {
		file := b.volumeFile(t)
		must(t, sparse(file, 16*mib))
		return &volumeServer{t: t, file: file, Volume: driver.Volume{ID: id, Device: "vdb", BootIndex: -1,
			File: &driver.FileVolume{Path: file, Format: "raw"}}}
	}
	first, second := place(), place()
	h, spec := b.host(t, nil), b.spec(t, "swap")
	spec.MemoryMiB, spec.Volumes = 128, []driver.Volume{first.Volume, b.blankVolume(t, "vdc").Volume}
	swap := func(to *volumeServer) error {
		return h.SwapVolume(t.Context(), &driver.SwapVolumeRequest{InstanceRef: next(spec).InstanceRef,
			Old: driver.Volume{ID: id}, New: to.Volume})
	}
	h.create(spec)
	l := logIn(t, h.Driver, spec.InstanceID)
	l.writeBlocks()
	first.awaitWrites()

	missing := place()
	must(t, os.Remove(missing.file))
	require.Error(t, swap(missing))
	for _, to := range []*volumeServer{first, second, second, first, second} {
		must(t, swap(to))
		to.awaitWrites()
	}
	l.requireAllBlocks(second)
	require.Less(t, first.blocks(), second.blocks())

	l.close()
	must(t, h.Stop(t.Context(), &driver.StopRequest{InstanceRef: next(spec).InstanceRef}))
	must(t, swap(second)) // the definition has the new place
	wantKind(t, swap(first), driver.KindConflict)
}
