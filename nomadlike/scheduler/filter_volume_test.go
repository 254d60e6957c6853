package scheduler

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestVolumeStoreFilter(t *testing.T) {
	t.Parallel()
	w := newWorld()
	working, broken, bare := hostNo(1), hostNo(2), hostNo(3)
	w.put(working, broken, bare)
	w.write(func(tx *state.Txn) {
		volumes.RegisterStores(tx, working.ForVolumes(), []volumes.StoreFacts{{Name: "local"}}, 1)
		volumes.RegisterStores(tx, broken.ForVolumes(), []volumes.StoreFacts{{Name: "local", Problem: "no QEMU"}}, 1)
	})
	place := func(store string) instances.Placement {
		r := small(1)
		r.Stores = []string{store}
		return w.scheduler(t, nil).Place([]Request{r})[0]
	}
	for _, store := range []string{"local", ""} {
		p := place(store)
		require.Equal(t, working.ID, p.HostID)
		require.Equal(t, "VolumeStoreFilter", p.Explanation.Refused[0].Filter)
		require.Equal(t, 2, p.Explanation.Refused[0].Count)
	}
	require.Empty(t, place("fake").HostID)
}
