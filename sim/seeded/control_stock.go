//go:build !seeded

package seeded

import "time"

// Enabled reports whether this program has the seeded runtime.
const Enabled = false

// Start begins the simulation. Goroutines from before the call take no part in it.
func Start(seed uint64) {}

// Collect collects the garbage. The seeded runtime never does that by itself.
func Collect() {}

// Go runs f in a new goroutine of the process.
func (p Process) Go(f func()) { go f() }

// Pause stops the process like SIGSTOP: its clocks continue.
func (p Process) Pause() {}

// Resume ends a pause.
func (p Process) Resume() {}

// SetSkew sets the error of the wall clock. The monotonic clock does not change.
func (p Process) SetSkew(d time.Duration) {}
