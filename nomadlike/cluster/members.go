package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// verifyTimeout limits verifyLeader, so that the leader gets an answer before Raft's own timeout.
const verifyTimeout = 5 * time.Second

// membersChanged handles changes in gossip. It does nothing on servers that are not the leader.
func (s *Server) membersChanged(changed []gossip.Member) {
	if !s.isEstablished() {
		return
	}
	if slices.ContainsFunc(changed, func(m gossip.Member) bool { return m.Tags.IsServer() }) {
		s.signals.wake("raft-members")
	}
	var failed []string
	for _, m := range changed {
		if m.Status == "failed" && m.Tags.Role != "server" {
			failed = append(failed, m.Tags.RPCAddr)
		}
	}
	if len(failed) > 0 {
		s.goRun(func(ctx context.Context) { s.suspectHosts(ctx, failed) })
	}
}

// ForceLeave implements nomadlike.Core.
func (s *Server) ForceLeave(name string) error { return s.gossip.ForceLeave(name) }

// suspectHosts marks the hosts with the given RPC addresses as suspect, because gossip cannot reach
// their clients. They get no new instances from then on. A host is down only when its lease ends.
func (s *Server) suspectHosts(ctx context.Context, addrs []string) {
	var changes []instances.HostStatusChange
	slices.Sort(addrs)
	for h := range instances.Hosts(s.store.Snapshot()) {
		if _, failed := slices.BinarySearch(addrs, h.RPCAddr); failed && h.Status == instances.HostUp {
			changes = append(changes, instances.HostStatusChange{
				HostID: h.ID, Epoch: h.Epoch, Status: instances.HostSuspect, Reason: "gossip cannot reach its client"})
		}
	}
	if err := proposeStatus(ctx, asLeader{s}, changes); err != nil {
		s.logger.Warn("cannot mark hosts suspect", "error", err)
	}
}

