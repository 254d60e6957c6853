package api

import (
	"net/http"
	"strconv"
	"time"
)

// Bounds of Retry.
const (
	maxRetries      = 5
	maxRetrySeconds = 60
)

// Retry sends a request. After a 429 it waits as long as Retry-After says and sends the request again, up to
// five times. It returns the 429 at once if the wait is longer than a minute, or if the request has a body
// without GetBody. Client does this for all its requests.
func Retry(request *http.Request, send func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	ctx := request.Context()
	repeatable := request.GetBody != nil || request.Body == nil || request.Body == http.NoBody
	for retries := 0; ; retries++ {
		response, err := send(request)
		if err != nil || response.StatusCode != http.StatusTooManyRequests || !repeatable || retries == maxRetries {
			return response, err
		}
		seconds, err := strconv.Atoi(response.Header.Get("Retry-After"))
		if err != nil || seconds > maxRetrySeconds {
			return response, nil
		}
		_ = response.Body.Close()
		select {
		case <-time.After(time.Duration(max(seconds, 1)) * time.Second):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if request = request.Clone(ctx); request.GetBody != nil {
			if request.Body, err = request.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}
