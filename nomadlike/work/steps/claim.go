package steps

import (
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Claim is a server's request for the present attempt at a server step. Step, Attempt, Generation
// and Beat are as the server read them, so that only one of several claims succeeds.
//
// A server renews its claim by claiming again. Another server may take the attempt over when it has
// not seen the beat change for the length of a lease. It measures this with its own clock: clocks
// of two servers are never compared.
type Claim struct {
	ServerID   structs.ServerID `codec:"srv"`
	Step       Name             `codec:"s"`
	Attempt    int              `codec:"a"`
	Generation uint64           `codec:"g"`
	Beat       uint64           `codec:"b"`
	Renew      bool             `codec:"r"` // renew the claim on an attempt that the server is making
}

// Claim assigns the present attempt to a server, or renews the server's claim. It returns false and
// changes nothing if the claim is stale. If another server had the attempt, that attempt counts as
// a retryable failure. If no retry is left, Claim returns true without assigning anything: the work
// has ended or is being undone, and the caller must check ServerID.
func (w Work) Claim(c Claim, now structs.Time) bool {
	s, ok := w.Current()
	if !ok || w.Status.Final() || s.On != OnServer || c.Step != w.Step || c.Attempt != w.Attempt ||
		c.Generation != w.Generation {
		return false
	}
	if c.Renew { // ignore Beat: the server may not know whether its last renewal was applied
		if c.ServerID != w.ServerID {
			return false
		}
		w.Beat++
		return true
	}
	if c.Beat != w.Beat {
		return false
	}
	if w.ServerID != "" {
		lost := w.Next(Outcome{Step: w.Step, Attempt: w.Attempt, Undo: w.Status == Undoing,
			Generation: w.Generation, Retryable: true, ErrorKind: structs.KindUnavailable,
			Error: fmt.Sprintf("server %s was lost", w.ServerID)}, now)
		if lost != Retries {
			return true
		}
		s, _ = w.Current()
	}
	w.ServerID, w.Beat, w.NotBefore, w.StartedAt, w.UpdatedAt = c.ServerID, 1, 0, now, now
	w.Deadline = now.Add(w.Limit(s))
	return true
}
