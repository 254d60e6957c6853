package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// verifier confirms that this server is still the leader. Concurrent callers share one round of
// messages to the followers.
type verifier struct {
	ask     chan chan error
	stopped chan struct{}
}

func newVerifier(majority func() error) *verifier {
	v := &verifier{ask: make(chan chan error, 1024), stopped: make(chan struct{})}
	go v.run(majority)
	return v
}

func (v *verifier) stop() { close(v.stopped) }

// run answers the callers of verify until stop. majority returns nil if a majority confirms the
// leadership.
func (v *verifier) run(majority func() error) {
	for {
		var waiting []chan error
		select {
		case c := <-v.ask:
			waiting = append(waiting, c)
		case <-v.stopped:
			return
		}
	more:
		for {
			select {
			case c := <-v.ask:
				waiting = append(waiting, c)
			default:
				break more
			}
		}
		err := wrap(majority()) // this round began after all of these calls, so it is valid for all of them
		for _, c := range waiting {
			c <- err
		}
	}
}

// verify returns nil if a majority confirmed the leadership after the call began.
func (v *verifier) verify(ctx context.Context) error {
	c := make(chan error, 1)
	select {
	case v.ask <- c:
	case <-v.stopped:
		return structs.Errorf(structs.KindUnavailable, "this server is shutting down")
	case <-ctx.Done():
		return structs.Errorf(structs.KindTimeout, "too many reads wait for the leader")
	}
	select {
	case err := <-c:
		return err
	case <-v.stopped:
		return structs.Errorf(structs.KindUnavailable, "this server is shutting down")
	case <-ctx.Done():
		return structs.Errorf(structs.KindTimeout, "leadership could not be verified in time")
	}
}

// termCheck asks the voters whether they still accept this server's term.
//
// Raft's VerifyLeader is not enough: it also counts answers to heartbeats that were sent before the
// call. A leader that was paused finds such answers when it wakes, although another server leads by
// then.
type termCheck struct {
	raft      *raft.Raft
	transport raft.Transport
	self      raft.ServerID
	// busy holds an element while a request to the voter is under way, so that requests to a voter
	// that hangs do not pile up.
	busy map[raft.Server]chan struct{}
}

// alone reports whether this server is the leader and the only server. It then needs no confirmation.
func (c *termCheck) alone() bool {
	servers := c.raft.GetConfiguration().Configuration().Servers
	return len(servers) == 1 && servers[0].ID == c.self && c.raft.State() == raft.Leader
}

// majority returns nil if a majority has accepted a heartbeat that was sent during the call. It must
// not be called concurrently.
func (c *termCheck) majority() error {
	if oldfault.On(oldfault.StaleLeaderReads) {
		return c.raft.VerifyLeader().Error()
	}
	term := c.raft.CurrentTerm()
	leads := func() bool { return c.raft.State() == raft.Leader && c.raft.CurrentTerm() == term }
	if !leads() {
		return raft.ErrNotLeader
	}
	servers := c.raft.GetConfiguration().Configuration().Servers
	answers, done := make(chan bool, len(servers)), make(chan struct{})
	defer close(done)
	voters := 0
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters++
			c.ask(s, term, answers, done)
		}
	}
	for open, needed := voters, voters/2+1; needed > 0; {
		if open < needed || !leads() {
			return raft.ErrNotLeader
		}
		select {
		case accepted := <-answers:
			if open--; accepted {
				needed--
			}
		case <-time.After(100 * time.Millisecond): // Raft steps down if no majority answers
		}
	}
	return nil
}

// ask sends a voter a heartbeat in the background, unless done is closed before its turn.
func (c *termCheck) ask(voter raft.Server, term uint64, answers chan<- bool, done <-chan struct{}) {
	if voter.ID == c.self {
		answers <- true
		return
	}
	if c.busy[voter] == nil {
		c.busy[voter] = make(chan struct{}, 1)
	}
	go func(busy chan struct{}) {
		select {
		case busy <- struct{}{}:
			defer func() { <-busy }()
		case <-done:
			return
		}
		req := raft.AppendEntriesRequest{Term: term, RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax,
			ID: []byte(c.self), Addr: c.transport.EncodePeer(c.self, c.transport.LocalAddr())}}
		var resp raft.AppendEntriesResponse
		err := c.transport.AppendEntries(voter.ID, voter.Address, &req, &resp)
		answers <- err == nil && resp.Success
	}(c.busy[voter])
}
