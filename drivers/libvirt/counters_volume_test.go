//go:build linux

package libvirt

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nbd"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestCountersOfLentVolumes(t *testing.T) {
	b := realBed(t)
	h, spec := b.host(t, nil), b.spec(t, "counted")
	v := h.lender(spec, b.blankVolume(t, "vdb"))
	spec.MemoryMiB, spec.Volumes = 128, []driver.Volume{v.Volume}
	h.create(spec)
	guest := logIn(t, h.Driver, spec.InstanceID)
	requireCounted := func(path string) {
		before := h.written(spec, "vdb")
		guest.require("dd if=/dev/zero of=/dev/vdb bs=4096 count=5 oflag=direct")
		require.EqualValues(t, 5*4096, h.written(spec, "vdb")-before, path)
	}
	requireCounted("on NBD")

	// The agent may measure between any two commands that change the path.
	hold := func(d *nbd.Disk) error { return cmp.Or(d.AddWall(), d.Close()) }
	v.interruptEverywhere(hold, func() {
		v.lend()
		must(t, h.Pause(t.Context(), &next(spec).InstanceRef))
	}, func() {
		h.counters()
		v.takeBack(func() { h.counters() })
		must(t, h.Unpause(t.Context(), &next(spec).InstanceRef))
	})
	v.lend()
	requireCounted("lent")
}
