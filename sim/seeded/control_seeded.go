//go:build seeded

package seeded

import (
	cryptorand "crypto/rand"
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"time"
)

// Enabled reports whether this program has the seeded runtime.
const Enabled = true

// Start begins the simulation. Goroutines from before the call take no part in it.
func Start(seed uint64) {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	cryptorand.Reader = rand.NewChaCha8(key)
	runtime.SimStart(seed)
}

// Collect collects the garbage. The seeded runtime never does that by itself.
func Collect() { runtime.SimCollect() }

// Go runs f in a new goroutine of the process.
func (p Process) Go(f func()) { runtime.SimGo(int32(p), f) }

// Pause stops the process like SIGSTOP: its clocks continue.
func (p Process) Pause() { runtime.SimPause(int32(p), true) }

// Resume ends a pause.
func (p Process) Resume() { runtime.SimPause(int32(p), false) }

// SetSkew sets the error of the wall clock. The monotonic clock does not change.
func (p Process) SetSkew(d time.Duration) { runtime.SimSkew(int32(p), int64(d)) }
