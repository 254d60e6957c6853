package cluster

import (
	"context"
	"time"
)

// replayStall is the time without an applied entry after which AwaitReplay gives up.
const replayStall = 10 * time.Second

// AwaitReplay waits while the only server of a cluster replays its log. The caller should accept RPC
// connections only afterwards: the server could not answer, and thousands of hosts that try again and again
// make the replay several times as long. With other servers it returns at once, because they need the port.
func (s *Server) AwaitReplay(ctx context.Context) {
	index, moved := s.store.Index(), time.Now()
	for len(s.AllPeers()) == 1 && !s.isEstablished() && time.Since(moved) < replayStall && pause(ctx, 0) {
		if now := s.store.Index(); now != index {
			index, moved = now, time.Now()
		}
	}
}
