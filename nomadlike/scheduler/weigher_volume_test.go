package scheduler

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

func TestHostsWithTheDataOfVolumesAreBest(t *testing.T) {
	t.Parallel()
	w, roomy := newWorld(), hostNo(1)
	some, most := hostNo(2), hostNo(3)
	roomy.Total.MemoryMiB *= 10
	w.put(roomy, some, most)
	r := small(1)
	r.Shares = []volumes.Share{{HostID: some.ID, Part: 0.3}, {HostID: most.ID, Part: 0.7}, {HostID: "gone", Part: 1}}
	require.Equal(t, most.ID, w.scheduler(t, nil).Place([]Request{r})[0].HostID)
	best := w.scheduler(t, nil).Best(&r, 1)[0]
	require.Equal(t, []any{most.ID, 7.0}, []any{best.Host.ID, best.Parts[volumeWeigher]})

	r.Avoid = append(r.Avoid, most.ID)
	require.Equal(t, some.ID, w.scheduler(t, nil).Place([]Request{r})[0].HostID)
}
