package cluster

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

func commitHost(s *state.Store, id structs.HostID) {
	tx := s.Begin(s.Index() + 1)
	instances.PutHost(tx, &instances.Host{ID: id, Name: string(id)})
	tx.Commit()
}

func commitOperationOn(s *state.Store, id structs.HostID) {
	tx := s.Begin(s.Index() + 1)
	instances.PutOperation(tx, &instances.Operation{ID: "o", InstanceID: "i",
		Progress: steps.Progress{HostID: id, Status: instances.OpRunning}})
	tx.Commit()
}

func TestWorkWakesOnlyItsHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const hosts = 200
		s := state.NewStore()
		feed, wakes := newWorkFeed(s), make(chan structs.HostID, 10*hosts)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for i := range hosts {
			id := structs.HostID(fmt.Sprint("h", i))
			commitHost(s, id)
			go func() {
				for range feed.states(ctx, id) {
					wakes <- id
				}
			}()
		}
		woken := func() (ids []structs.HostID) {
			for synctest.Wait(); len(wakes) > 0; {
				ids = append(ids, <-wakes)
			}
			return ids
		}
		require.Len(t, woken(), hosts)

		commitOperationOn(s, "h1")
		require.Equal(t, []structs.HostID{"h1"}, woken())
		commitOperationOn(s, "h2")
		require.Equal(t, []structs.HostID{"h2"}, woken(), "the operation has moved")
		commitHost(s, "h3")
		require.Equal(t, []structs.HostID{"h3"}, woken())

		var snapshot bytes.Buffer
		require.NoError(t, s.Snapshot().Persist(&snapshot))
		require.NoError(t, s.Restore(&snapshot))
		feed.restored()
		require.Len(t, woken(), hosts)

		cancel()
		require.Empty(t, woken())
		require.Empty(t, feed.streams)
	})
}

func TestWorkCommittedDuringSendIsNotMissed(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	feed := newWorkFeed(s)
	commitHost(s, "h")
	for r := range feed.states(testContext(t), "h") {
		if instances.GetOperation(r, "o") != nil {
			return
		}
		commitOperationOn(s, "h")
	}
	t.Fatal("the stream was not woken")
}
