package sim

import (
	"context"
	"fmt"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ledger has what the users have sent and seen.
type ledger struct {
	mu     sync.Mutex
	seen   uint64            // highest index of a read or an acknowledged write
	writes map[string]*write // by keyOf
}

type write struct {
	what         string
	acknowledged uint64 // index; 0 without an acknowledgement
	applied      uint64 // index in the final log
	open         int    // proposals without a success in that log; two calls can make the same command
}

// keyOf returns the body of a command in one form, because fsm.Fit may encode it again on its way
// to the log.
func keyOf(command fsm.Item) string {
	req := fsm.NewRequest(command.Type)
	_ = structs.Decode(command.Body, req) // this program has encoded it
	body, _ := structs.Encode(req)
	return string(body)
}

// see notes an index that a user has seen, and returns the highest one.
func (l *ledger) see(index uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen = max(l.seen, index)
	return l.seen
}

func (l *ledger) put(key string, w *write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.writes == nil {
		l.writes = map[string]*write{}
	}
	if old := l.writes[key]; old != nil {
		w.open += old.open
		w.acknowledged = max(w.acknowledged, old.acknowledged)
	}
	l.writes[key], l.seen = w, max(l.seen, w.acknowledged)
}

// recorder is a proposer that writes to a ledger.
type recorder struct {
	server fsm.Proposer
	ledger *ledger
	what   string
}

func (r recorder) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	key := keyOf(fsm.Item{Type: typ, Body: body})
	r.ledger.put(key, &write{what: r.what, open: 1})
	index, result, err := r.server.Propose(ctx, typ, body)
	if err == nil {
		r.ledger.put(key, &write{what: r.what, acknowledged: index})
	}
	return index, result, err
}

// applied notes an entry of the final log with its results. It returns an error for the second success
// of a command that is not idempotent.
func (l *ledger) applied(entry []byte, results any) error {
	items, err := fsm.DecodeEntry(entry)
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, item := range items {
		w, result := l.writes[keyOf(item)], results.([]fsm.Result)[i]
		if w == nil || result.Err != nil {
			continue
		}
		if w.open == 0 && !fsm.Repeatable(item.Type) {
			return fmt.Errorf("%q was applied at #%d and at #%d", w.what, w.applied, result.Index)
		}
		w.applied = result.Index
		w.open--
	}
	return err
}

// missing returns an error if an acknowledged write was not passed to applied.
func (l *ledger) missing() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.writes {
		if w.acknowledged != 0 && w.applied == 0 {
			return fmt.Errorf("%q was acknowledged at #%d, and is not in the final log", w.what, w.acknowledged)
		}
	}
	return nil
}
