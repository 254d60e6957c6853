package api

import "context"

// Clock is the clock of a server.
type Clock struct {
	Time    Time `json:"time"`
	WasHeld bool `json:"was_held"` // the server was holding deletions by time
}

// AcceptClock declares the server's clock right after a step, so that deletions by time go on. It fails with
// 409 if that clock differs from those of the other servers. For administrators.
func (c *Client) AcceptClock(ctx context.Context) (Clock, error) {
	return trigger[Clock](ctx, c, "/v1/operator/clock/accept")
}
