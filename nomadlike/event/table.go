package event

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// record is the stored form of an Event.
type record struct {
	number        uint64 // orders the events of all tables
	index         uint64
	at            structs.Time
	before, after any
}

// blockSize is the number of records in a full block.
const blockSize = 64

// block is a part of a table's history. It is never empty. Records are only appended, so subscribers
// read a copy of a block without the broker's lock.
type block struct {
	records []record
	written time.Duration // age of the broker at the newest record, on the monotonic clock
	bytes   int64         // see Broker.estimate
}

func (b block) newest() *record { return &b.records[len(b.records)-1] }

// table has the history of a topic, and the subscribers that wait for it.
type table struct {
	Topic
	blocks    []block // oldest first
	lostBelow uint64  // the records with lower numbers were dropped
	lostIndex uint64  // highest log index of which an event may be missing
	waiting   map[key][]*waiter
}

func (t *table) event(r *record) Event {
	e := Event{Index: r.index, Table: t.Table, Entity: r.after, Before: r.before, At: r.at}
	if r.after == nil {
		e.Deleted, e.Entity = true, r.before
	}
	return e
}

func (t *table) keys(e Event) (project, id string) {
	if t.Keys == nil {
		return "", ""
	}
	return t.Keys(e)
}

func (t *table) add(r record, age time.Duration, bytes int64) {
	if n := len(t.blocks); n == 0 || len(t.blocks[n-1].records) == blockSize {
		t.blocks = append(t.blocks, block{records: make([]record, 0, blockSize)})
	}
	last := &t.blocks[len(t.blocks)-1]
	last.records, last.written, last.bytes = append(last.records, r), age, last.bytes+bytes
}

// oldest returns the number of the newest event in the oldest block.
func (t *table) oldest() uint64 {
	if len(t.blocks) == 0 {
		return math.MaxUint64
	}
	return t.blocks[0].newest().number
}

// dropBlock drops the oldest block and returns its size.
func (t *table) dropBlock() int64 {
	r, bytes := t.blocks[0].newest(), t.blocks[0].bytes
	t.lostBelow, t.lostIndex = r.number+1, max(t.lostIndex, r.index)
	t.blocks[0] = block{}
	t.blocks = t.blocks[1:]
	return bytes
}

// unread returns the blocks from the first record that has at least a number and is after an index.
func (t *table) unread(number, index uint64) []block {
	isNew := func(r *record) bool { return r.number >= number && r.index > index }
	first := sort.Search(len(t.blocks), func(i int) bool { return isNew(t.blocks[i].newest()) })
	if first == len(t.blocks) {
		return nil
	}
	blocks := slices.Clone(t.blocks[first:])
	records := blocks[0].records
	blocks[0].records = records[sort.Search(len(records), func(i int) bool { return isNew(&records[i]) }):]
	return blocks
}

// key is what a waiter waits for in a table. At most one field is set; none means any event.
type key struct{ project, id string }

// waiter is a subscriber that has read all events and waits for the next.
type waiter struct {
	woken chan struct{}
	done  bool   // woken is closed
	from  uint64 // number of the first event of the commit that has woken it
}

// wake wakes the subscribers that wait for an event. first is the first number of its commit.
func (t *table) wake(e Event, first uint64) {
	if len(t.waiting) == 0 {
		return
	}
	project, id := t.keys(e)
	for _, k := range [...]key{{}, {project: project}, {id: id}} {
		t.wakeKey(k, first)
	}
}

func (t *table) wakeKey(k key, from uint64) {
	waiters, ok := t.waiting[k]
	if !ok {
		return
	}
	delete(t.waiting, k)
	for _, w := range waiters {
		if !w.done {
			w.done, w.from = true, from
			close(w.woken)
		}
	}
}

// wakeAll wakes all subscribers, in an order that is the same in each run of the simulator.
func (t *table) wakeAll(from uint64) {
	for _, k := range slices.SortedFunc(maps.Keys(t.waiting), func(a, b key) int {
		return cmp.Or(cmp.Compare(a.project, b.project), cmp.Compare(a.id, b.id))
	}) {
		t.wakeKey(k, from)
	}
}

func (t *table) stopWaiting(k key, w *waiter) {
	if rest := slices.DeleteFunc(t.waiting[k], func(o *waiter) bool { return o == w }); len(rest) > 0 {
		t.waiting[k] = rest
	} else {
		delete(t.waiting, k)
	}
}
