package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// surveyInterval is how often the leader surveys the servers.
const surveyInterval = 2 * time.Second

// maxDutyError limits the error of a duty in the answer to a survey, in bytes.
const maxDutyError = 500

// Survey asks all Raft peers for their status. Gossip is no source for it, because every agent can
// influence gossip.
func (s *Server) Survey(ctx context.Context) []nomadlike.PeerStatus {
	peers := s.AllPeers()
	all := make([]nomadlike.PeerStatus, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		all[i].Peer = p
		if p.ID == s.cfg.ID {
			all[i].Answer = s.identity()
			continue
		}
		wg.Go(func() {
			sent := s.wallTime()
			r, err := s.identify(ctx, p.Addr)
			if err != nil {
				return
			}
			if r.ID == p.ID {
				all[i].Answer, all[i].ClockAhead = r, clockAhead(r.Clock, sent, s.wallTime())
			} else {
				all[i].Successor = r.ID
			}
		})
	}
	wg.Wait()
	return all
}

// quickSurvey is Survey without the servers that need more than a second.
func (s *Server) quickSurvey(ctx context.Context) []nomadlike.PeerStatus {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return s.Survey(ctx)
}

// watchPeers keeps the parts of this server's health that depend on the others. Its calls also keep
// the connections open that the servers need after an election.
func (s *Server) watchPeers(ctx context.Context) {
	for wait.Sleep(ctx, surveyInterval) {
		all := s.quickSurvey(ctx)
		good, bad, quorum := countDisks(all)
		s.tooFewDisks.Store(bad > 0 && good < quorum)
		s.tooLittleRoom.Store(lacksRoom(all))
		s.compareClocks(all)
	}
}

// AllPeers returns the Raft peers, with and without a vote.
func (s *Server) AllPeers() (all []nomadlike.Peer) {
	leader, _ := s.node.Leader()
	peers, _ := s.node.Peers() // none after an error
	for _, p := range peers {
		all = append(all, nomadlike.Peer{ID: p.ID, Addr: p.Addr, Voter: p.Voter, Leader: p.ID == leader})
	}
	return all
}

// identify asks the server at addr for its id and status. With TLS, only a server can answer.
func (s *Server) identify(ctx context.Context, addr string) (*structs.ServerIdentity, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return rpc.Call[structs.ServerIdentity](ctx, s.pool, addr, "Server.Identify", &structs.Ack{})
}

func (s *Server) rpcIdentify(context.Context, *structs.Ack) (*structs.ServerIdentity, error) {
	return s.identity(), nil
}

func (s *Server) identity() *structs.ServerIdentity {
	id := s.node.Identity()
	id.Addr, id.Name, id.Applied = s.cfg.Advertise, s.cfg.Name, s.store.Index()
	id.Format, id.RootKey = uint32(fsm.FormatCurrent), s.node.Keys().Root().String()
	id.UnreachedTerm, id.Images = s.unreachedTerm.Load(), s.blobs.Status()
	if s.cfg.ObjectCopies != nil && id.Images != structs.ImagesCopying {
		if objects := s.cfg.ObjectCopies(); objects != structs.ImagesComplete {
			id.Images = objects
		}
	}
	if check := s.checks.newest.Load(); check != nil {
		id.Check = *check
	}
	id.BadDisk = s.node.DiskError() != nil
	space := s.diskSpace()
	id.DiskTotal, id.DiskFree = space.Total, space.Free
	id.ShortOfSpace = s.node.ShortOfSpace()
	wall := s.clock.Status()
	id.Clock, id.ClockWitness = structs.TimeOf(wall.Now), wall.Witness
	id.ClockStep, id.ClockHold = wall.Step, wall.Left
	if err := s.condition(); err != nil {
		id.Problem = err.Error()
	}
	for _, d := range s.duties.Status() {
		if d.LastErr != "" {
			failing := structs.FailingDuty{Name: d.Name, Error: clip.Line(d.LastErr, maxDutyError)}
			id.FailingDuties = append(id.FailingDuties, failing)
		}
	}
	if s.cfg.Expiring != nil {
		id.Expiring = s.cfg.Expiring()
	}
	return id
}

// startSurveys starts the leader's work that depends on the answers of all servers.
func (s *Server) startSurveys(ctx context.Context) (func(), error) {
	absent := absences{}
	return periodic(surveyInterval, nil, func(ctx context.Context) error {
		all := s.Survey(ctx)
		if ctx.Err() != nil {
			return nil
		}
		absent = absent.after(all, time.Now())
		return errors.Join(s.raiseFormat(ctx, all), s.ensureRootKey(ctx, all), s.removeDeadServer(all, absent),
			s.yieldIfUnreachable(all), s.yieldIfClockWrong(all), s.joinSuccessors(all))
	})(ctx)
}

// ifPeersAre calls change while Raft's configuration is that of a survey. It does nothing if the
// configuration has changed since.
func (s *Server) ifPeersAre(all []nomadlike.PeerStatus, change func() error) error {
	s.peersMu.Lock()
	defer s.peersMu.Unlock()
	if !slices.EqualFunc(all, s.AllPeers(), func(a nomadlike.PeerStatus, b nomadlike.Peer) bool {
		return a.Peer == b
	}) {
		return nil
	}
	return change()
}
