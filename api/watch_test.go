package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// inMemory lets a handler answer without a network, so that tests can have a virtual clock.
type inMemory http.HandlerFunc

func (h inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	response := w.Result()
	response.Request = r
	return response, nil
}

func clientOf(t *testing.T, handler inMemory) *Client {
	c, err := New(Config{Address: "http://cloud.invalid", HTTP: &http.Client{Transport: handler},
		Token: func(_ context.Context, fresh bool) (string, error) { return strconv.FormatBool(fresh), nil }})
	require.NoError(t, err)
	return c
}

func TestOnlyTheFirstPageOfAListWaits(t *testing.T) {
	t.Parallel()
	var queries []string
	c := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
		queries = append(queries, r.URL.RawQuery)
		w.Header().Set("X-Kilonova-Index", strconv.Itoa(len(queries)))
		if r.URL.Query().Has("marker") {
			fmt.Fprint(w, `{"hosts": []}`)
		} else {
			fmt.Fprint(w, `{"hosts": [{}], "next": "/v1/hosts?marker=a"}`)
		}
	}).Stale().Watching(&Watch{Wait: time.Second})
	for range 2 {
		_, err := c.Hosts(t.Context())
		require.NoError(t, err)
	}
	require.NoError(t, c.DeleteHost(t.Context(), "a", false))
	const next = "marker=a&stale=true"
	require.Equal(t, []string{"stale=true", next, "index=1&stale=true&wait=1s", next, ""}, queries)
}

func TestWaitOutlastsAShortOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for outage, survives := range map[time.Duration]bool{50 * time.Second: true, time.Hour: false} {
			end := time.Now().Add(outage)
			i, err := clientOf(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("X-Kilonova-Index", "1")
				if time.Now().Before(end) {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
				fmt.Fprint(w, `{"vm_state": "active"}`)
			}).WaitInstance(t.Context(), "a")
			require.Equal(t, survives, err == nil, err)
			require.Equal(t, "a", i.ID)
		}
	})
}

func TestWaitJobTellsTheOutcome(t *testing.T) {
	t.Parallel()
	service := Job{Name: "a", Version: 2, Deployment: &Deployment{Status: "running"}}
	batch := Job{Name: "a", Run: &Run{Job: "a", Number: 7}}
	for _, c := range []struct {
		changed      Job
		answer, want string // one answer serves all routes
	}{
		{service, `"status": "available", "deployments": [{"version": 1, "status": "failed"}]`, "<nil>"},
		{service, `"status": "available", "deployments": [{"version": 2, "status": "failed"}]`, "version 2 has failed"},
		{service, `"deployment": {"status": "paused"}, "deployments": []`, "the deployment waits: paused"},
		{service, `"status": "degraded", "deployments": []`, "is degraded"},
		{batch, `"runs": [{"number": 7, "status": "complete"}, {"number": 8, "status": "running"}]`, "<nil>"},
		{batch, `"runs": [{"number": 7, "status": "failed"}]`, "has ended as failed"},
		{batch, `"runs": []`, "no record of run 7"},
	} {
		_, err := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
			require.False(t, r.URL.Query().Has("stale"), r.URL)
			w.Header().Set("X-Kilonova-Index", "1")
			fmt.Fprintf(w, `{"name": "a", %s}`, c.answer)
		}).Stale().WaitJob(t.Context(), c.changed)
		require.Contains(t, fmt.Sprint(err), c.want)
	}
}

func TestUploadIsWholeAfterANewLogin(t *testing.T) {
	t.Parallel()
	var bodies []string
	c := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies = append(bodies, string(body))
		if r.Header.Get("X-Auth-Token") == "false" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	require.NoError(t, c.PutObject(t.Context(), "b", "k", strings.NewReader("data"), 4, ObjectOptions{}))
	require.Equal(t, []string{"data", "data"}, bodies)
	for _, elsewhere := range []string{"//other.invalid/v1/", "http://other.invalid/v1/"} {
		require.ErrorContains(t, c.Call(t.Context(), http.MethodGet, elsewhere, nil, nil), "invalid path")
	}
}
