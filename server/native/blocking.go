package native

import (
	"cmp"
	"context"
	"net/http"
	"slices"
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

// view returns the state for the response. With ?index it first waits for one of the wanted events after
// that index, at most for the time in ?wait. If the broker no longer has all events of their tables
// after the index, view returns at once, because such an event may have been dropped.
func view(r *httpapi.Request, wants ...event.Want) (state.Reader, error) {
	return viewIf(r, func(event.Event) bool { return true }, wants...)
}

// viewIf is view that ignores the wanted events for which concerns returns false.
func viewIf(r *httpapi.Request, concerns func(event.Event) bool, wants ...event.Want) (state.Reader, error) {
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
		if err := await(r, index, wait, concerns, wants); err != nil {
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

// projectKey returns the event.Want.Project for one project or for all.
func projectKey(p structs.ProjectID, all bool) string {
	if all {
		return ""
	}
	return cmp.Or(string(p), "\x00") // a token without a project must not see the events of all
}

// await waits for a wanted event after index for which concerns returns true, at most for wait. It
// returns an error only if the client has disconnected.
func await(r *httpapi.Request, index uint64, wait time.Duration, concerns func(event.Event) bool,
	wants []event.Want) error {
	sub, whole := r.Core.Events().Subscribe(index, wants...)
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
		if err != nil || !whole || slices.ContainsFunc(events, concerns) {
			return nil
		}
	}
}
