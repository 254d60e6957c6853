package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

const eventsPath = "/v1/event/stream"

// Commit holds the changes of one commit that the caller may see.
type Commit struct {
	Index  uint64  `json:"index"`
	Events []Event `json:"events"`
}

// Event is one change.
type Event struct {
	Table   string          `json:"table"` // instances, operations, volumes, hosts, networks, ...
	Deleted bool            `json:"deleted"`
	Entity  json.RawMessage `json:"entity"` // an Instance, Operation, Host, ...
}

// EventFilter selects changes. The zero value selects all of the token's project from now on.
type EventFilter struct {
	Index       uint64   // start after this log index; 0 is now
	Tables      []string // nil: all
	AllProjects bool     // for administrators
}

// Events is the change stream. Not safe for concurrent use.
type Events struct {
	body     io.Closer
	decoder  *json.Decoder
	bookmark uint64
}

// Events opens the change stream. The stream has every change after Events has returned. It ends
// with ctx. The caller closes it.
func (c *Client) Events(ctx context.Context, f EventFilter) (*Events, error) {
	query := url.Values{"table": f.Tables}
	if f.Index > 0 {
		query.Set("index", strconv.FormatUint(f.Index, 10))
	}
	if f.AllProjects {
		query.Set("all_projects", "true")
	}
	response, err := c.do(ctx, http.MethodGet, eventsPath, query, nil)
	if err != nil {
		return nil, err
	}
	return &Events{body: response.Body, decoder: json.NewDecoder(response.Body), bookmark: f.Index}, nil
}

// Next waits for the next commit that matches the filter. It returns io.EOF at the end of the
// stream, which the server may close at any time. An *Error of kind conflict means that the stream
// lost changes: the caller must list the resources again. After one of kind unavailable, the
// caller should continue on another server from Bookmark.
func (e *Events) Next() (Commit, error) {
	for {
		var line struct {
			Commit
			Bookmark uint64 `json:"bookmark"`
			Error    *Error `json:"error"`
		}
		err := e.decoder.Decode(&line)
		if err == nil {
			e.bookmark = max(e.bookmark, line.Index, line.Bookmark)
		}
		switch {
		case errors.Is(err, io.ErrUnexpectedEOF):
			return Commit{}, io.EOF
		case err != nil:
			return Commit{}, err
		case line.Error != nil:
			return Commit{}, line.Error
		case len(line.Events) > 0: // a line without events only keeps the connection alive
			return line.Commit, nil
		}
	}
}

// Bookmark returns the EventFilter.Index with which a new stream continues after what Next has read.
// It advances also while nothing matches the filter.
func (e *Events) Bookmark() uint64 { return e.bookmark }

// Close ends the stream.
func (e *Events) Close() error {
	if err := e.body.Close(); err != nil {
		return fmt.Errorf("close the event stream: %w", err)
	}
	return nil
}
