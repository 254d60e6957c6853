package libvirt

import (
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestLastRangeOfIDs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for i := range idRanges {
		f := newFolder(dir, strconv.Itoa(i))
		require.NoError(t, os.Mkdir(f.path(), 0o700))
		require.NoError(t, os.WriteFile(f.file(rootIDFile), []byte(strconv.Itoa(firstRootID+i*domain.IDs)), 0o600))
	}
	require.NoError(t, os.Mkdir(newFolder(dir, "new").path(), 0o700))
	_, err := reserveIDs(dir, "new")
	require.ErrorIs(t, err, driver.ErrExhausted)

	require.NoError(t, newFolder(dir, "0").remove())
	for range 2 {
		id, err := reserveIDs(dir, "new")
		require.NoError(t, err)
		require.Equal(t, 0x7201_0000, id)
	}
}

func TestDamagedRootID(t *testing.T) {
	t.Parallel()
	f := folder(t.TempDir())
	for _, text := range []string{"", "0", strconv.Itoa(firstRootID + 1), strconv.Itoa(endOfIDs)} {
		require.NoError(t, os.WriteFile(f.file(rootIDFile), []byte(text), 0o600))
		_, err := f.rootID()
		require.ErrorContains(t, err, "invalid id", text)
	}
}
