// Package clock guards the work that deletes or schedules by time against a wrong wall clock.
//
// Each server has one Guard. Duties get it from duty.Lead, and services from nomadlike.Core. Three rules apply:
//
//   - Work that deletes or ends something because of its age takes the time from Trusted, and skips its round if
//     there is none. It reports no error for that, because `status` already shows the cause.
//   - Work that starts something on a schedule takes the time from Now, so that a real outage stops no backups.
//     It passes the stored time of its last run through Past, because a wrong clock may have written that time.
//   - A time from which a deletion will be counted comes from Stamp.
//
// For example:
//
//	now, ok := l.WallClock().Trusted()
//	if !ok {
//		return nil
//	}
//
// The guard compares the wall clock with the monotonic clock, and at its start with the last time that it has
// recorded. A difference of more than MaxStep begins a hold. A long outage looks the same, and also begins one.
// A new server compares its clock with the other servers' clocks instead, or with the date of the restored state.
// The hold ends when the clock is set right, when a server without a hold shows the same time, when an operator
// accepts the time, or when the hold has lasted as long as the step was large.
package clock

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
)

const (
	// MaxStep is the largest step of a clock that begins no hold.
	MaxStep = 5 * time.Minute
	// MaxOffset is the largest difference between the clocks of healthy servers.
	MaxOffset = 10 * time.Second
	// File is the name of the guard's file in a data directory.
	File = "clock"
)

// Guard decides whether a wall clock can be trusted. It is safe for concurrent use.
type Guard struct {
	wall func() time.Time
	// file has the last good time as its time of modification, which can be set on a full disk, too.
	file     string
	trusting bool

	mu sync.Mutex
	// good is the last trusted time of the wall clock, and goodAt is the monotonic time of that moment.
	good, goodAt time.Time
	heldAt       time.Time     // monotonic; zero without a hold
	heldStep     time.Duration // at heldAt; a further step begins the hold anew
	offset       time.Duration // ahead of the other servers
	// novice is set while the guard knows no time but that of its own start.
	novice bool
}

// New returns a guard of the clock wall; nil is time.Now. It continues from the time that Record has
// written to file. With the file "", it remembers nothing.
func New(wall func() time.Time, file string) *Guard {
	if wall == nil {
		wall = time.Now
	}
	g := &Guard{wall: wall, file: file, goodAt: time.Now()}
	g.good = g.Now()
	info, err := os.Stat(file)
	g.novice = err != nil
	if err == nil && g.good.Sub(info.ModTime()).Abs() > MaxStep {
		g.good = info.ModTime()
	}
	return g
}

// Trusting returns a guard that trusts every time of wall, for tests that move their clock to let time pass.
func Trusting(wall func() time.Time) *Guard {
	g := New(wall, "")
	g.trusting = true
	return g
}

// Now returns the time of the wall clock, which may be wrong. It has no monotonic reading.
func (g *Guard) Now() time.Time { return g.wall().Round(0) }

// Trusted returns the time by which things may be deleted. It returns the zero time and false during a
// hold, and while the clock differs from those of the other servers.
func (g *Guard) Trusted() (now time.Time, ok bool) {
	return g.TrustedFor(math.MaxInt64)
}

// TrustedFor is Trusted for work that only asks whether something is older than age. It ends a hold after
// that time, because all that dates from before the step is then old enough by any clock.
func (g *Guard) TrustedFor(age time.Duration) (now time.Time, ok bool) {
	s := g.Status()
	held := s.Step.Abs() - s.Left
	if (s.Step != 0 && held < age) || s.Offset.Abs() > MaxOffset {
		return time.Time{}, false
	}
	return s.Now, true
}

// Stamp returns the time to store in a record whose age decides its deletion. It is Now, unless the clock
// seems to be behind: the record would then look too old as soon as the clock is set right.
func (g *Guard) Stamp() time.Time {
	s := g.Status()
	behind := min(s.Step, 0)
	if s.Offset < -MaxOffset {
		behind = min(behind, s.Offset)
	}
	return s.Now.Add(-behind)
}

// Past returns a stored time, or the zero time if it is more than MaxStep after now. So a run that a
// wrong clock has dated in the future does not count as done.
func Past(stored, now time.Time) time.Time {
	if stored.Sub(now) > MaxStep && !oldfault.On(oldfault.TrustsAnyClock) {
		return time.Time{}
	}
	return stored
}

// Status is what a guard knows about its clock.
type Status struct {
	Now time.Time
	// Step is how far the clock has jumped ahead, or back if it is negative. It is 0 without a hold.
	Step time.Duration
	// Left is the time until the hold ends by itself.
	Left time.Duration
	// Offset is how far the clock is ahead of those of the other servers.
	Offset time.Duration
	// Witness is set if Now follows from an earlier good time, so that other servers may rely on it.
	Witness bool
}

// Status reads the clock, and begins or ends a hold.
func (g *Guard) Status() Status {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := Status{Now: g.Now()}
	if g.trusting || oldfault.On(oldfault.TrustsAnyClock) {
		return s
	}
	s.Offset = g.offset
	step := s.Now.Sub(g.good.Add(time.Since(g.goodAt)))
	if step.Abs() <= MaxStep {
		g.heldAt = time.Time{}
		s.Witness = !g.novice
		return s
	}
	if g.heldAt.IsZero() || (step-g.heldStep).Abs() > MaxStep {
		g.heldAt, g.heldStep = time.Now(), step
	}
	left := step.Abs() - time.Since(g.heldAt)
	if left <= 0 {
		g.trust(s.Now)
		return s
	}
	s.Step, s.Left = step, left
	return s
}

// trust makes now the last good time. The caller holds mu.
func (g *Guard) trust(now time.Time) {
	g.good, g.goodAt = now, time.Now()
	g.heldAt = time.Time{}
	g.novice = false
}

// Accept ends a hold, because an operator says that the clock is right.
func (g *Guard) Accept() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.trust(g.Now())
}

// Resume continues from last, as after an outage since then. It is for a server that takes over a state
// from that time, which its own clock has not seen.
func (g *Guard) Resume(last time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.Now().Sub(last).Abs() > MaxStep {
		g.trust(last)
	}
}

// Compare takes the answers that the other servers have just given, of which it reads Now, Step and
// Witness. offset is how far this clock is ahead of their majority.
func (g *Guard) Compare(others []Status, offset time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.Now()
	g.offset = offset
	for _, other := range others {
		// This also fails if the clock has jumped since the answer.
		agrees := now.Sub(other.Now).Abs() <= MaxOffset
		if agrees && other.Witness {
			g.trust(now)
			return
		}
		// A new server takes its reference time from the older servers. If its own clock is wrong, it then holds
		// deletions too, even after the older servers have left.
		if g.novice && (other.Witness || other.Step != 0) {
			g.good, g.goodAt = other.Now.Add(-other.Step), time.Now()
		}
	}
	g.novice = g.novice && offset.Abs() > MaxOffset
}

// Record writes the last good time to the guard's file. Call it much more often than every MaxStep.
func (g *Guard) Record() error {
	if g.file == "" {
		return nil
	}
	s := g.Status()
	good := s.Now.Add(-s.Step)
	err := os.Chtimes(g.file, good, good)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.WriteFile(g.file, nil, 0o600); err != nil {
		return err
	}
	return os.Chtimes(g.file, good, good)
}
