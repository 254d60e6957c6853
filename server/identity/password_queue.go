package identity

import (
	"context"
	"hash/maphash"
	"slices"
	"strconv"
	"sync"
)

// Requester says whose turn a password check uses.
type Requester struct {
	Source  string // the user of the request's token, or else the client's address
	Account string // as the request names it, whether it exists or not
}

type requesterKey struct{}

// WithSource returns a context whose password checks count for a source.
func WithSource(ctx context.Context, source string) context.Context {
	return context.WithValue(ctx, requesterKey{}, Requester{Source: source})
}

// WithAccount returns a context whose password checks count for an account of the same source.
func WithAccount(ctx context.Context, account string) context.Context {
	r, _ := ctx.Value(requesterKey{}).(Requester)
	r.Account = account
	return context.WithValue(ctx, requesterKey{}, r)
}

// passwordQueue gives out turns to hash a password. Sources take turns, and so do the accounts of
// one source. If the queue is full, the source with the most waiting checks loses one. So a flood of
// logins delays the login from another address by one hash, and never has it refused.
//
// Requesters whose password was right before share every second turn, which protects them also from
// a flood that comes from their own address or from many.
type passwordQueue struct {
	mu      sync.Mutex
	free    int // number of checks that can start without waiting
	limit   int // of waiting checks
	waiting lane
	known   map[uint64]bool // hashes of requesters
}

// maxKnown bounds the memory for requesters whose password was right.
const maxKnown = 100_000

var requesterSeed = maphash.MakeSeed()

// remember notes that the password of a context's requester was right.
func (q *passwordQueue) remember(ctx context.Context) {
	r, _ := ctx.Value(requesterKey{}).(Requester)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.known == nil || len(q.known) >= maxKnown {
		q.known = map[uint64]bool{}
	}
	q.known[maphash.Comparable(requesterSeed, r)] = true
}

// acquire waits for a turn, which the caller must release. It returns false if the check is refused
// or ctx ends.
func (q *passwordQueue) acquire(ctx context.Context) bool {
	r, _ := ctx.Value(requesterKey{}).(Requester)
	q.mu.Lock()
	if q.free > 0 {
		q.free--
		q.mu.Unlock()
		return true
	}
	own := q.waiting.add(strconv.FormatBool(q.known[maphash.Comparable(requesterSeed, r)]), r.Source, r.Account)
	if q.waiting.size > q.limit {
		q.waiting.longest().answer(false)
	}
	q.mu.Unlock()
	defer context.AfterFunc(ctx, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		own.answer(false)
	})()
	return <-own.granted
}

func (q *passwordQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting.size == 0 {
		q.free++
		return
	}
	q.waiting.next().answer(true)
}

// lane is a node in the tree of waiting checks: the root, the known or the unknown requesters, a
// source, an account, or one check.
type lane struct {
	key      string
	parent   *lane
	children []*lane   // in the order of their turns
	size     int       // checks at or below this node
	granted  chan bool // of a check
}

// add appends a check below the lanes with the keys.
func (l *lane) add(keys ...string) *lane {
	l.size++
	if len(keys) == 0 {
		check := &lane{parent: l, size: 1, granted: make(chan bool, 1)}
		l.children = append(l.children, check)
		return check
	}
	i := slices.IndexFunc(l.children, func(c *lane) bool { return c.key == keys[0] })
	if i < 0 {
		i, l.children = len(l.children), append(l.children, &lane{key: keys[0], parent: l})
	}
	return l.children[i].add(keys[1:]...)
}

// next returns the check whose turn it is, and moves its lanes to the back.
func (l *lane) next() *lane {
	for l.granted == nil {
		first := l.children[0]
		l.children, l = append(l.children[1:], first), first
	}
	return l
}

// longest returns the newest check of the longest lanes.
func (l *lane) longest() *lane {
	for l.granted == nil {
		most := l.children[0]
		for _, c := range l.children {
			if c.size >= most.size {
				most = c
			}
		}
		l = most
	}
	return l
}

// answer removes a check from the tree and wakes its caller, unless it has been answered.
func (l *lane) answer(granted bool) {
	if l.size == 0 {
		return
	}
	l.granted <- granted
	for ; l != nil; l = l.parent {
		if l.size--; l.size == 0 && l.parent != nil {
			l.parent.children = slices.DeleteFunc(l.parent.children, func(c *lane) bool { return c == l })
		}
	}
}
