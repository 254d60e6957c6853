package event

import (
	"context"
	"slices"
)

// Want selects events of a table. Project and ID are compared with the results of Topic.Keys; ""
// selects any.
type Want struct{ Table, Project, ID string }

func (w Want) key() key {
	if w.ID != "" {
		return key{id: w.ID}
	}
	return key{project: w.Project}
}

// Subscription reads events. It must be used by one goroutine at a time. The broker knows it only while
// Next waits, so it need not be closed.
type Subscription struct {
	b        *Broker
	sources  []source
	restores int    // of the broker at the beginning
	past     uint64 // events up to this log index are skipped
	next     uint64 // events with lower numbers were read, or are not wanted
	bookmark uint64
}

// source is a table of a subscription.
type source struct {
	*table
	wants  []Want
	unread []block // while Next reads
}

// Subscribe returns a subscription to the events of commits after index that any of wants selects, or
// to all events if there are no wants. It panics if a table is not a topic.
//
// If events of those tables after index were already dropped, it returns false and a subscription that
// begins after them. The caller should then read the state and subscribe from its index.
func (b *Broker) Subscribe(index uint64, wants ...Want) (s *Subscription, ok bool) {
	if len(wants) == 0 {
		for _, t := range b.tables {
			wants = append(wants, Want{Table: t.Table})
		}
	}
	s = &Subscription{b: b, past: index}
	for _, w := range wants {
		s.add(w)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, src := range s.sources {
		s.past = max(s.past, src.lostIndex)
	}
	s.restores, s.bookmark = b.restores, s.past
	return s, s.past == index
}

func (s *Subscription) add(w Want) {
	t := s.b.byName[w.Table]
	if t == nil {
		panic("event: the table is not a topic: " + w.Table)
	}
	i := slices.IndexFunc(s.sources, func(src source) bool { return src.table == t })
	if i < 0 {
		i, s.sources = len(s.sources), append(s.sources, source{table: t})
	}
	s.sources[i].wants = append(s.sources[i].wants, w)
}

// Bookmark returns the log index up to which Next has returned all wanted events. A new subscription
// from it continues this one. It advances also if Next ends without events.
func (s *Subscription) Bookmark() uint64 { return s.bookmark }

// Next returns the wanted events of one or more whole commits. It waits for one until ctx ends. It
// returns false if events were dropped because the subscriber was too slow.
func (s *Subscription) Next(ctx context.Context) (events []Event, ok bool, err error) {
	for {
		end, last, whole := s.begin()
		if !whole {
			return nil, false, nil
		}
		if events = s.read(end, last); len(events) > 0 {
			return events, true, nil
		}
		if err := s.wait(ctx); err != nil {
			return nil, true, err
		}
	}
}

// begin takes the unread blocks, and returns the number and the bookmark after them.
func (s *Subscription) begin() (end, last uint64, whole bool) {
	s.b.mu.Lock()
	defer s.b.mu.Unlock()
	lost := func(src source) bool { return src.lostBelow > s.next && src.lostIndex > s.past }
	if s.restores != s.b.restores || slices.ContainsFunc(s.sources, lost) {
		return 0, 0, false
	}
	for i := range s.sources {
		s.sources[i].unread = s.sources[i].table.unread(s.next, s.past)
	}
	return s.b.next, s.b.last, true
}

// maxBatch is the number of events after which Next begins no further commit.
const maxBatch = 4096

// read merges the unread blocks of all sources. end and last are the results of begin.
func (s *Subscription) read(end, last uint64) (events []Event) {
	for src := s.oldest(); src != nil; src = s.oldest() {
		r := src.first()
		if n := len(events); n >= maxBatch && events[n-1].Index != r.index {
			end, last = r.number, events[n-1].Index
			break
		}
		if e := src.event(r); src.selects(e) {
			events = append(events, e)
		}
		if src.unread[0].records = src.unread[0].records[1:]; len(src.unread[0].records) == 0 {
			src.unread = src.unread[1:]
		}
	}
	for i := range s.sources {
		s.sources[i].unread = nil
	}
	s.next, s.bookmark = end, max(s.bookmark, last)
	return events
}

// oldest returns the source with the oldest unread record, or nil.
func (s *Subscription) oldest() (oldest *source) {
	for i := range s.sources {
		src := &s.sources[i]
		if len(src.unread) > 0 && (oldest == nil || src.first().number < oldest.first().number) {
			oldest = src
		}
	}
	return oldest
}

func (src *source) first() *record { return &src.unread[0].records[0] }

func (src *source) selects(e Event) bool {
	project, id := src.keys(e)
	return slices.ContainsFunc(src.wants, func(w Want) bool {
		return (w.Project == "" || w.Project == project) && (w.ID == "" || w.ID == id)
	})
}

// wait returns when there may be wanted events, or with the error of ctx. It skips the events that were
// published meanwhile and are not wanted, so they are neither read nor missed when they are dropped.
func (s *Subscription) wait(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	w := s.startWaiting()
	if w == nil {
		return nil
	}
	select {
	case <-w.woken:
	case <-ctx.Done():
	}
	s.b.mu.Lock()
	defer s.b.mu.Unlock()
	for _, src := range s.sources {
		for _, want := range src.wants {
			src.stopWaiting(want.key(), w)
		}
	}
	if w.done {
		s.next = w.from
		return nil
	}
	s.next, s.bookmark = s.b.next, max(s.bookmark, s.b.last)
	return ctx.Err()
}

// startWaiting returns nil if the broker has changed since begin.
func (s *Subscription) startWaiting() *waiter {
	s.b.mu.Lock()
	defer s.b.mu.Unlock()
	if s.next != s.b.next || s.restores != s.b.restores {
		return nil
	}
	w := &waiter{woken: make(chan struct{})}
	for _, src := range s.sources {
		for _, want := range src.wants {
			src.waiting[want.key()] = append(src.waiting[want.key()], w)
		}
	}
	return w
}
