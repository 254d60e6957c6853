package api

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// limited answers the first requests with 429, and keeps their bodies.
type limited struct {
	refusals   int
	retryAfter string
	bodies     []string
}

func (l *limited) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	status := http.StatusOK
	if l.bodies = append(l.bodies, string(body)); len(l.bodies) <= l.refusals {
		status = http.StatusTooManyRequests
	}
	return &http.Response{StatusCode: status, Header: http.Header{"Retry-After": {l.retryAfter}}, Request: r,
		Body: io.NopCloser(strings.NewReader("{}"))}, err
}

func TestClientWaitsAfter429(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		server        limited
		sent, seconds int
		problem       string
	}{
		"succeeds":  {limited{refusals: 2, retryAfter: "7"}, 3, 14, ""},
		"gives up":  {limited{refusals: 99, retryAfter: "0"}, 6, 5, "429"},
		"long wait": {limited{refusals: 1, retryAfter: "61"}, 1, 0, "429"},
		"no header": {limited{refusals: 1}, 1, 0, "429"},
		"deadline":  {limited{refusals: 99, retryAfter: "60"}, 2, 90, "deadline"},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, err := New(Config{Address: "http://agent.test", HTTP: &http.Client{Transport: &c.server}})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
			defer cancel()
			began := time.Now()
			if err := client.put(ctx, "/v1/x", 42, new(any)); c.problem == "" {
				require.NoError(t, err, name)
			} else {
				require.ErrorContains(t, err, c.problem, name)
			}
			require.Equal(t, strings.Repeat("42", c.sent), strings.Join(c.server.bodies, ""), name)
			require.Equal(t, time.Duration(c.seconds)*time.Second, time.Since(began), name)
		})
	}
}

func TestRetryDoesNotRepeatAStream(t *testing.T) {
	t.Parallel()
	request, err := http.NewRequest(http.MethodPut, "http://agent.test", io.MultiReader(strings.NewReader("data")))
	require.NoError(t, err)
	response, err := Retry(request, (&limited{refusals: 1, retryAfter: "1"}).RoundTrip)
	require.NoError(t, err)
	require.Equal(t, http.StatusTooManyRequests, response.StatusCode)
}
