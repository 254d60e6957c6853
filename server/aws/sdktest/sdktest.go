// Package sdktest has the HTTP client for tests that use AWS's SDK without retries.
package sdktest

import (
	"io"
	"net/http"
)

// Client avoids a race in the SDK. That closes a request's body when the response begins, and its WriteTo then returns
// io.EOF. If net/http has yet to look for surplus bytes, it takes that for a failure and closes the connection.
type Client struct{ HTTP *http.Client }

// Do sends a request, and hides the WriteTo of its body.
func (c Client) Do(r *http.Request) (*http.Response, error) {
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = struct{ io.ReadCloser }{r.Body}
	}
	return c.HTTP.Do(r)
}
