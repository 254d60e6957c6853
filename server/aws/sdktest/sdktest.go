// Package sdktest has the HTTP client for tests that use AWS's SDK without retries.
package sdktest

import (
	"io"
	"net/http"
)

// Client avoids a race between the SDK and net/http. The SDK closes the request's body when the response begins.
// If net/http then checks that body for extra bytes, its WriteTo fails with io.EOF, and net/http drops the connection.
type Client struct{ HTTP *http.Client }

// Do sends a request. It hides the body's WriteTo method, so that net/http calls Read, where io.EOF is no failure.
func (c Client) Do(r *http.Request) (*http.Response, error) {
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = struct{ io.ReadCloser }{r.Body}
	}
	return c.HTTP.Do(r)
}
