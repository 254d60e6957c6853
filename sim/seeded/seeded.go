// Package seeded makes ordinary Go code deterministic. Build compiles a program with a changed
// runtime: one goroutine runs at a time until it blocks, and a seed selects the next one. The seed also
// decides select statements, the order of maps and random numbers. Time is virtual: it jumps to the
// next timer when all goroutines wait.
//
// Goroutines belong to a Process, which has its own wall clock and can be paused or killed.
//
// Build changes about twenty lines of the runtime with "go build -overlay". If a new version of Go
// changes one of them, Build fails and names it.
//
// Such a program may use files, but no sockets, pipes, signals or finalizers.
//
// With the stock runtime, Enabled is false, Process.Go starts a goroutine, and the other controls do
// nothing.
package seeded

import "sync/atomic"

// Process is a group of goroutines that pause together and share a wall clock. Goroutines and timers
// belong to the process that created them.
type Process int32

// Main is the process of the goroutine that called Start.
const Main Process = 1

var processes atomic.Int32

// NewProcess returns a process without goroutines.
func NewProcess() Process { return Main + Process(processes.Add(1)) }