// reconcileMembers adds new servers from gossip to Raft's configuration, without a vote, and updates
// changed addresses. Every agent can gossip, so a server counts only if it answers at its address.
//
// It removes a server only if a new one has its address, because Raft does not allow two servers with
// the same address. See removeDeadServer for the others.
func (s *Server) reconcileMembers(ctx context.Context) error {
	peers, err := s.node.Peers()
	if err != nil {
		return err
	}
	news := slices.DeleteFunc(s.gossip.Servers(), func(m gossip.Member) bool {
		known := func(p consensus.Peer) bool { return string(p.ID) == m.Tags.ID && p.Addr == m.Tags.RPCAddr }
		return m.Tags.Region != s.cfg.Region || m.Tags.ID == string(s.cfg.ID) || slices.ContainsFunc(peers, known)
	})
	errs := make([]error, len(news))
	var wg sync.WaitGroup
	for i, m := range news {
		wg.Go(func() { // one that hangs must not delay the others
			if err := s.admit(ctx, structs.ServerID(m.Tags.ID), m.Tags.RPCAddr); err != nil {
				errs[i] = fmt.Errorf("cannot add server %s at %s: %w", m.Name, m.Tags.RPCAddr, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// joinSuccessors exchanges member lists with servers that answer in place of a peer, so that
// reconcileMembers learns of them. Gossip alone can take minutes. Meanwhile such a server accepts
// entries under the old id but cannot be elected, so a majority that needs it may get no leader.
func (s *Server) joinSuccessors(all []nomadlike.PeerStatus) error {
	var addrs []string
	for _, p := range all {
		if p.Successor == "" || gossipAddrOf(s.gossip.Servers(), p.Successor) != "" {
			continue
		}
		if addr := gossipAddrOf(s.gossip.Members(), p.ID); addr != "" {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) == 0 {
		return nil
	}
	_, err := s.gossip.Join(addrs)
	return err
}

// gossipAddrOf returns the address of a server among members, or "".
func gossipAddrOf(members []gossip.Member, id structs.ServerID) string {
	for _, m := range members {
		if m.Tags.IsServer() && m.Tags.ID == string(id) {
			return m.Addr
		}
	}
	return ""
}

// admit makes the server at addr a peer, if it has the id.
func (s *Server) admit(ctx context.Context, id structs.ServerID, addr string) error {
	r, err := s.identify(ctx, addr)
	if err != nil {
		return err
	}
	if r.ID != id || r.Addr != "" && r.Addr != addr { // a proxy could pass the call on to a real server
		return fmt.Errorf("server %s at %s answers there", r.ID, r.Addr)
	}
	if err := requireRelease("server", addr, fsm.Format(r.Format)); err != nil {
		return err
	}
	if err := s.requireMoved(ctx, id, addr); err != nil {
		return err
	}
	s.peersMu.Lock()
	defer s.peersMu.Unlock()
	if has, want := fsm.Format(r.Format), s.format(); has < want {
		return fmt.Errorf("it can apply log format %d (want %d): upgrade it", has, want)
	}
	if err := s.removePredecessor(id, addr); err != nil {
		return err
	}
	s.logger.Info("adding a server to Raft", "server_id", id, "addr", addr)
	return s.node.AddServer(id, addr)
}

// requireMoved refuses a new address for a peer that still runs at its old one. Two servers with one id would take
// turns as that peer, and each could lack entries that the other has acknowledged.
func (s *Server) requireMoved(ctx context.Context, id structs.ServerID, addr string) error {
	for _, p := range s.AllPeers() {
		if p.ID != id || p.Addr == addr {
			continue
		}
		if r, err := s.identify(ctx, p.Addr); err == nil && r.ID == id && r.Addr == p.Addr {
			return fmt.Errorf("server %s at %s has the same id, %s: correct the file server-id", r.Name, p.Addr, id)
		}
	}
	return nil
}

// verifyLeader implements consensus.VerifyFunc. A leader gives its read index only after a majority
// has confirmed it.
func (s *Server) verifyLeader(ctx context.Context, addr string, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	r, err := rpc.Call[structs.ReadIndexResponse](ctx, s.pool, addr, "Raft.ReadIndex", &structs.ReadIndexRequest{})
	if err == nil && r.Term > term {
		return fmt.Errorf("its term is %d by now, not %d", r.Term, term)
	}
	return err
}

func (s *Server) startPromotions(ctx context.Context) (func(), error) {
	return s.node.PromoteServers(ctx, s.identify, s.logger), nil
}

// removePredecessor removes the peer that had an address before the server id. If that peer is alive
// at a new address, it is kept, and reconcileMembers updates its address.
func (s *Server) removePredecessor(id structs.ServerID, addr string) error {
	peers, err := s.node.Peers()
	i := slices.IndexFunc(peers, func(p consensus.Peer) bool { return p.Addr == addr && p.ID != id })
	if i < 0 || slices.ContainsFunc(s.gossip.Servers(), func(x gossip.Member) bool {
		return x.Tags.ID == string(peers[i].ID) && x.Tags.RPCAddr != addr
	}) {
		return err
	}
	s.logger.Warn("removing a replaced server from Raft", "server_id", peers[i].ID, "addr", addr, "successor", id)
	return s.node.RemoveServer(peers[i].ID)
}

// RemovePeer removes a server from Raft that will not return. It forwards the request to the
// leader, and waits while there is none. After an error it may be unknown whether the server was
// removed; the caller can repeat the call safely.
func (s *Server) RemovePeer(ctx context.Context, id structs.ServerID, force bool) error {
	return s.askLeader(ctx, "Raft.RemovePeer", &structs.RaftRemovePeerRequest{ID: id, Force: force})
}

// TransferLeadership makes the leader hand over to another voter.
func (s *Server) TransferLeadership(ctx context.Context) error {
	return s.askLeader(ctx, "Raft.TransferLeadership", &structs.Ack{})
}

func (s *Server) rpcTransferLeadership(context.Context, *structs.Ack) (*structs.Ack, error) {
	if voters, err := s.Peers(); err == nil && len(voters) < 2 {
		return nil, structs.Errorf(structs.KindConflict, "No other server has a vote: add one first.")
	}
	err := s.node.TransferLeadership()
	if err != nil && !structs.IsKind(err, structs.KindNotLeader) {
		err = structs.Errorf(structs.KindUnavailable, "no other server took the leadership: %w", err)
	}
	return &structs.Ack{}, err
}

// askLeader calls a method of the leader, which may be this server. It retries during an election.
func (s *Server) askLeader(ctx context.Context, method string, req any) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		addr, other := s.otherLeader()
		if !other {
			addr = s.cfg.Advertise
		}
		_, err := rpc.Call[structs.Ack](ctx, s.pool, addr, method, req)
		if !structs.IsKind(err, structs.KindNotLeader) || s.ctx.Err() != nil || !pause(ctx, attempt) {
			return s.noLeader(err)
		}
	}
}

// removePeer is the leader's part of RemovePeer. It holds peersMu, so that the checks are still
// true when the configuration changes. Raft commits each change before it accepts the next one.
func (s *Server) removePeer(req *structs.RaftRemovePeerRequest) error {
	s.peersMu.Lock()
	defer s.peersMu.Unlock()
	if !s.isEstablished() {
		return errNotReady
	}
	peers, err := s.node.Peers()
	if err != nil {
		return err
	}
	alive := map[structs.ServerID]bool{s.cfg.ID: true}
	for _, m := range s.gossip.Members() {
		if m.Tags.IsServer() && m.Tags.Region == s.cfg.Region && m.Status == "alive" {
			alive[structs.ServerID(m.Tags.ID)] = true
		}
	}
	if err := removable(peers, alive, s.cfg.ID, req); err != nil {
		return err
	}
	s.logger.Warn("removing a server from Raft on request of an operator", "server_id", req.ID, "force", req.Force)
	return s.node.RemoveServer(req.ID)
}

// removable returns an error if the leader must not remove the peer. alive has the servers that
// gossip can reach.
func removable(peers []consensus.Peer, alive map[structs.ServerID]bool, leader structs.ServerID,
	req *structs.RaftRemovePeerRequest) error {
	i := slices.IndexFunc(peers, func(p consensus.Peer) bool { return p.ID == req.ID })
	switch {
	case i < 0:
		return structs.Errorf(structs.KindNotFound, "No Raft peer has the id %q; `kilonova operator raft "+
			"list-peers` lists them.", req.ID)
	case req.ID == leader:
		return structs.Errorf(structs.KindConflict, "Server %s leads the cluster and does not remove itself: stop "+
			"it first, another server leads then.", req.ID)
	case alive[req.ID]: // reconcileMembers would add it again
		return structs.Errorf(structs.KindConflict, "Server %s (%s) is alive and would be added again within "+
			"seconds: stop its agent first.", req.ID, peers[i].Addr)
	}
	left, living := 0, 0
	for _, p := range peers {
		if p.Voter && p.ID != req.ID {
			left++
			if alive[p.ID] {
				living++
			}
		}
	}
	if need := left/2 + 1; living < need && !req.Force {
		return structs.Errorf(structs.KindConflict, "Of the %d servers that would be left %d are known to be "+
			"alive, and %d are needed to write anything: "+
			"bring another server back first, or force the removal.", left, living, need)
	}
	return nil
}
