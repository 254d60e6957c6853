package client

import (
	"math/rand/v2"
	"time"
)

// longestOutagePause is the mean pause between attempts in a long outage of the servers.
const longestOutagePause = 3 * time.Second

// outage chooses the pauses between attempts to reach a server. They grow with the time since the first
// failure, so that an election delays a host little, and thousands of hosts do not overload a server
// that returns. The zero value has seen no failure.
type outage struct{ since time.Time }

// pause records a failure, and returns the time until the next attempt, at least shortest.
func (o *outage) pause(shortest time.Duration) time.Duration {
	if o.since.IsZero() {
		o.since = time.Now()
	}
	mean := min(time.Since(o.since)/4, longestOutagePause)
	if mean <= shortest {
		return shortest
	}
	return max(shortest, mean/2+rand.N(mean))
}
