// Package event distributes the committed changes of the state, in commit order, to subscribers
// that would otherwise have to poll.
package event

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Event is the committed change of one entity. The entities are shared by all subscribers and must
// not be changed.
//
// A commit may combine several log entries. Its events have the same Index and come in the order of
// the writes. The entity's ModifyIndex is the index of the log entry that wrote it.
type Event struct {
	Index   uint64
	Table   string
	Deleted bool
	Entity  any          // new value, or the last one if Deleted
	Before  any          // previous value; nil for a new entity
	At      structs.Time // time on this server when it applied the commit
}

// Topic describes the events of one table.
type Topic struct {
	Table string
	// Keys returns the values that Want.Project and Want.ID select an event by. It may be nil.
	Keys func(Event) (project, id string)
	// Keep selects the changes that become events; nil selects all.
	Keep func(Event) bool
}

// Config configures a Broker. Events are dropped in blocks, so each table may keep up to 63 events more
// than the limits say.
type Config struct {
	// Topics are the tables that have events. The changes of other tables are not kept.
	Topics []Topic
	// Unannounced is a table whose changes do not advance bookmarks, so that a subscriber can store
	// its bookmark there without causing a new one.
	Unannounced string

	History   time.Duration // how long events are kept
	MinEvents uint64        // this many of the newest events are kept however old they are
	MaxEvents uint64        // older events than this many are dropped however young they are
	MaxBytes  int64         // the same for the size of their encoded entities, by an estimate; 0 is no limit
}

// Broker keeps the newest events in memory for any number of subscribers.
type Broker struct {
	cfg     Config
	tables  []*table          // constant
	byName  map[string]*table // constant
	started time.Time

	mu       sync.Mutex // guards the rest, and the variable fields of tables
	next     uint64     // number of the next event
	last     uint64     // log index of the newest commit with changes, or of a restore
	restores int
	bytes    int64 // of all blocks
}

// NewBroker returns a broker without events.
func NewBroker(cfg Config) *Broker {
	b := &Broker{cfg: cfg, byName: map[string]*table{}, started: time.Now()}
	for _, topic := range cfg.Topics {
		t := &table{Topic: topic, waiting: map[key][]*waiter{}}
		b.tables, b.byName[topic.Table] = append(b.tables, t), t
	}
	return b
}

// Publish adds the changes of a commit. It is a state.CommitFunc. Its cost does not depend on the
// subscribers that want none of the changes.
func (b *Broker) Publish(index uint64, changes []state.Change) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, first := time.Now(), b.next
	age := now.Sub(b.started)
	for _, c := range changes {
		if c.Table != b.cfg.Unannounced {
			b.last = index
		}
		t := b.byName[c.Table]
		if t == nil {
			continue
		}
		r := record{number: b.next, index: index, at: structs.TimeOf(now), before: c.Before, after: c.After}
		if e := t.event(&r); t.Keep == nil || t.Keep(e) {
			size := b.estimate(r.number, e)
			t.add(r, age, size)
			b.bytes += size
			t.wake(e, first)
			b.next++
		}
	}
	b.expire(age)
}

// expire drops the events that are beyond the limits. age is the broker's. The caller must hold mu.
func (b *Broker) expire(age time.Duration) {
	for _, t := range b.tables {
		for len(t.blocks) > 0 {
			newer := b.next - t.blocks[0].newest().number - 1
			aged := age-t.blocks[0].written > b.cfg.History
			if newer < b.cfg.MaxEvents && (!aged || newer < b.cfg.MinEvents) {
				break
			}
			b.bytes -= t.dropBlock()
		}
	}
	for b.bytes > b.cfg.MaxBytes {
		b.bytes -= slices.MinFunc(b.tables, func(x, y *table) int { return cmp.Compare(x.oldest(), y.oldest()) }).
			dropBlock()
	}
}

// sampled is the inverse of the share of events whose size is measured.
const sampled = 64

// estimate returns a size that is right on average: 0 for most events, and a multiple for the rest. The
// time takes part in the choice, so that no order of writes avoids it.
func (b *Broker) estimate(number uint64, e Event) int64 {
	const golden = 0x9e3779b97f4a7c15 // spreads neighboring numbers evenly
	if b.cfg.MaxBytes == 0 || (number+uint64(e.At))*golden > math.MaxUint64/sampled {
		return 0
	}
	encoded, _ := structs.Encode(e.Entity) // the state has only entities that can be encoded
	return sampled * int64(len(encoded))
}

// expirePeriod is how often Run drops old events.
const expirePeriod = 5 * time.Second

// Run drops old events while no commits come, until ctx ends.
func (b *Broker) Run(ctx context.Context) {
	tick := time.NewTicker(expirePeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			b.Publish(0, nil)
		case <-ctx.Done():
			return
		}
	}
}

// Restored must be called after a snapshot has replaced the state. The changes up to index are
// unknown, so all subscribers get a gap and must read the state again.
func (b *Broker) Restored(index uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = max(b.last, index)
	b.restores++
	b.bytes = 0
	for _, t := range b.tables {
		t.blocks, t.lostIndex = nil, b.last
		t.wakeAll(b.next)
	}
}

// Newest returns the bookmark of a subscriber that has read all events.
func (b *Broker) Newest() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}
