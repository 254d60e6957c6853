package cluster

import (
	"context"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// streamsPerHost allows a host's stream, and an earlier one whose end the server has not noticed yet.
const streamsPerHost = 2

// hostStreams limits the streams of one method for each host. A host that opens many and reads none
// would fill the server's memory and delay other hosts. The zero value is ready to use.
type hostStreams struct {
	mu   sync.Mutex
	open map[structs.HostID][]*hostStream // oldest first
}

type hostStream struct {
	rpc.Stream
	served chan struct{} // closed when serve returns
}

// serve calls handle for a stream. If the host has too many, it first closes the oldest and waits for
// their handlers, which keep their messages while they write to a full connection.
func (h *hostStreams) serve(ctx context.Context, id structs.HostID, stream rpc.Stream, handle func() error) error {
	s := &hostStream{stream, make(chan struct{})}
	defer h.remove(id, s)
	for _, old := range h.add(id, s) {
		select {
		case <-old.served:
		case <-ctx.Done():
			return nil
		}
	}
	return handle()
}

// add returns the streams that have to end before s may begin.
func (h *hostStreams) add(id structs.HostID, s *hostStream) []*hostStream {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open == nil {
		h.open = map[structs.HostID][]*hostStream{}
	}
	h.open[id] = append(h.open[id], s)
	excess := len(h.open[id]) - streamsPerHost
	if excess <= 0 {
		return nil
	}
	go h.open[id][excess-1].Close() // it may wait for a dead connection; the older ones are closed already
	return slices.Clone(h.open[id][:excess])
}

func (h *hostStreams) remove(id structs.HostID, s *hostStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(s.served)
	h.open[id] = slices.DeleteFunc(h.open[id], func(other *hostStream) bool { return other == s })
	if len(h.open[id]) == 0 {
		delete(h.open, id)
	}
}
