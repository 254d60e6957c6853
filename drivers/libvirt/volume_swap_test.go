//go:build linux

package libvirt

import (
	"os"
	"testing"
	"uuid"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestSwapVolume(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	id := uuid.NewV4().String()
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
	p, err := h.host.power(t.Context(), h.guest(spec))
	must(t, err)
	require.EqualValues(t, golibvirt.DomainRunningUnpaused, p.reason, "the guest is paused for a pivot")

	// A call that ends during a pivot leaves the guest paused, and the next one lets it go on.
	must(t, h.host.beginPivot(t.Context(), h.guest(spec)))
	must(t, swap(second))
	second.awaitWrites()
	must(t, swap(first))

	// A guest that its user has paused stays so.
	must(t, h.Pause(t.Context(), &next(spec).InstanceRef))
	must(t, swap(second))
	status, err := h.Inspect(t.Context(), spec.InstanceID)
	must(t, err)
	require.Equal(t, driver.PowerPaused, status.Power)
	must(t, h.Unpause(t.Context(), &next(spec).InstanceRef))
	second.awaitWrites()
	l.requireAllBlocks(second)
	require.Less(t, first.blocks(), second.blocks())

	l.close()
	must(t, h.Stop(t.Context(), &driver.StopRequest{InstanceRef: next(spec).InstanceRef}))
	must(t, swap(second)) // the definition has the new place
	wantKind(t, swap(first), driver.KindConflict)
}
