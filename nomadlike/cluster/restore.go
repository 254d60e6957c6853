package cluster

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// restorePart is a message of Raft.Restore: a part of the snapshot, or its end if Data is empty. The
// leader answers with a restoreResult.
type restorePart struct {
	Data []byte `codec:"d"`
}

type restoreResult struct {
	Index uint64 `codec:"i"`
}

// Restore replaces the cluster's state with a saved one. It sends the snapshot to the
// leader, and waits while there is none.
func (s *Server) Restore(ctx context.Context, snapshot []byte) (uint64, error) {
	waiting, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		index, err := s.restoreOnce(ctx, snapshot)
		if err == nil {
			// The caller's next login needs the restored users on this server. The restore is done
			// even if this server cannot catch up.
			_, _ = s.Read(ctx)
			return index, nil
		}
		if !structs.IsKind(err, structs.KindNotLeader) || s.ctx.Err() != nil || !pause(waiting, attempt) {
			return 0, s.noLeader(err)
		}
	}
}

func (s *Server) restoreOnce(ctx context.Context, snapshot []byte) (uint64, error) {
	addr, ok := s.otherLeader()
	if !ok {
		return s.restoreHere(ctx, snapshot)
	}
	stream, err := s.pool.OpenStream(ctx, addr, "Raft.Restore")
	if err != nil {
		return 0, err
	}
	defer stream.Close()
	for _, part := range append(slices.Collect(slices.Chunk(snapshot, restore.PartBytes)), nil) {
		if err := stream.Send(&restorePart{Data: part}); err != nil {
			return 0, structs.Errorf(structs.KindUnavailable, "cannot send the snapshot to the leader: %w", err)
		}
	}
	var result restoreResult
	err = stream.Recv(&result)
	return result.Index, err
}

// rpcRestore serves Raft.Restore. Like rpcPropose, it does not forward.
func (s *Server) rpcRestore(ctx context.Context, stream rpc.Stream) error {
	var snapshot []byte
	for {
		var part restorePart
		if err := stream.Recv(&part); err != nil {
			return err
		}
		if len(part.Data) == 0 {
			break
		}
		if snapshot = append(snapshot, part.Data...); int64(len(snapshot)) > backup.MaxStateBytes {
			return structs.Errorf(structs.KindTooLarge, "the state is too large (want at most %d GiB)",
				backup.MaxStateBytes>>30)
		}
	}
	index, err := s.restoreHere(ctx, snapshot)
	if err != nil {
		return err
	}
	return stream.Send(&restoreResult{Index: index})
}

// restoreHere is the leader's part of Restore.
func (s *Server) restoreHere(ctx context.Context, snapshot []byte) (index uint64, err error) {
	if !s.isEstablished() {
		return 0, errNotReady
	}
	s.logger.Warn("restoring a snapshot on request of an operator", "bytes", len(snapshot))
	req := &restore.Request{ID: nomadlike.NewUUID()}
	if err = restore.Stage(ctx, asLeader{s}, req.ID, snapshot); err == nil {
		index, err = s.commitRestore(ctx, req)
	}
	if err != nil {
		_, _ = restore.Abort.Propose(s.ctx, asLeader{s}, req) // or the next leader does it
		return 0, err
	}
	s.announce(index)
	return index, nil
}

var errRestoreLate = structs.Errorf(structs.KindTimeout, "the restore did not begin in time, nothing was changed")

// commitRestore switches to the staged state. The duties stop for it, because their leases, queues
// and decisions belong to the old state.
func (s *Server) commitRestore(ctx context.Context, req *restore.Request) (index uint64, err error) {
	if s.repeats.Acquire(ctx, allRepeats) != nil {
		return 0, errRestoreLate
	}
	defer s.repeats.Release(allRepeats)
	done := make(chan struct{})
	commit := func() {
		defer close(done)
		_, index, err = restore.Commit.ProposeIndex(s.ctx, s.node, req) // a large state takes long
	}
	select {
	case s.withoutDuties <- commit:
		<-done
		return index, err
	case <-ctx.Done():
		return 0, errRestoreLate
	case <-s.ctx.Done():
		return 0, structs.Errorf(structs.KindUnavailable, "this server is shutting down, nothing was changed")
	}
}

// abortRestores removes the snapshots that earlier leaders have staged.
func (s *Server) abortRestores(ctx context.Context) (func(), error) {
	for _, id := range restore.Staged(s.Stale()) {
		if _, err := restore.Abort.Propose(ctx, asLeader{s}, &restore.Request{ID: id}); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// finishRecovery completes `operator raft recover`, before any duty acts on the recovered state.
func (s *Server) finishRecovery(ctx context.Context) (func(), error) {
	return nil, s.node.FinishRecovery(func() error {
		_, err := restore.Recovered.Propose(ctx, s.node, &fsm.None{})
		return err
	})
}
