package volume

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// scripted is a store that records its calls. Methods without a case here panic.
type scripted struct {
	Store
	mu    sync.Mutex
	calls []string
	grow  func(ctx context.Context, l *volumes.Layout) error
}

func (s *scripted) note(method string, l *volumes.Layout) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, fmt.Sprint(method, " ", l.Generation))
}

// taken returns the calls since the last time, when the agent is idle.
func (s *scripted) taken() []string {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.calls
	s.calls = nil
	return calls
}

func (s *scripted) Grow(ctx context.Context, l *volumes.Layout, _ int64) error {
	s.note("grow", l)
	return s.grow(ctx, l)
}

func (s *scripted) Connect(_ context.Context, l *volumes.Layout) (*driver.Volume, error) {
	s.note("connect", l)
	return &driver.Volume{ID: string(l.ID)}, nil
}

func (s *scripted) Disconnect(context.Context, *volumes.Layout) error { return nil }

func (s *scripted) Delete(_ context.Context, l *volumes.Layout) error {
	s.note("delete", l)
	return nil
}

func (s *scripted) List(context.Context) ([]Found, error) {
	return []Found{{ID: "v", SizeGiB: 1, Generation: 7}}, nil
}

func withAgent(t *testing.T, test func(*testing.T, *Agent, *scripted)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, s := New(Config{HostID: "here", Logger: hclog.NewNullLogger()}), &scripted{}
		a.AddStore("local", s, 1)
		defer a.Close()
		test(t, a, s)
	})
}

// assign sends the assignment of the volume v at a generation. all starts a new stream.
func assign(a *Agent, generation uint64, all bool, as volumes.Assignment) {
	as.ID, as.Store, as.Generation = "v", "local", generation
	a.Apply(&volumes.AssignmentBatch{Assignments: []*volumes.Assignment{&as}, All: all})
}

var growth = volumes.Assignment{Job: &volumes.Job{Number: 3, Kind: volumes.JobGrow}}

func TestJobRunsOnceAndIsReportedToEachStream(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		s.grow = func(context.Context, *volumes.Layout) error { return nil }
		done := []volumes.Outcome{{VolumeID: "v", Job: 3}}
		assign(a, 1, true, growth)
		require.Equal(t, []string{"grow 1"}, s.taken())
		require.Equal(t, done, a.Outcomes())

		assign(a, 2, false, growth)
		require.Empty(t, s.taken())
		require.Empty(t, a.Outcomes())
		assign(a, 2, true, growth)
		require.Empty(t, s.taken())
		require.Equal(t, done, a.Outcomes())
	})
}

func TestJobIsRetriedWithTheNewestLayoutAndThenFails(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		s.grow = func(context.Context, *volumes.Layout) error { return structs.Errorf(structs.KindConflict, "old") }
		assign(a, 1, true, growth)
		require.Equal(t, []string{"grow 1"}, s.taken())
		assign(a, 2, false, growth)
		<-a.Reports()
		require.Contains(t, s.taken(), "grow 2")
		require.Equal(t, structs.KindConflict, a.Outcomes()[0].Error.Kind)
	})
}

func TestWithdrawnJobIsCancelled(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		s.grow = func(ctx context.Context, _ *volumes.Layout) error {
			<-ctx.Done()
			return ctx.Err()
		}
		assign(a, 1, true, growth)
		require.Equal(t, []string{"grow 1"}, s.taken())
		assign(a, 2, false, volumes.Assignment{Remove: true})
		require.Equal(t, []string{"delete 2"}, s.taken())
		require.Equal(t, []volumes.Outcome{{VolumeID: "v", Generation: 2, Store: "local"}}, a.Outcomes())
	})
}

func TestVolumeThatTheClusterForgetsIsKept(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		assign(a, 1, true, volumes.Assignment{})
		a.Apply(&volumes.AssignmentBatch{All: true})
		require.Empty(t, s.taken())
		require.Empty(t, a.volumes)
	})
}

func TestDoubtedLayoutIsOnlyVerified(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		assign(a, 1, true, volumes.Assignment{Verify: true, Layout: volumes.Layout{Hosts: []structs.HostID{"here"}}})
		require.Empty(t, s.taken())
		require.Equal(t, []volumes.Outcome{{VolumeID: "v", Verified: true, Generation: 7}}, a.Outcomes())
	})
}

