package httpapi

import (
	"context"
	"net/http"
	"time"
)

// staleWait is how long a request that a cut-off server may answer waits for the leader.
const staleWait = time.Second

// WantsStale reports whether a request accepts an answer from an old state: ?stale=true.
func WantsStale(r *http.Request) bool {
	q := r.URL.Query()
	return q.Has("stale") && q.Get("stale") != "false"
}

// awaitIdentities waits until this server knows all changes of users, roles and tokens, so that
// revoked credentials are refused at once. It writes the response and returns false if that fails.
func (c *call) awaitIdentities() bool {
	err := c.syncIdentities()
	if err != nil {
		c.fault(err)
	}
	return err == nil
}

func (c *call) syncIdentities() error {
	if c.h.core == nil || c.cutOff {
		return nil
	}
	if c.service.Stale != nil && c.service.Stale(c.r) {
		ctx, cancel := context.WithTimeout(c.r.Context(), staleWait)
		defer cancel()
		c.cutOff = c.h.core.AwaitIdentities(ctx) != nil
		return nil
	}
	return c.h.core.AwaitIdentities(c.r.Context())
}
