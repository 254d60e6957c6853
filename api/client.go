// Package api is a client of the agent's own HTTP API below /v1. It needs only the standard library.
//
// The package [github.com/kilonova-cloud/kilonova/api/cloud] logs in, and returns a Client together with clients of
// the OpenStack APIs. It has the examples.
package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

// TokenFunc returns an identity token. With fresh it must get a new one, because the agent rejected
// the last one.
type TokenFunc func(ctx context.Context, fresh bool) (string, error)

// Config holds the agent's address and the credentials.
type Config struct {
	Address string       // scheme://host:port of any agent
	Token   TokenFunc    // nil sends no token, which only Health, Bootstrap and ResetPassword accept
	HTTP    *http.Client // nil: http.DefaultClient. Without a CheckRedirect, redirect.Check applies
	Region  string       // of a federation, to which the agent forwards the requests; "" is its own
	// Addresses are those of further servers of the cluster. See Servers.Transport for when they are used.
	Addresses []string
}

// Client talks to one agent at a time. It is safe for concurrent use.
type Client struct {
	base    *url.URL // of the first server
	servers *Servers
	token   TokenFunc
	http    *http.Client
	region  string
	// jobsOf is the project that requests about a job name, or "".
	jobsOf string
	// header is set in the copy of the client that sends one request with further headers.
	header *http.Header // a pointer keeps Client comparable
	stale  bool
	watch  *Watch
}

// New returns a client. It sends no request.
func New(c Config) (*Client, error) {
	addresses := c.Addresses
	if c.Address != "" || len(addresses) == 0 {
		addresses = append([]string{c.Address}, addresses...)
	}
	servers, err := NewServers(addresses...)
	if err != nil {
		return nil, err
	}
	client := &Client{base: servers.all[0], servers: servers, token: c.Token, http: c.HTTP, region: c.Region}
	if client.http == nil {
		client.http = http.DefaultClient
	}
	if len(servers.all) > 1 {
		client.http = new(*client.http)
		client.http.Transport = servers.Transport(client.http.Transport)
	}
	return client, nil
}

// Address returns scheme://host:port of the agent that the next request goes to.
func (c *Client) Address() string { return c.servers.Current() }

// In returns a client whose requests the agent forwards to a region of its federation.
func (c *Client) In(region string) *Client {
	other := *c
	other.region = region
	return &other
}

// JobsOf returns a client with which an administrator reads and stops the jobs of another project. The agent refuses
// its other changes of jobs.
func (c *Client) JobsOf(projectID string) *Client {
	other := *c
	other.jobsOf = projectID
	return &other
}

// Region returns the region that the client names in its requests, or "".
func (c *Client) Region() string { return c.region }

// Error is an error response of the agent.
type Error struct {
	Status    int    `json:"-"`    // of HTTP
	Kind      string `json:"kind"` // not found, conflict, invalid, forbidden, unavailable, ...
	Message   string `json:"message"`
	RequestID string `json:"request_id"`
}

func (e *Error) Error() string {
	if e.RequestID == "" {
		return e.Message
	}
	return e.Message + " (" + e.RequestID + ")"
}

// IsStatus reports whether err is an error response with one of these HTTP statuses.
func IsStatus(err error, statuses ...int) bool {
	var e *Error
	if !errors.As(err, &e) {
		return false
	}
	for _, s := range statuses {
		if e.Status == s {
			return true
		}
	}
	return false
}

// Call sends a request to a path such as "/v1/hosts?limit=5", for routes that are newer than this package. It
// sends in as JSON and decodes the answer into out. Both may be nil.
func (c *Client) Call(ctx context.Context, method, path string, in, out any) error {
	to, err := url.Parse(path)
	if err != nil || !strings.HasPrefix(path, "/v1/") {
		return fmt.Errorf("invalid path %q (want one that begins with /v1/)", path)
	}
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	response, err := c.do(ctx, method, to.EscapedPath(), to.Query(), body)
	if err != nil {
		return err
	}
	if out == nil {
		return response.Body.Close()
	}
	return decode(response, out)
}