func TestDiskWaitsForItsGenerationAndItsData(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		here := volumes.Layout{Hosts: []structs.HostID{"here"}, Encrypted: true}
		d := &volumes.GuestDisk{VolumeID: "v", Store: "local", Generation: 2, Device: "/dev/vdb"}
		for i, as := range []volumes.Assignment{{Layout: here}, {Layout: here, Writing: true}, {}} {
			assign(a, uint64(i+1), true, as)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, err := a.Disk(ctx, d)
			cancel()
			require.True(t, structs.IsKind(err, structs.KindTimeout), err)
		}
		time.AfterFunc(time.Minute, func() { assign(a, 4, false, volumes.Assignment{Layout: here, Passphrase: []byte("k")}) })
		disk, err := a.Disk(t.Context(), d)
		require.NoError(t, err)
		require.Equal(t, []string{"vdb", "k"}, []string{disk.Device, string(disk.Encryption.Passphrase)})

		assign(a, 4, false, volumes.Assignment{Layout: here, NoData: true})
		_, err = a.Disk(t.Context(), d)
		require.ErrorContains(t, err, "could not be created")
	})
}

func TestCopyThatHasMovedAwayIsRemovedUnderItsGuest(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		l := volumes.Layout{Hosts: []structs.HostID{"here"}, Copies: []volumes.Copy{{HostID: "here"}}}
		assign(a, 1, true, volumes.Assignment{Layout: l})
		require.Equal(t, []string{"connect 1"}, s.taken())
		l.Copies = []volumes.Copy{{HostID: "there"}}
		assign(a, 2, false, volumes.Assignment{Layout: l})
		require.Equal(t, []string{"connect 2", "delete 2"}, s.taken())
	})
}

func TestMissingCopyIsReported(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, _ *scripted) {
		l := volumes.Layout{Copies: []volumes.Copy{{HostID: "here"}}}
		assign(a, 1, true, volumes.Assignment{Layout: l, Writing: true})
		a.compare("local", nil)
		assign(a, 2, true, volumes.Assignment{Layout: l})
		a.compare("local", []Found{{ID: "v", SizeGiB: 1}})
		require.Empty(t, a.Outcomes())
		a.compare("local", nil)
		require.Equal(t, []volumes.Outcome{{VolumeID: "v", Generation: 2, Missing: true}}, a.Outcomes())
	})
}

// following is a scripted store that also records the calls of Follow.
type following struct {
	Replicator
	script *scripted
}

func (s following) Follow(l *volumes.Layout) { s.script.note("follow", l) }

func (s following) Delete(ctx context.Context, l *volumes.Layout) error {
	return s.script.Delete(ctx, l)
}

func (following) Close() {}

// If the report of a deletion is lost, the server sends the job again. The volume must stay deleted.
func TestDeletedVolumeIsNotFollowedAgain(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		a.AddStore("local", following{script: s}, 1)
		deletion := volumes.Assignment{Job: &volumes.Job{Number: 3, Kind: volumes.JobDelete}}
		assign(a, 1, true, deletion)
		require.Equal(t, []string{"follow 1", "delete 1"}, s.taken())
		assign(a, 1, true, deletion)
		require.Empty(t, s.taken())
	})
}

func TestVolumeIsRemovedFromOneStoreWhileAGuestUsesAnother(t *testing.T) {
	withAgent(t, func(t *testing.T, a *Agent, s *scripted) {
		old := &scripted{}
		a.AddStore("old", old, 1)
		used := volumes.Assignment{Layout: volumes.Layout{Hosts: []structs.HostID{"here"}},
			Others: []*volumes.Assignment{{Layout: volumes.Layout{ID: "v", Store: "old", Generation: 2}, Remove: true}}}
		assign(a, 3, true, used)
		require.Equal(t, [][]string{{"connect 3"}, {"delete 2"}}, [][]string{s.taken(), old.taken()})
		require.Equal(t, []volumes.Outcome{{VolumeID: "v", Generation: 2, Store: "old"}}, a.Outcomes())
		used.Others = nil
		assign(a, 3, false, used)
		require.Empty(t, old.taken())
		require.Len(t, a.volumes["v"], 1)
	})
}
