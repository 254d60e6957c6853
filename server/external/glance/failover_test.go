package glance

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestFailover(t *testing.T) {
	t.Parallel()
	var refused atomic.Int64
	overloaded := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		refused.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer overloaded.Close()
	working := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_ = json.NewEncoder(w).Encode(r.URL.Path + " " + string(body))
	}))
	defer working.Close()
	down := httptest.NewServer(nil)
	down.Close()
	var logged bytes.Buffer
	client := func(first string, others ...string) func(method string, in any) (string, error) {
		c := New(Config{Endpoint: first, Fallbacks: others, Logger: hclog.New(&hclog.LoggerOptions{Output: &logged})})
		return func(method string, in any) (out string, err error) {
			return out, c.call(t.Context(), c.withToken("t"), method, "images", nil, in, &out)
		}
	}

	call := client(down.URL, overloaded.URL, working.URL+"/image/v2/")
	for range 2 {
		got, err := call(http.MethodGet, nil)
		require.NoError(t, err)
		require.Equal(t, "/image/v2/images ", got)
	}
	require.EqualValues(t, 1, refused.Load(), "the client stays with the endpoint that works")
	require.Contains(t, logged.String(), "dial tcp")
	require.Contains(t, logged.String(), `error="Service Unavailable" next=`+working.URL)

	path, err := client(working.URL+"/v2")(http.MethodGet, nil)
	require.NoError(t, err)
	require.Equal(t, "/v2/images ", path)

	got, err := client(down.URL, working.URL)(http.MethodPost, 1)
	require.NoError(t, err)
	require.Equal(t, "/v2/images 1", got)

	call = client(overloaded.URL, working.URL)
	_, err = call(http.MethodPost, 1)
	require.Equal(t, structs.KindUnavailable, structs.KindOf(err), "a change that was sent is not repeated")
	_, err = call(http.MethodPost, 1)
	require.NoError(t, err)

	_, err = client(down.URL, overloaded.URL)(http.MethodGet, nil)
	require.Equal(t, structs.KindUnavailable, structs.KindOf(err))
}

func TestRBDLocations(t *testing.T) {
	t.Parallel()
	var v record
	require.NoError(t, json.Unmarshal([]byte(`{"direct_url": "rbd://f/p/i/s", "locations": [{"url": "rbd://f/p/i/s"},
		{"url": "swift://user:secret@host/i"}, {"url": "rbd://f/q/i/s"}]}`), &v))
	require.Equal(t, []string{"rbd://f/p/i/s", "rbd://f/q/i/s"}, v.image().RBDLocations)
}
