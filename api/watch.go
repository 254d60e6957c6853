package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Stale returns a client whose reads a server answers from its own state, also without a leader. The answers may be
// old. It reads hosts, instances, operations, volumes, jobs and the state of the servers; other routes may refuse it.
func (c *Client) Stale() *Client {
	other := *c
	other.stale = true
	return &other
}

// Watch is the position of a series of blocking reads of one list or record. It is not safe for concurrent use.
type Watch struct {
	// Index is the log index of the last answer, which each read sets. With 0 a read does not wait. As
	// EventFilter.Index it starts a stream with the changes after that answer.
	Index uint64
	// Wait is the time after which a read returns without a change. 0 is five minutes, and the most is ten.
	Wait time.Duration
}

// Watching returns a client whose reads wait until their result may have changed since w.Index. A read fails if its
// route has no parameter index. With nil no read waits.
func (c *Client) Watching(w *Watch) *Client {
	other := *c
	other.watch = w
	return &other
}

// current is Watching without stale reads: an old state may lack the change that the caller waits for.
func (c *Client) current(w *Watch) *Client {
	other := c.Watching(w)
	other.stale = false
	return other
}

// readQuery returns a query with the parameters of Stale and Watching.
func (c *Client) readQuery(query url.Values) url.Values {
	all := url.Values{}
	if c.stale {
		all.Set("stale", "true")
	}
	if w := c.watch; w != nil && w.Index > 0 {
		all.Set("index", strconv.FormatUint(w.Index, 10))
		if w.Wait != 0 {
			all.Set("wait", w.Wait.String())
		}
	}
	maps.Copy(all, query)
	return all
}

func (w *Watch) advance(response *http.Response) error {
	index, err := strconv.ParseUint(response.Header.Get("X-Kilonova-Index"), 10, 64)
	if err != nil {
		return fmt.Errorf("%s cannot wait for a change (want a client without Watching)", response.Request.URL.Path)
	}
	w.Index = index
	return nil
}

const (
	// awaitWait stays below the time after which proxies end an idle request.
	awaitWait = 20 * time.Second
	// awaitOutage outlasts an election and the restart of a server.
	awaitOutage = time.Minute
)

// await reads a value until done accepts it, and returns the last one that it has got.
func await[T any](ctx context.Context, c *Client, read func(*Client) (T, error), done func(T) bool) (last T, _ error) {
	c = c.current(&Watch{Wait: awaitWait})
	answered := time.Now()
	for {
		value, err := read(c)
		if err == nil {
			last, answered = value, time.Now()
			if done(value) {
				return last, nil
			}
			continue
		}
		refusal, refused := errors.AsType[*Error](err)
		if (refused && refusal.Status < http.StatusInternalServerError) || time.Since(answered) > awaitOutage {
			return last, err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return last, ctx.Err()
		}
	}
}
