package native

import (
	"bufio"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func (w *world) volumeHosts() volumestest.Hosts {
	return volumestest.Hosts{Proposer: w.core, State: w.core.Stale, Copies: 2}
}

// addVolume creates a volume with copies on node1 and node2.
func (w *world) addVolume(id structs.VolumeID, project structs.ProjectID) {
	w.t.Helper()
	require.NoError(w.t, w.volumeHosts().AddStore(w.host.ID))
	require.NoError(w.t, w.volumeHosts().AddHost("node2", "z"))
	require.NoError(w.t, fsmtest.Propose(w.core, volumes.VolumeCreate, &volumes.CreateRequest{
		Spec: volumes.Spec{ID: id, ProjectID: project, TypeID: volumes.DefaultTypeID, SizeGiB: 1}}))
	require.NoError(w.t, w.volumeHosts().Finish())
}

func TestOnlyAdministratorsSeeTheHostsOfVolumes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	index := w.core.Stale().Index()
	w.addVolume("foreign", "p2")
	w.addVolume("own", "p1")
	require.NoError(t, fsmtest.Propose(w.core, volumes.VolumeExtend, &volumes.ExtendRequest{
		Action: volumes.Action{VolumeID: "own"}, SizeGiB: 2}))
	require.NoError(t, w.volumeHosts().EndJob("own", structs.Errorf(structs.KindNoCapacity, "disk of node1 is full")))

	_, shown, _ := w.get("/volumes/own", "p1")
	require.Contains(t, shown, "the store is full")
	_, listed, _ := w.get("/volumes", "p1")
	lines := bufio.NewScanner(w.request(t.Context(), http.MethodGet,
		fmt.Sprint("/event/stream?table=volumes&index=", index), "p1", "").Body)
	require.True(t, lines.Scan(), "a heartbeat")
	require.True(t, lines.Scan(), "an event")
	for _, body := range []string{shown, listed, lines.Text()} {
		require.Contains(t, body, `"id":"own"`)
		require.NotRegexp(t, "node|foreign|"+string(w.host.ID), body)
	}
	_, shown, _ = w.get("/volumes/own", "admin")
	require.Contains(t, shown, "disk of node1 is full")
	require.Contains(t, shown, `"host":"node2"`)
}

func TestRecoveryEndsADoubt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addVolume("own", "p1")
	w.core.Write(func(tx *state.Txn) { volumes.Restored(tx) })
	_, body, _ := w.get("/volumes?degraded", "p1")
	require.Contains(t, body, `"health":"in doubt"`)
	choose := func(token, host string) int {
		return w.request(t.Context(), http.MethodPut, "/volumes/own/recover", token, `{"host":"`+host+`"}`).StatusCode
	}
	require.Equal(t, http.StatusForbidden, choose("p1", "node2"))
	require.Equal(t, http.StatusBadRequest, choose("admin", "node3"))
	require.Equal(t, http.StatusOK, choose("admin", "node2"))
	require.Equal(t, []structs.HostID{"node2"}, volumes.GetVolume(w.core.Stale(), "own").InSync())
	require.Equal(t, http.StatusConflict, choose("admin", "node1"))
}