// get decodes the JSON response into out.
func (c *Client) get(ctx context.Context, path string, query url.Values, out any) error {
	response, err := c.do(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return err
	}
	return decode(response, out)
}

// list returns all pages of a list, up to the limit in the query. key is the name of the list in the
// response.
func list[T any](ctx context.Context, c *Client, path string, query url.Values, key string) ([]T, error) {
	all := []T{}
	limit, _ := strconv.Atoi(query.Get("limit"))
	for {
		var page map[string]json.RawMessage
		if err := c.get(ctx, path, query, &page); err != nil {
			return nil, err
		}
		var items []T
		if err := json.Unmarshal(page[key], &items); err != nil {
			return nil, fmt.Errorf("decode the response to %s: %w", path, err)
		}
		all = append(all, items...)
		if limit > 0 && len(all) >= limit {
			return all[:limit], nil
		}
		var next string
		if page["next"] == nil || len(items) == 0 {
			return all, nil
		}
		if err := json.Unmarshal(page["next"], &next); err != nil {
			return nil, fmt.Errorf("decode the response to %s: %w", path, err)
		}
		// Only the query of the next page's URL is used, so that the client stays with its agent.
		to, err := url.Parse(next)
		if err != nil {
			return nil, fmt.Errorf("decode the response to %s: %w", path, err)
		}
		query = to.Query()
		c = c.Watching(nil) // the index of the first page counts, so that no change is missed
	}
}

// put sends in as JSON and decodes the JSON response into out.
func (c *Client) put(ctx context.Context, path string, in, out any) error {
	return c.exchange(ctx, http.MethodPut, path, nil, in, out)
}

// exchange is put with any method and query.
func (c *Client) exchange(ctx context.Context, method, path string, query url.Values, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	response, err := c.do(ctx, method, path, query, body)
	if err != nil {
		return err
	}
	return decode(response, out)
}

