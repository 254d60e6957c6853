package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// foundingTimeout limits the time from a founder's first request for consent to its bootstrap.
	foundingTimeout = 5 * time.Second
	// consentTime is how long a server that has consented refuses other founders. By then it has
	// received the log, or gossip shows that the cluster exists.
	consentTime = 3 * foundingTimeout
)

// consent is a server's promise to found a cluster with one founder only. Servers that meet at the
// same moment see different members, so several can take themselves for the founder.
type consent struct {
	mu      sync.Mutex
	founder structs.ServerID
	until   time.Time
}

// give promises consent to a founder, and returns false if another one has it.
func (c *consent) give(founder structs.ServerID, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.founder != founder && now.Before(c.until) {
		return false
	}
	c.founder, c.until = founder, now.Add(consentTime)
	return true
}

// bootstrapLoop runs until this server belongs to a cluster. When enough servers have found each
// other, the one with the lowest id founds it.
func (s *Server) bootstrapLoop(ctx context.Context) {
	if s.node.HasState() {
		s.recordMembership()
		return
	}
	for logged := ""; s.node.IsEmpty(); {
		if err := s.found(ctx); err != nil && err.Error() != logged {
			logged = err.Error()
			s.logger.Info("not in a cluster yet", "reason", logged)
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return
		}
	}
	s.recordMembership()
	s.announceState()
}

// wasMember reports whether this server has ever belonged to a cluster. Gossip cannot tell that in
// time. A second cluster would have the certificates of the first, and Raft would mix their logs.
func (s *Server) wasMember() bool {
	_, err := os.Stat(s.cfg.MemberFile)
	return err == nil
}

func (s *Server) recordMembership() {
	if s.cfg.MemberFile == "" || s.wasMember() {
		return
	}
	if err := secretfile.Install(s.cfg.MemberFile, nil); err != nil {
		s.logger.Warn("cannot record the cluster membership of this server", "error", err)
	}
}

// found founds the cluster, or returns why this server does not.
func (s *Server) found(ctx context.Context) error {
	peers, err := s.foundingPeers()
	if err != nil {
		return err
	}
	if peers[0].ID != s.cfg.ID {
		return fmt.Errorf("waiting for server %s to found the cluster", peers[0].Addr)
	}
	ctx, cancel := context.WithTimeout(ctx, foundingTimeout)
	defer cancel()
	if !s.consent.give(s.cfg.ID, time.Now()) {
		return errors.New("another server has begun to found the cluster")
	}
	for _, p := range peers[1:] {
		req := &structs.ConsentRequest{Founder: s.cfg.ID, Server: p.ID}
		if _, err := rpc.Call[structs.Ack](ctx, s.pool, p.Addr, "Server.Consent", req); err != nil {
			return fmt.Errorf("server %s does not take part: %w", p.Addr, err)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	s.logger.Info("founding a new cluster", "servers", len(peers))
	return s.node.Bootstrap(peers)
}

// rpcConsent is Server.Consent.
func (s *Server) rpcConsent(_ context.Context, req *structs.ConsentRequest) (*structs.Ack, error) {
	if !s.started.Load() {
		return nil, structs.Errorf(structs.KindUnavailable, "it is starting")
	}
	peers, err := s.foundingPeers()
	switch {
	case err != nil:
	case req.Server != s.cfg.ID:
		err = fmt.Errorf("its id is %s, not %s", s.cfg.ID, req.Server)
	case !s.node.IsEmpty():
		err = errors.New("it belongs to a cluster")
	case peers[0].ID != req.Founder || !s.consent.give(req.Founder, time.Now()):
		err = errors.New("it waits for another founder")
	default:
		return &structs.Ack{}, s.node.Consent()
	}
	return nil, structs.Errorf(structs.KindConflict, "%w", err)
}

// foundingPeers returns the first voters of a new cluster, sorted by id, or why there is none to
// found. Further servers join later.
func (s *Server) foundingPeers() ([]consensus.Peer, error) {
	expect := s.cfg.BootstrapExpect
	if expect == 0 {
		return nil, errors.New("waiting for the leader of a cluster, because bootstrap_expect is not set")
	}
	if s.wasMember() {
		return nil, fmt.Errorf("waiting for the leader of this server's cluster; if no server has the state any "+
			"more, stop the clients, remove %s to found an empty cluster, and restore a backup", s.cfg.MemberFile)
	}
	peers := []consensus.Peer{{ID: s.cfg.ID, Addr: s.cfg.Advertise, Voter: true}}
	for _, m := range s.gossip.Servers() {
		switch id := structs.ServerID(m.Tags.ID); {
		case m.Tags.Region != s.cfg.Region || id == s.cfg.ID:
		case m.Tags.Bootstrap:
			return nil, errors.New("waiting for the leader, because other servers belong to a cluster already")
		case expect == 1 || m.Tags.Expect == 0: // it joins later
		case m.Tags.Expect != expect:
			return nil, fmt.Errorf("server %s has bootstrap_expect %d, this one %d", m.Name, m.Tags.Expect, expect)
		default:
			peers = append(peers, consensus.Peer{ID: id, Addr: m.Tags.RPCAddr, Voter: true})
		}
	}
	if len(peers) < expect {
		return nil, fmt.Errorf("found %d of %d servers", len(peers), expect)
	}
	slices.SortFunc(peers, func(a, b consensus.Peer) int { return cmp.Compare(a.ID, b.ID) })
	return peers[:expect], nil
}

// announceState marks this server in gossip as a member of a cluster. Otherwise, servers that have
// lost their disks could found a new cluster with it, and this empty majority would overwrite its
// state.
func (s *Server) announceState() {
	t := s.gossip.Tags()
	t.Bootstrap = true
	if err := s.gossip.SetTags(t); err != nil {
		s.logger.Warn("cannot announce the cluster membership of this server", "error", err)
	}
}
