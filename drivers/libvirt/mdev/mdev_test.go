package mdev

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// fakeMediatedBus answers writes as the kernel does, with room for three devices. places maps the
// uuid of each device to its entry below its type.
func fakeMediatedBus(t *testing.T) (bus Bus, places map[string]string) {
	bus.sysfs, places = t.TempDir(), map[string]string{}
	all := filepath.Join(bus.sysfs, "bus", "mdev", "devices")
	bus.write = func(path, text string) error {
		dir := filepath.Dir(path)
		if id := filepath.Base(dir); filepath.Base(path) == "remove" {
			require.NoError(t, os.Remove(places[id]))
			delete(places, id)
			return os.Remove(dir)
		}
		switch {
		case places[text] != "":
			return syscall.EEXIST
		case len(places) == 3:
			return syscall.EUSERS
		}
		places[text] = filepath.Join(dir, "devices", text)
		require.NoError(t, os.MkdirAll(places[text], 0o700))
		return os.MkdirAll(filepath.Join(all, text), 0o700)
	}
	return bus, places
}

func TestMediatedDevices(t *testing.T) {
	t.Parallel()
	bus, places := fakeMediatedBus(t)
	create := func(id string, types ...string) error {
		spec := &driver.InstanceSpec{InstanceRef: driver.InstanceRef{InstanceID: id}, Placement: &driver.Placement{}}
		for _, name := range types {
			spec.Placement.Devices = append(spec.Placement.Devices,
				driver.PlacedDevice{Address: "0000:84:00.0", MediatedType: name})
		}
		return bus.Create(id, domain.MediatedDevices(spec))
	}
	require.NoError(t, bus.Remove("a", nil), "a host without the bus")
	require.NoError(t, create("a", "small", "small"))
	require.NoError(t, create("a", "small", "small"), "a repetition")
	require.NoError(t, create("b", "small"))
	require.ErrorIs(t, create("c", "small"), driver.ErrExhausted)

	require.NoError(t, create("a", "large"), "a resize")
	require.Len(t, places, 2)
	require.Contains(t, places[domain.MediatedPrefix("a")+"0000"],
		filepath.Join("0000:84:00.0", "mdev_supported_types", "large"))

	require.NoError(t, bus.Remove("a", nil))
	require.Len(t, places, 1)
	require.Contains(t, places, domain.MediatedPrefix("b")+"0000")
}
