package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// DebugFile is one part of a report about the cluster.
type DebugFile struct {
	Name string
	Data []byte
	Err  error // why there is no data
}

// debugTimeout limits the time for one part of a report.
const debugTimeout = 30 * time.Second

// debugParts are the requests of a report. Lists are read stale, so that they need no leader. No
// response may contain a secret.
var debugParts = []struct{ name, path, query, list string }{
	{"self.json", "/v1/agent/self", "", ""},
	{"health.json", "/v1/agent/health", "", ""},
	{"members.json", "/v1/agent/members", "", "members"},
	{"peers.json", "/v1/operator/raft/peers", "", ""},
	{"hosts.json", "/v1/hosts", "stale", "hosts"},
	{"operations-running.json", "/v1/operations", "stale&all_projects&active&limit=1000", "operations"},
	{"operations-failed.json", "/v1/operations", "stale&all_projects&failed&limit=1000", "operations"},
	{"metrics.txt", "/v1/metrics", "", ""},
}

// Debug returns the cluster as the server sees it. A part that fails does not affect the others. For
// administrators.
func (c *Client) Debug(ctx context.Context) []DebugFile {
	var files []DebugFile
	for _, p := range debugParts {
		query, _ := url.ParseQuery(p.query) // a constant
		data, err := c.debugPart(ctx, p.path, query, p.list)
		files = append(files, DebugFile{p.name, data, err})
	}
	return files
}

// debugPart returns a response, or all pages of the list with the name key.
func (c *Client) debugPart(ctx context.Context, path string, query url.Values, key string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, debugTimeout)
	defer cancel()
	if key != "" {
		items, err := list[json.RawMessage](ctx, c, path, query, key)
		if err != nil {
			return nil, err
		}
		return json.MarshalIndent(items, "", "  ")
	}
	return c.getBytes(ctx, path, query)
}

func (c *Client) getBytes(ctx context.Context, path string, query url.Values) ([]byte, error) {
	response, err := c.do(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	return io.ReadAll(response.Body)
}

// Profile returns the profile cpu, heap or goroutine for go tool pprof, or stacks as text. It is of the client
// that runs the host with this id or name, or of the server if host is "". seconds is the length of cpu, from 1
// to 999. For administrators.
func (c *Client) Profile(ctx context.Context, host, name string, seconds int) ([]byte, error) {
	path := "/v1/agent"
	if host != "" {
		path = "/v1/hosts/" + url.PathEscape(host)
	}
	return c.getBytes(ctx, path+"/pprof/"+url.PathEscape(name), url.Values{"seconds": {strconv.Itoa(seconds)}})
}

// TakeCoverage returns a tar archive for go tool covdata, and clears the counters. It fails with 501 unless the
// agent was built with -cover. For administrators.
func (c *Client) TakeCoverage(ctx context.Context) ([]byte, error) {
	response, err := c.do(ctx, http.MethodPost, "/v1/agent/coverage", nil, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	return io.ReadAll(response.Body)
}
