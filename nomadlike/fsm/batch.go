package fsm

import (
	"context"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// BatchRequest has commands that are applied in their order, all or none. The error is that of the
// first one that fails.
type BatchRequest struct {
	Items []Item `codec:"i"`
}

const batchType Type = 500

var batchApply = RegisterOnce(batchType, "batch", func(tx *state.Txn, r *BatchRequest) (None, error) {
	for _, it := range r.Items {
		if !Known(it.Type) || it.Type == batchType {
			return None{}, structs.Errorf(structs.KindInvalid, "a batch cannot have command %d", it.Type)
		}
		if _, err := commands[it.Type].apply(tx, it.Body); err != nil {
			return None{}, err
		}
	}
	return None{}, nil
})

// Batch makes one change out of the commands of functions that know nothing of each other. With the
// context of a batch, a command is applied to a private copy of the state, which Source.Read returns,
// and Commit proposes all of them. Safe for concurrent use.
//
// The commands are applied again at the commit, to a newer state. So:
//   - What the state machine chooses, such as an address, may differ from the copy. Read it afterwards.
//   - A command that names the ModifyIndex of an object that the batch has written is refused.
//   - Nothing outside of this process reacts before the commit, and so nothing may wait for that.
type Batch struct {
	mu    sync.Mutex
	store *state.Store
	items []Item
	bytes int // at least those of the items in a BatchRequest
	ended bool
}

type batchKey struct{}

// itemOverhead is more than the bytes that an item needs beside its body.
const itemOverhead = 32

// copyGap keeps the indexes of the copy apart from those of the commit, so that a command that relies
// on them fails also in a cluster that is otherwise idle.
const copyGap = 1 << 20

// Begin returns a batch that starts from the snapshot r, and its context.
func Begin(ctx context.Context, r state.Reader) (context.Context, *Batch) {
	b := &Batch{store: state.Fork(r)}
	return context.WithValue(ctx, batchKey{}, b), b
}

// BatchOf returns the batch of a context, or nil if it has none that is open.
func BatchOf(ctx context.Context) *Batch {
	b, _ := ctx.Value(batchKey{}).(*Batch)
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ended {
		return nil
	}
	return b
}

// State returns the copy with the commands so far.
func (b *Batch) State() state.Reader { return b.store.Snapshot() }

// Propose applies a command to the copy, and keeps it for Commit unless it fails. One with which the batch would
// not fit into a log entry is KindTooLarge.
func (b *Batch) Propose(_ context.Context, typ Type, body []byte) (uint64, any, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes := b.bytes + len(body) + itemOverhead
	if bytes > MaxEntryBytes {
		return 0, nil, structs.Errorf(structs.KindTooLarge, "the change has more than %d bytes: make it in several "+
			"requests", MaxEntryBytes)
	}
	it, tx := Item{typ, body}, b.store.Begin(b.store.Index()+copyGap)
	r := Apply(tx, tx.Index()-state.IndexOffset(tx), EncodeEntry([]Item{it}))[0]
	tx.Commit()
	if r.Err == nil {
		b.items, b.bytes = append(b.items, it), bytes
	}
	return r.Index, r.Value, r.Err
}

// LastFirst moves the last command to the front, so that its refusal at the commit is the batch's.
func (b *Batch) LastFirst() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := len(b.items) - 1; n > 0 {
		b.items = append([]Item{b.items[n]}, b.items[:n]...)
	}
}

// Commit ends the batch and proposes its commands. A batch that is not committed changes nothing.
func (b *Batch) Commit(ctx context.Context, p Proposer) error {
	b.mu.Lock()
	items := b.items
	b.items, b.ended = nil, true
	b.mu.Unlock()
	if len(items) == 0 {
		return nil
	}
	_, err := batchApply.Propose(ctx, p, &BatchRequest{items})
	return err
}
