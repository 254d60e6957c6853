package local

import (
	"context"
	"encoding/json"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func showsHoles(t *testing.T, disk *driver.Volume) bool {
	d, err := qemuimg.DiskOf(disk)
	require.NoError(t, err)
	out, err := exec.Command(qemuimg.Program, "map", "--output=json", "json:"+d.Node.String()).Output()
	require.NoError(t, err)
	var extents []struct{ Zero bool }
	require.NoError(t, json.Unmarshal(out, &extents))
	return extents[len(extents)-1].Zero
}

func TestTwoCopiesShowHolesOnlyWhileTheyAreCopied(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	g := l.run("a")
	disk := l.Connect("a")
	require.False(t, showsHoles(t, disk))

	var release func()
	l.Must("a", func(ctx context.Context, s volume.Store, layout *volumes.Layout) (err error) {
		release, err = s.(volume.Shortcutter).KeepPlain(ctx, layout, true)
		return err
	})
	require.True(t, showsHoles(t, disk))
	l.waitForWrites()
	release()
	require.False(t, showsHoles(t, l.Connect("a")))
	l.waitForWrites()
	g.stop()
	require.Zero(t, l.reports.Load(), "the refused questions for holes are no failure of a copy")
	l.checkCopies("", l.model.history())
	l.Must("a", storetest.Connect)
}
