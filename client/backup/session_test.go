package backup

import (
	"crypto/sha256"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// session runs work in the background, and returns a function that sends requests to its session.
func (g *guest) session(work func()) (ask func(backups.SessionRequest) (*backups.SessionReply, error)) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		work()
	}()
	g.t.Cleanup(func() { <-ended })
	var id string
	ask = func(req backups.SessionRequest) (*backups.SessionReply, error) {
		req.OperationID, req.Session = "a", id
		return g.Serve(g.t.Context(), &req)
	}
	require.Eventually(g.t, func() bool {
		reply, _ := ask(backups.SessionRequest{Verb: backups.VerbShow})
		id = reply.Session
		return id != ""
	}, time.Minute, time.Millisecond)
	return ask
}

func TestOnlyAFinishCompletesAnImport(t *testing.T) {
	g := newGuest(t)
	g.edit("old", 100, backups.ChunkSize, 3*backups.ChunkSize)
	want := make([]byte, backups.ChunkSize)
	copy(want, "new")
	var earlier func(backups.SessionRequest) (*backups.SessionReply, error)
	for _, end := range []backups.Verb{backups.VerbClose, backups.VerbFinish} {
		finished := make(chan bool, 1)
		ask := g.session(func() {
			done, _ := g.Receive(t.Context(), g.spec, []string{"v"})
			finished <- done
		})
		if earlier != nil {
			_, err := earlier(backups.SessionRequest{Verb: backups.VerbFinish})
			require.ErrorIs(t, err, backups.ErrSessionEnded)
		}
		for index, data := range []string{"new", "", "new", ""} {
			_, err := ask(backups.SessionRequest{Verb: backups.VerbWrite, Index: int64(index), Data: []byte(data)})
			require.NoError(t, err)
		}
		for _, wrong := range []backups.SessionRequest{{Index: 4}, {Index: -1}, {Disk: 1},
			{Index: 3, Data: make([]byte, 1025)}} {
			wrong.Verb = backups.VerbWrite
			_, err := ask(wrong)
			require.Equal(t, structs.KindInvalid, structs.KindOf(err), "%v", err)
		}
		page, err := ask(backups.SessionRequest{Verb: backups.VerbList})
		require.NoError(t, err)
		sum := sha256.Sum256(want)
		require.Equal(t, map[int64]backups.Sum{0: sum, 2: sum}, maps.Collect(page.Chunks.All()))
		_, err = ask(backups.SessionRequest{Verb: end})
		require.NoError(t, err)
		require.Equal(t, end == backups.VerbFinish, <-finished)
		earlier = ask
	}
}

func TestExportEndsWithItsDisks(t *testing.T) {
	g := newGuest(t)
	g.edit("old", 3*backups.ChunkSize)
	failure := make(chan error, 1)
	ask := g.session(func() { failure <- g.Offer(t.Context(), g.spec, []string{"v"}, false) })
	last, err := ask(backups.SessionRequest{Verb: backups.VerbRead, Index: 3})
	require.NoError(t, err)
	require.Equal(t, append([]byte("old"), make([]byte, 1021)...), last.Data)
	_, err = ask(backups.SessionRequest{Verb: backups.VerbWrite})
	require.ErrorContains(t, err, "an export cannot write")

	g.edit("new", 0) // the driver closes the disks for another call
	require.Error(t, <-failure)
	for _, verb := range []backups.Verb{backups.VerbRead, backups.VerbClose} {
		_, err = ask(backups.SessionRequest{Verb: verb})
		require.ErrorIs(t, err, backups.ErrSessionEnded)
	}
}