// remove deletes a resource. force overrides the checks that permit it.
func (c *Client) remove(ctx context.Context, path string, force bool) error {
	query := url.Values{}
	if force {
		query.Set("force", "true")
	}
	response, err := c.do(ctx, http.MethodDelete, path, query, nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

func decode(response *http.Response, out any) error {
	defer func() { _ = response.Body.Close() }()
	if err := json.NewDecoder(response.Body).Decode(out); err != nil {
		return fmt.Errorf("decode the response to %s: %w", response.Request.URL.Path, err)
	}
	return nil
}

// withHeader returns a client that also sends some headers.
func (c Client) withHeader(header http.Header) *Client {
	c.header = &header
	return &c
}

const binaryType = "application/octet-stream"

// upload sends the first size bytes of data as the body of a PUT whose answer has none.
func (c *Client) upload(ctx context.Context, path string, query url.Values, data io.ReaderAt, size int64) error {
	if size < 0 {
		return fmt.Errorf("invalid size %d (want the length of the data)", size)
	}
	if c.header == nil {
		c = c.withHeader(http.Header{"Content-Type": {binaryType}})
	}
	response, err := c.doWith(ctx, http.MethodPut, path, query, io.NewSectionReader(data, 0, size))
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// do is doWith for a body in memory, which may be nil.
func (c *Client) do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	return c.doWith(ctx, method, path, query, io.NewSectionReader(bytes.NewReader(body), 0, int64(len(body))))
}

// doWith sends a request, and repeats it once with a fresh token if the agent rejected the first one.
// The caller closes the response body.
func (c *Client) doWith(ctx context.Context, method, path string, query url.Values,
	body *io.SectionReader) (*http.Response, error) {
	reads := method == http.MethodGet && path != eventsPath
	if reads {
		query = c.readQuery(query)
	}
	response, err := c.send(ctx, method, path, query, body, false)
	if c.token != nil && IsStatus(err, http.StatusUnauthorized) {
		response, err = c.send(ctx, method, path, query, body, true)
	}
	if err != nil || !reads || c.watch == nil {
		return response, err
	}
	if err := c.watch.advance(response); err != nil {
		_ = response.Body.Close()
		return nil, err
	}
	return response, nil
}

func (c *Client) send(ctx context.Context, method, path string, query url.Values, body *io.SectionReader,
	fresh bool) (*http.Response, error) {
	to, err := c.base.Parse(path)
	if err != nil {
		return nil, err
	}
	if to.RawQuery = query.Encode(); c.region != "" && !query.Has("region") {
		to.RawQuery = strings.TrimPrefix(to.RawQuery+"&region="+url.QueryEscape(c.region), "&")
	}
	if c.jobsOf != "" && strings.HasPrefix(path, "/v1/jobs") && !query.Has("project") {
		to.RawQuery = strings.TrimPrefix(to.RawQuery+"&project="+url.QueryEscape(c.jobsOf), "&")
	}
	request, err := http.NewRequestWithContext(ctx, method, to.String(), http.NoBody)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/json")
	if body.Size() > 0 {
		open := func() io.ReadCloser { return io.NopCloser(io.NewSectionReader(body, 0, body.Size())) }
		request.Body, request.ContentLength = open(), body.Size()
		request.GetBody = func() (io.ReadCloser, error) { return open(), nil }
		request.Header.Set("Content-Type", "application/json")
	}
	if c.header != nil {
		maps.Copy(request.Header, *c.header)
	}
	if c.token != nil {
		token, err := c.token(ctx, fresh)
		if err != nil {
			return nil, err
		}
		request.Header.Set("X-Auth-Token", token)
	}
	sender := *c.http
	if sender.CheckRedirect == nil {
		sender.CheckRedirect = redirect.Check
	}
	response, err := Retry(request, sender.Do)
	if err != nil {
		return nil, explain(c.servers, err)
	}
	if response.StatusCode >= 300 {
		defer func() { _ = response.Body.Close() }()
		return nil, refusal(response)
	}
	return response, nil
}

// explain adds the agent's address to an error of the connection.
func explain(at *Servers, err error) error {
	var wrapped *url.Error
	if errors.As(err, &wrapped) && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("cannot reach an agent at %s: %w", at, wrapped.Err)
	}
	return err
}

// maxRefusal limits the size of an error response.
const maxRefusal = 1 << 20

func refusal(response *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(response.Body, maxRefusal))
	var body struct {
		Error    *Error    `json:"error"`
		Problems []Problem `json:"errors"`
	}
	if json.Unmarshal(text, &body) == nil && body.Error != nil && body.Error.Message != "" {
		body.Error.Status = response.StatusCode
		if len(body.Problems) > 0 {
			return &InvalidError{Response: body.Error, Problems: body.Problems}
		}
		return body.Error
	}
	message := strings.TrimSpace(string(text))
	if message == "" || len(message) > 200 {
		message = http.StatusText(response.StatusCode)
	}
	return &Error{Status: response.StatusCode, Message: fmt.Sprintf("%s answered %d: %s", response.Request.URL.Path,
		response.StatusCode, message)}
}

// Time is a time in the API's format: RFC 3339, or "" for the zero time.
type Time struct{ time.Time }

// UnmarshalJSON decodes the API's format.
func (t *Time) UnmarshalJSON(raw []byte) error {
	if string(raw) == `null` || string(raw) == `""` {
		t.Time = time.Time{}
		return nil
	}
	return t.Time.UnmarshalJSON(raw)
}

// MarshalJSON encodes the API's format, which has nine decimal places.
func (t Time) MarshalJSON() ([]byte, error) {
	if t.IsZero() {
		return []byte(`""`), nil
	}
	return []byte(t.Format(`"2006-01-02T15:04:05.000000000Z07:00"`)), nil
}
