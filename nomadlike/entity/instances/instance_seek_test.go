package instances_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Seeking gives what reading from the beginning gives less what is newer, with neighbours in the
// index on both sides and several of one moment.
func TestInstancesFrom(t *testing.T) {
	t.Parallel()
	s := fsmtest.New()
	s.Write(func(tx *state.Txn) {
		for n := range 60 {
			i := &instances.Instance{ID: structs.InstanceID(fmt.Sprintf("%02d", (n*37)%60)),
				ProjectID: structs.ProjectID([]string{"a", "b", "bb", "c"}[n%4]), CreatedAt: structs.Time(100 + n/8)}
			if n%3 == 0 {
				i.VM = instances.VMDeleted
			}
			instances.PutInstance(tx, i)
		}
	})
	r := s.Store.Snapshot()
	id := func(i *instances.Instance) string { return string(i.ID) }
	for _, p := range []structs.ProjectID{"", "a", "b", "bb", "c", "none"} {
		for at := structs.Time(98); at < 110; at++ {
			older := func(all func(func(*instances.Instance) bool)) (want []string) {
				for i := range all {
					if i.CreatedAt <= at {
						want = append(want, id(i))
					}
				}
				return want
			}
			require.Equal(t, older(instances.Instances(r, p)), names(instances.InstancesFrom(r, p, at), id),
				"%s from %d", p, at)
			require.Equal(t, older(instances.DeletedInstances(r, p)),
				names(instances.DeletedInstancesFrom(r, p, at), id), "%s deleted from %d", p, at)
		}
	}
}

func TestInstancesFromIsWatched(t *testing.T) {
	t.Parallel()
	s := fsmtest.New()
	s.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: "a", ProjectID: "p", CreatedAt: 5})
	})
	ws := state.NewWatchSet()
	require.Len(t, names(instances.InstancesFrom(s.Store.Snapshot().Watching(ws), "p", 7),
		func(i *instances.Instance) string { return string(i.ID) }), 1)
	s.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: "b", ProjectID: "p", CreatedAt: 6})
	})
	require.NoError(t, ws.Wait(t.Context()))
}

// names returns what f says of each entity of a sequence.
func names[T any](seq func(func(*T) bool), f func(*T) string) []string {
	var out []string
	for v := range seq {
		out = append(out, f(v))
	}
	return out
}
