package redfish

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The copy is from the time of a former user, or of the wipe after that user.
func TestOldCopyOfTheFolderErasesNothing(t *testing.T) {
	t.Parallel()
	for _, copied := range []stage{stageActive, stageWiping, stageWipeFailed, stageAvailable} {
		l := newLab(t)
		l.start().await("available")
		former, present := l.spec("former"), l.spec("present")
		present.InstanceID = "i2"
		_, err := l.d.Create(t.Context(), former)
		require.NoError(t, err)
		backup := filepath.Join(t.TempDir(), "backup")
		l.stop()
		require.NoError(t, os.CopyFS(backup, os.DirFS(l.dir)))
		l.start(former.InstanceID).destroy(former)
		l.await("available")
		_, err = l.d.Create(t.Context(), present)
		require.NoError(t, err)
		data := l.machine.content()

		l.stop()
		require.NoError(t, os.RemoveAll(filepath.Join(l.dir, "machines")))
		require.NoError(t, os.CopyFS(filepath.Join(l.dir, "machines"), os.DirFS(filepath.Join(backup, "machines"))))
		l.startUnconfirmed()
		if copied != stageActive {
			require.NoError(t, l.d.update(func(r *record) { r.enter(copied) }))
			l.startUnconfirmed()
		}
		l.await("") // the first poll has ended
		cleanup := &driver.DestroyRequest{InstanceRef: former.InstanceRef, DestroyDisks: true}
		brief, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		require.ErrorIs(t, l.d.Destroy(brief, cleanup), context.DeadlineExceeded, "it waits for the servers")
		cancel()

		require.NoError(t, l.d.ConfirmInstances(t.Context(), []string{present.InstanceID}))
		require.NoError(t, l.d.Destroy(t.Context(), cleanup))
		l.await("new to the driver")
		require.True(t, l.machine.Running(), copied)
		require.Equal(t, data, l.machine.content(), copied)
	}
}
