// Package structs has the types that all entities share: ids, times, the log indexes of a record,
// errors with a kind, and the codec of the log, the snapshots and RPC.
//
// Entities that are read from the state are shared by all readers. To change one, copy it and
// propose the change through the log. Every stored entity embeds Meta.
package structs

import (
	"math"
	"time"
)

// Meta has the log indexes at which an entity was created and last changed. Every stored entity
// embeds it.
type Meta struct {
	CreateIndex uint64 `codec:"ci"`
	ModifyIndex uint64 `codec:"mi"`
}

// GetMeta returns m. It gives generic code access to the embedded Meta.
func (m *Meta) GetMeta() *Meta { return m }

// Time is a time in nanoseconds since the Unix epoch. 0 means that the time is not set. It is an
// integer, unlike time.Time, so that its encoding is short and the same on every server.
type Time int64

// TimeOf converts t to a Time. Times out of its range (the years 1678 to 2261) become the earliest
// or the latest Time.
func TimeOf(t time.Time) Time {
	switch year := t.UTC().Year(); {
	case t.IsZero():
		return 0
	case year < 1678:
		return math.MinInt64
	case year > 2261:
		return math.MaxInt64
	}
	return Time(t.UnixNano())
}

// Time converts t to a time.Time in UTC. The zero Time becomes the zero time.Time.
func (t Time) Time() time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(t)).UTC()
}

// Add returns t+d.
func (t Time) Add(d time.Duration) Time { return t + Time(d) }

// Sub returns t-u.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// IsZero reports whether t is not set.
func (t Time) IsZero() bool { return t == 0 }

// MaxTime is later than any other time.
const MaxTime Time = 1<<63 - 1
