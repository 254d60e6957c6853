// Package broker distributes evaluations to the scheduler workers, and passes the plans that they
// make to the plan applier. Both queues exist only in the leader's memory. The state records which
// evaluations are pending, and a new leader enqueues those again. An evaluation may therefore be
// planned twice; the state machine refuses the second plan as stale (commands.PlanApply).
//
//	state ──Enqueue──▶ Broker ──Dequeue──▶ RunWorker (on any server) ──Submit──▶ PlanQueue ──Run──▶ one log entry
//	                     ▲────Ack, Nack───────┘
//
// Evaluations are delivered at least once. If a worker does not acknowledge one in time, another
// worker gets it, up to a maximum number of deliveries.
package broker

import "time"

// Clock provides the time, so that tests can control it.
type Clock interface {
	Now() time.Time
	// AfterFunc calls f in its own goroutine after d, unless the timer is stopped first.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer is a pending call of Clock.AfterFunc.
type Timer interface {
	// Stop cancels the call. It returns false if the call has begun or was canceled before.
	Stop() bool
}

// SystemClock is the system's clock.
type SystemClock struct{}

// Now returns time.Now.
func (SystemClock) Now() time.Time { return time.Now() }

// AfterFunc calls time.AfterFunc.
func (SystemClock) AfterFunc(d time.Duration, f func()) Timer { return time.AfterFunc(d, f) }
