package cluster

import (
	"context"
	"math"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var errNotReady = structs.Errorf(structs.KindNotLeader, "this server is not the leader, or not ready yet")

// allRepeats is the size of Server.repeats.
const allRepeats = math.MaxInt64

// Propose commits a command through the leader. It waits for an election if necessary.
//
// An attempt can end without an answer. Propose then repeats the command if fsm.Repeatable allows
// that. Otherwise it returns KindUnavailable or KindTimeout, and the command may have been applied.
func (s *Server) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	nomadlike.ReadScopeOf(ctx).RecordWrite()
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	body, err := s.fit(ctx, typ, body)
	if err != nil {
		return 0, nil, err
	}
	if err := s.checkRoom(ctx, typ, body); err != nil {
		return 0, nil, err
	}
	req := structs.ProposeRequest{Type: uint16(typ), Body: body}
	for attempt := 0; ; attempt++ {
		if req.Repeat {
			// A restore can still follow this check, so the leader checks again in commitAttempt.
			if err := s.requireNoRestore(ctx, req.IndexOffset); err != nil {
				return 0, nil, err
			}
		} else {
			req.IndexOffset = state.IndexOffset(s.store.Snapshot())
		}
		index, v, err := s.proposeOnce(ctx, req)
		if err == nil {
			if authenticates[typ] { // the rest of the request may read it with Stale
				_ = s.store.Wait(ctx, index) // the change is made, even if this server cannot catch up
			}
			return index, v, nil
		}
		retry := structs.IsKind(err, structs.KindNotLeader)
		if resultUnknown(err) {
			retry, req.Repeat = fsm.Repeatable(typ) || oldfault.On(oldfault.RepeatedWrites), true
		}
		if retry && s.ctx.Err() == nil && pause(ctx, attempt) {
			continue
		}
		if req.Repeat && structs.IsKind(err, structs.KindNotLeader) {
			return 0, nil, errLeaderLost
		}
		return 0, nil, s.noLeader(err)
	}
}

var errLeaderLost = structs.Errorf(structs.KindUnavailable,
	"the cluster lost its leader during the change, which may or may not have been made")

// checkAttempt refuses an attempt from before a restore. A first attempt can be delayed until after its
// own repetition. If its sender still waits, KindNotLeader makes it try again with the restored state.
func (s *Server) checkAttempt(ctx context.Context, req structs.ProposeRequest) error {
	switch {
	case req.Repeat:
		return s.requireNoRestore(ctx, req.IndexOffset)
	case !s.isEstablished(): // it may not have applied a restore yet
		return errNotReady
	case state.IndexOffset(s.store.Snapshot()) != req.IndexOffset:
		return structs.Errorf(structs.KindNotLeader, "the cluster's state was restored, nothing was changed")
	}
	return nil
}

// requireNoRestore refuses to repeat a command if the state's IndexOffset is no longer offset. A
// restored state would not recognize the repetition, and hosts may have acted on the first attempt.
func (s *Server) requireNoRestore(ctx context.Context, offset uint64) error {
	r, err := s.Read(ctx)
	if err != nil {
		return errLeaderLost
	}
	if state.IndexOffset(r) != offset {
		return structs.Errorf(structs.KindUnavailable,
			"the cluster's state was restored during the change, which may or may not have been made")
	}
	return nil
}

// resultUnknown reports whether the command may have been applied, or may still be, despite the
// error.
func resultUnknown(err error) bool {
	return structs.IsKind(err, structs.KindUnavailable) || structs.IsKind(err, structs.KindTimeout)
}

// asLeader proposes the commands of the leader's duties. It never forwards them to another server:
// a former leader decides on old state, and the new leader must not commit such decisions. While
// this server remains the leader, repeatable commands are retried, for example when the queue is
// full.
type asLeader struct{ s *Server }

func (a asLeader) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	term := a.s.node.Term()
	for attempt := 0; ; attempt++ {
		index, v, err := a.s.proposeHere(ctx, typ, body)
		if err == nil || !structs.IsKind(err, structs.KindUnavailable) || !fsm.Repeatable(typ) ||
			a.s.node.Term() != term ||
			!pause(ctx, attempt) {
			return index, v, err
		}
	}
}

// proposeHere commits a command if this server is the leader.
func (s *Server) proposeHere(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	body, err := fsm.Fit(s.format(), typ, body)
	if err != nil {
		return 0, nil, err
	}
	index, v, err := s.node.Propose(ctx, typ, body)
	if err == nil && authenticates[typ] {
		s.announce(index)
	}
	return index, v, err
}

// commitAttempt is the leader's part of proposeOnce.
func (s *Server) commitAttempt(ctx context.Context, req structs.ProposeRequest) (uint64, any, error) {
	if req.Repeat || req.MayRepeat {
		if s.repeats.Acquire(ctx, 1) != nil {
			return 0, nil, structs.Errorf(structs.KindTimeout,
				"the deadline passed during the change, which may or may not have been made")
		}
		defer s.repeats.Release(1)
		if err := s.checkAttempt(ctx, req); err != nil {
			return 0, nil, err
		}
	}
	return s.proposeHere(ctx, fsm.Type(req.Type), req.Body)
}

// proposeOnce makes one attempt, here or at the leader.
func (s *Server) proposeOnce(ctx context.Context, req structs.ProposeRequest) (uint64, any, error) {
	if s.node.IsLeader() {
		return s.commitAttempt(ctx, req)
	}
	_, addr := s.node.Leader()
	if addr == "" || addr == s.cfg.Advertise {
		return 0, nil, structs.Errorf(structs.KindNotLeader, "there is no leader now")
	}
	req.MayRepeat = fsm.Repeatable(fsm.Type(req.Type))
	actx, cancel := s.duringTerm(ctx)
	defer cancel()
	r, err := rpc.Call[structs.ProposeResponse](actx, s.pool, addr, "Raft.Propose", new(req))
	if err != nil {
		return 0, nil, err
	}
	return r.Index, fsm.Encoded(r.Value), nil
}
