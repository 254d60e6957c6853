package cluster

import (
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
	open map[structs.HostID][]*rpc.Stream // oldest first
}

// add records a stream, and closes the host's oldest one if it has too many. The caller must call remove.
func (h *hostStreams) add(id structs.HostID, stream rpc.Stream) (remove func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open == nil {
		h.open = map[structs.HostID][]*rpc.Stream{}
	}
	if h.open[id] = append(h.open[id], &stream); len(h.open[id]) > streamsPerHost {
		go (*h.open[id][0]).Close() // it may wait for a dead connection
		h.open[id] = slices.Delete(h.open[id], 0, 1)
	}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.open[id] = slices.DeleteFunc(h.open[id], func(s *rpc.Stream) bool { return s == &stream })
		if len(h.open[id]) == 0 {
			delete(h.open, id)
		}
	}
}
