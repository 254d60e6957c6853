package consensus

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// maxQueued is the number of commands that may wait at the leader. The leader refuses more at
	// once, which is better for callers than a timeout.
	maxQueued = 4096
	// maxQueuedBytes limits their total size.
	maxQueuedBytes = 64 << 20
	// maxItems is the maximum number of commands in one log entry.
	maxItems = 512
	// inFlight is the number of log entries that may be on their way through Raft. With two, Raft
	// always has the next entry when the disk has synced one.
	inFlight     = 2
	applyTimeout = 10 * time.Second
)

// proposal is a command that waits for its place in a log entry.
type proposal struct {
	item fsm.Item
	done chan proposed // buffered, because the proposer may have given up
}

// proposed is the outcome of a proposal. err is Raft's error, result that of the command.
type proposed struct {
	result fsm.Result
	err    error
}

// batcher implements group commit: while Raft writes one log entry to the disks of a majority, the
// commands that arrive are collected for the next entry.
type batcher struct {
	raft *raft.Raft
	// Each running entry occupies a place in slots. stopped is closed by stop, idle when run has
	// returned.
	queue   chan *proposal
	slots   chan struct{}
	stopped chan struct{}
	idle    chan struct{}

	queuedBytes atomic.Int64
}

func newBatcher(r *raft.Raft) *batcher {
	b := &batcher{raft: r, queue: make(chan *proposal, maxQueued), slots: make(chan struct{}, inFlight),
		stopped: make(chan struct{}), idle: make(chan struct{})}
	go b.run()
	return b
}

// stop makes pending proposals fail and waits for run. The caller must shut Raft down first. stop
// does not wait for the goroutines of send: Raft never answers some of the entries that were being
// applied at shutdown.
func (b *batcher) stop() {
	close(b.stopped)
	<-b.idle
}

// Propose commits one command and returns its log index and result. This server must be the leader,
// otherwise Propose returns KindNotLeader. If ctx ends early, the command may still be applied.
//
// Propose refuses types that this program does not know with KindNotSupported. Every server that
// does not know the type of a committed entry panics when it applies the entry, and again at each
// start. It also refuses unknown types with fsm.IgnoreUnknown: a leader that skips a command has no
// result to return.
func (n *Node) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if ctx.Err() != nil {
		return 0, nil, structs.Errorf(structs.KindTimeout,
			"the deadline passed before the change was proposed, nothing was changed")
	}
	if len(body) > fsm.MaxEntryBytes {
		return 0, nil, structs.Errorf(structs.KindTooLarge, "the change has %d bytes (want at most %d)", len(body),
			fsm.MaxEntryBytes)
	}
	if !n.IsLeader() {
		return 0, nil, structs.Errorf(structs.KindNotLeader, "this server is not the leader")
	}
	if !fsm.Known(typ) {
		return 0, nil, structs.Errorf(structs.KindNotSupported,
			"the leader does not know log entry type %d, nothing was changed: upgrade every server to the version "+
				"of the newest one", typ)
	}
	p := &proposal{fsm.Item{Type: typ, Body: body}, make(chan proposed, 1)}
	if err := n.refuseIfPanics(p.item); err != nil {
		return 0, nil, err
	}
	if !n.batch.enqueue(p) {
		return 0, nil, structs.Errorf(structs.KindUnavailable,
			"the leader is overloaded, nothing was changed: try again")
	}
	select {
	case r := <-p.done:
		if r.err != nil {
			return 0, nil, r.err
		}
		return r.result.Index, r.result.Value, r.result.Err
	case <-ctx.Done():
		return 0, nil, structs.Errorf(structs.KindTimeout,
			"the change was not committed in time and may still be applied")
	case <-n.batch.stopped:
		return 0, nil, structs.Errorf(structs.KindUnavailable,
			"this server is shutting down; the change may still be applied")
	}
}

// enqueue adds a proposal to the queue, and returns false if the queue is full.
func (b *batcher) enqueue(p *proposal) bool {
	size := int64(len(p.item.Body))
	if b.queuedBytes.Add(size) <= maxQueuedBytes {
		select {
		case b.queue <- p:
			return true
		default:
		}
	}
	b.queuedBytes.Add(-size)
	return false
}

func (b *batcher) run() {
	defer close(b.idle)
	var next *proposal
	for {
		first := next
		next = nil
		if first == nil {
			select {
			case first = <-b.queue:
			case <-b.stopped:
				return
			}
		}
		select {
		case b.slots <- struct{}{}:
		case <-b.stopped:
			return
		}
		var batch []*proposal
		batch, next = b.gather(first)
		b.send(batch)
	}
}

// gather returns the waiting commands that fit into one log entry. next is a command that did not
// fit and must begin the next entry, or nil.
func (b *batcher) gather(first *proposal) (batch []*proposal, next *proposal) {
	batch, size := []*proposal{first}, len(first.item.Body)
	for len(batch) < maxItems {
		select {
		case p := <-b.queue:
			if size += len(p.item.Body) + 16; size > fsm.MaxEntryBytes {
				return batch, p
			}
			batch = append(batch, p)
		default:
			return batch, nil
		}
	}
	return batch, nil
}

// send proposes a log entry to Raft. A goroutine then delivers the results to the proposers and
// frees the slot.
func (b *batcher) send(batch []*proposal) {
	items := make([]fsm.Item, len(batch))
	for i, p := range batch {
		items[i] = p.item
		b.queuedBytes.Add(-int64(len(p.item.Body)))
	}
	f := b.raft.Apply(fsm.EncodeEntry(items), applyTimeout)
	go func() {
		defer func() { <-b.slots }()
		err := f.Error()
		var results []fsm.Result
		if err == nil {
			results, _ = f.Response().([]fsm.Result)
		}
		for i, p := range batch {
			r := proposed{err: wrap(err)}
			if err == nil {
				r = proposed{result: results[i]}
			}
			p.done <- r
		}
	}()
}
