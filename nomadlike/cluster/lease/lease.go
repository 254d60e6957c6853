// Package lease tracks, on the leader, how long each compute host counts as part of the cluster
// without another heartbeat. It has no clock: callers pass the time. A lease belongs to an epoch,
// the number of a client's registration, and heartbeats of an earlier epoch do not renew it.
package lease

import (
	"container/heap"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Table has the leases of all hosts. It is not safe for concurrent use.
type Table struct {
	ttl  time.Duration
	byID map[structs.HostID]*entry
	heap expiry
}

type entry struct {
	id      structs.HostID
	epoch   uint64
	renewed structs.Time
	ends    structs.Time
	pos     int // index in Table.heap
}

// Holder is the session of a host to which a lease belongs.
type Holder struct {
	HostID structs.HostID
	Epoch  uint64
}

// New returns an empty table. Leases last for ttl.
func New(ttl time.Duration) *Table {
	return &Table{ttl: ttl, byID: map[structs.HostID]*entry{}}
}

// TTL returns the duration of a lease.
func (t *Table) TTL() time.Duration { return t.ttl }

// Grant creates or renews a host's lease and returns its end. It refuses an epoch older than that
// of the current lease.
func (t *Table) Grant(id structs.HostID, epoch uint64, now structs.Time) (ends structs.Time, ok bool) {
	e, known := t.byID[id]
	if known && epoch < e.epoch {
		return e.ends, false
	}
	ends = now.Add(t.ttl)
	if !known {
		e = &entry{id: id}
		t.byID[id] = e
		e.epoch, e.renewed, e.ends = epoch, now, ends
		heap.Push(&t.heap, e)
		return ends, true
	}
	e.epoch, e.renewed, e.ends = epoch, now, max(e.ends, ends)
	heap.Fix(&t.heap, e.pos)
	return e.ends, true
}

// Renew renews a running lease and returns its end. It returns false if there is none for this
// epoch; the host must then register again.
func (t *Table) Renew(id structs.HostID, epoch uint64, now structs.Time) (ends structs.Time, ok bool) {
	e, known := t.byID[id]
	if !known || e.epoch != epoch {
		return 0, false
	}
	return t.Grant(id, epoch, now)
}

// Extend makes a host's lease, if it has one, last at least until ends.
func (t *Table) Extend(id structs.HostID, ends structs.Time) {
	if e, ok := t.byID[id]; ok && e.ends < ends {
		e.ends = ends
		heap.Fix(&t.heap, e.pos)
	}
}

// Epoch returns the epoch of a host's lease, and false if it has none.
func (t *Table) Epoch(id structs.HostID) (epoch uint64, ok bool) {
	e, ok := t.byID[id]
	if !ok {
		return 0, false
	}
	return e.epoch, true
}

// Expire removes the leases that have ended by now, and returns them in the order of their ends.
func (t *Table) Expire(now structs.Time) []Holder {
	var out []Holder
	for len(t.heap) > 0 && t.heap[0].ends <= now {
		e := heap.Pop(&t.heap).(*entry)
		delete(t.byID, e.id)
		out = append(out, Holder{e.id, e.epoch})
	}
	return out
}

// Overdue returns the leases that are in the last third of their duration. It leaves out those that
// were renewed within minimum.
func (t *Table) Overdue(now structs.Time, minimum time.Duration) []Holder {
	var out []Holder
	for _, e := range t.heap {
		if now.Sub(e.renewed) > max(2*e.ends.Sub(now), minimum) {
			out = append(out, Holder{e.id, e.epoch})
		}
	}
	return out
}

// Next returns the end of the lease that ends first, or 0 if there are none.
func (t *Table) Next() structs.Time {
	if len(t.heap) == 0 {
		return 0
	}
	return t.heap[0].ends
}

// Drop removes a host's lease, for example because its client has left the cluster.
func (t *Table) Drop(id structs.HostID) {
	if e, ok := t.byID[id]; ok {
		heap.Remove(&t.heap, e.pos)
		delete(t.byID, id)
	}
}

// Len returns the number of leases.
func (t *Table) Len() int { return len(t.heap) }

// expiry is a heap of leases by their end.
type expiry []*entry

func (h expiry) Len() int           { return len(h) }
func (h expiry) Less(i, j int) bool { return h[i].ends < h[j].ends }
func (h expiry) Swap(i, j int)      { h[i], h[j] = h[j], h[i]; h[i].pos, h[j].pos = i, j }
func (h *expiry) Push(x any)        { e := x.(*entry); e.pos = len(*h); *h = append(*h, e) }
func (h *expiry) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return e
}
