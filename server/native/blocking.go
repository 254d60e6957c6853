package native

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const (
	defaultWait = 5 * time.Minute
	maxWait     = 10 * time.Minute
	// writeTimeout is how long the client may take to receive a response, or a line of a stream.
	writeTimeout = 30 * time.Second
)

// view returns the state for the response. With ?index it first waits for an event after that index
// for which concerns returns true, at most for the time in ?wait. If the broker no longer has all
// events after the index, view returns at once, because such an event may have been dropped.
func view(r *httpapi.Request, concerns func(*event.Event) bool) (state.Reader, error) {
	q := r.Query()
	if q.Has("index") {
		index, err := strconv.ParseUint(q.Get("index"), 10, 64)
		if err != nil {
			return nil, httpapi.BadRequest("invalid index %q (want a log index, for example from X-Kilonova-Index)",
				q.Get("index"))
		}
		wait, err := parseWait(q.Get("wait"))
		if err != nil {
			return nil, err
		}
		if err := await(r, index, wait, concerns); err != nil {
			return nil, err
		}
		if err := r.Reauthenticate(); err != nil {
			return nil, err
		}
	}
	st := r.Core.Stale()
	if !httpapi.WantsStale(r.Request) {
		var err error
		if st, err = r.Core.Read(r.Context()); err != nil {
			return nil, err
		}
	}
	r.Writer.Header().Set("X-Kilonova-Index", strconv.FormatUint(st.Index(), 10))
	return st, nil
}

// parseWait parses the parameter ?wait. Waits over maxWait are shortened to it.
func parseWait(text string) (time.Duration, error) {
	if text == "" {
		return defaultWait, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, httpapi.BadRequest("invalid wait %q (want a duration, for example 30s)", text)
	}
	return min(d, maxWait), nil
}

// await waits for an event after index for which concerns returns true, at most for wait. It
// returns an error only if the client has disconnected.
func await(r *httpapi.Request, index uint64, wait time.Duration, concerns func(*event.Event) bool) error {
	sub, whole := r.Core.Events().Subscribe(index)
	if !whole {
		return nil
	}
	// The server's write timeout may be shorter than the wait.
	_ = http.NewResponseController(r.Writer).SetWriteDeadline(time.Now().Add(wait + writeTimeout))
	ctx, cancel := context.WithTimeout(r.Context(), wait)
	defer cancel()
	for {
		events, whole, err := sub.Next(ctx)
		if r.Context().Err() != nil {
			return structs.Errorf(structs.KindTimeout, "the client disconnected: %w", r.Context().Err())
		}
		if err != nil || !whole {
			return nil
		}
		for i := range events {
			if concerns(&events[i]) {
				return nil
			}
		}
	}
}
