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

	f := l.start().await("reserved for the project shop")
	require.Equal(t, "shop", f.Attributes[driver.AttributeReservedFor])
	require.True(t, f.Checks[0].Passed)
	require.ErrorIs(t, l.lend("i2", "bank"), driver.ErrExhausted)
	require.NoError(t, l.lend("i3", "shop"))

	l.allowWipe(l.dir, "m1")
	f = l.await("available  the disks have no data")
	require.NotContains(t, f.Attributes, driver.AttributeReservedFor)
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

func TestInstanceOfAnEarlierReleaseReserves(t *testing.T) {
	t.Parallel()
	l := newLab(t).start()
	l.await("available")
	spec := l.spec("a system")
	spec.ProjectID = "" // as in the records of those releases
	_, err := l.d.Create(t.Context(), spec)
	require.NoError(t, err)
	l.start().destroy(spec)
	l.await("available")
	require.ErrorIs(t, l.lend("i2", "bank"), driver.ErrExhausted)
}
