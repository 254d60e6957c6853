package redfish

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// lend builds and deletes an instance of a project, and waits for the wipe.
func (l *lab) lend(instance, project string) error {
	spec := l.spec("system of " + project)
	spec.InstanceID, spec.ProjectID = instance, project
	if _, err := l.d.Create(l.t.Context(), spec); err != nil {
		return err
	}
	l.destroy(spec)
	l.await("available")
	return nil
}

func TestMachineStaysWithItsProject(t *testing.T) {
	t.Parallel()
	l := newLab(t).start()
	l.await("available")
	require.NoError(t, l.lend("i1", "shop"))

	f := l.start().await("available")
	require.Equal(t, "shop", f.Attributes[driver.AttributeReservedFor])
	require.Contains(t, f.Attributes[driver.AttributeReservationCure], "erase-"+l.bmc.UUID())
	require.ErrorIs(t, l.lend("i2", "bank"), driver.ErrExhausted)
	require.NoError(t, l.lend("i3", "shop"))

	for again := range 2 { // the operator may have missed the first boot
		l.allowWipe(l.dir, "m1")
		require.NoError(t, l.d.poll(t.Context(), new(int)))
		require.NotContains(t, l.await("available").Attributes, driver.AttributeReservedFor)
		l.machine.with(func() { require.Equal(t, 6+again, l.machine.boots) })
	}
	require.NoError(t, l.lend("i4", "bank"))
	require.ErrorIs(t, l.lend("i5", "shop"), driver.ErrExhausted, "the permission is used once")
}

// A file that waits for the deletion could free the machine months later, of another user.
func TestPermissionDoesNotOutlastAnInstance(t *testing.T) {
	t.Parallel()
	l := newLab(t).start()
	l.await("available")
	spec := l.spec("a system")
	_, err := l.d.Create(t.Context(), spec)
	require.NoError(t, err)
	l.allowWipe(l.dir, "m1")
	require.NoError(t, l.d.poll(t.Context(), new(int)))
	require.Equal(t, "a system", l.machine.content())
	l.destroy(spec)
	l.await("available")
	require.NoError(t, l.d.poll(t.Context(), new(int)))
	require.ErrorIs(t, l.lend("i2", "bank"), driver.ErrExhausted)
}

func TestSharedMachine(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.settings["share_machines"] = true
	l.start().await("available")
	require.NoError(t, l.lend("i1", "shop"))
	require.NoError(t, l.lend("i2", "bank"))
	require.NotContains(t, l.await("available").Attributes, driver.AttributeReservedFor)

	l.settings["share_machines"] = false
	require.NoError(t, l.configure())
	require.ErrorIs(t, l.lend("i3", "shop"), driver.ErrExhausted)
}
