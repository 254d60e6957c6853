package command

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestInstanceRunWithCDs(t *testing.T) {
	c := newCloudWithStore(t)
	iso := make([]byte, 0x9000)
	copy(iso[0x8001:], "CD001")
	do(t, "image create -min-disk 2 -property hw_firmware_type=uefi installer "+saved(t, "a.iso", iso))
	do(t, "image create drivers "+saved(t, "b.iso", iso))
	do(t, "image create packed "+saved(t, "c.qcow2", converted(t, "qcow2")))

	type drive struct {
		image         string
		gib           int64
		boot          int
		cd, temporary bool
	}
	drivesOf := func(flags string) (all []drive) {
		do(t, "instance run -dry-run -flavor 1 "+flags+" pet")
		id, rd := do(t, "instance run -flavor 1 -t {{.id}} "+flags+" pet"), c.core.Stale()
		for a := range volumes.InstanceDisks(rd, structs.InstanceID(id)) {
			v := a.Volume(rd)
			all = append(all, drive{v.ImageMetadata["image_name"], v.SizeGiB, a.Disk.BootIndex, a.Disk.CDROM,
				a.Disk.DeleteOnTermination})
		}
		slices.SortFunc(all, func(a, b drive) int { return a.boot - b.boot })
		do(t, "instance delete pet")
		return all
	}
	require.Equal(t, []drive{{"", 3, 0, false, false}, {"installer", 2, 1, true, true}, {"drivers", 1, 2, true, true}},
		drivesOf("-root-volume 3 -cdrom installer -cdrom drivers"))
	require.Equal(t, []drive{{"drivers", 1, 1, true, true}}, drivesOf("-image packed -cdrom drivers"))
	require.Equal(t, []drive{{"packed", 1, 0, false, false}, {"drivers", 1, 1, true, true}},
		drivesOf("-image packed -root-volume 1 -cdrom drivers"))

	plan := func(flags ...string) result {
		return run(t, append([]string{"instance", "run", "-dry-run", "-flavor", "1", "pet"}, flags...)...)
	}
	require.Contains(t, plan("-root-volume", "2", "-cdrom", "installer").err, "do not apply: hw_firmware_type")
	require.Contains(t, plan("-root-volume", "2", "-image", "installer").err, "give -cdrom instead of -image")
	require.Contains(t, plan("-root-volume", "2", "-cdrom", "packed").err, "has the format qcow2")
	for _, flags := range [][]string{{"-cdrom", "drivers"}, {"-root-volume", "1"},
		{"-cdrom", "drivers", "-root-volume", "-1"}} {
		require.Equal(t, ExitUsage, plan(flags...).code, flags)
	}
}
