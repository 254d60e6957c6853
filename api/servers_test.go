package api_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// threeServers returns a client, and what the servers have received. The first server behaves as its argument says.
func threeServers(t *testing.T, first string) (_ *http.Client, url string, received func() []string) {
	var mu sync.Mutex
	var all, addresses []string
	for i := range 3 {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			mu.Lock()
			all = append(all, strings.TrimSpace(fmt.Sprint(i, " ", r.Method, " ", string(body))))
			mu.Unlock()
			switch {
			case i == 0 && first == "dies":
				panic(http.ErrAbortHandler)
			case i == 0 && first == "hangs":
				<-r.Context().Done()
			case i == 0 && first == "cut off", first == "all cut off":
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))
		t.Cleanup(server.Close)
		addresses = append(addresses, server.URL)
		if i == 0 && first == "down" {
			server.Close()
		}
	}
	servers, err := api.NewServers(addresses...)
	require.NoError(t, err)
	client := &http.Client{Transport: servers.Transport(&http.Transport{})}
	t.Cleanup(client.CloseIdleConnections)
	return client, addresses[0], func() []string {
		mu.Lock()
		defer mu.Unlock()
		return all
	}
}

func TestServersRepeatNoWriteThatMayHaveHappened(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		first, method, path string
		status              int // 0 is an error
		want                []string
	}{
		{"down", "GET", "/", 200, []string{"1 GET", "1 GET"}},
		{"down", "POST", "/", 200, []string{"1 POST data", "1 GET"}},
		{"down", "PUT", "/stream", 200, []string{"1 PUT data", "1 GET"}},
		{"dies", "GET", "/", 200, []string{"0 GET", "1 GET", "1 GET"}},
		{"dies", "POST", "/", 0, []string{"0 POST data", "1 GET"}},
		{"dies", "DELETE", "/", 0, []string{"0 DELETE data", "1 GET"}},
		{"dies", "GET", "/compute/v2.1/os-hosts/a/reboot", 0, []string{"0 GET", "1 GET"}},
		{"dies", "POST", "/identity/v3/auth/tokens", 200, []string{"0 POST data", "1 POST data", "1 GET"}},
		{"cut off", "GET", "/", 200, []string{"0 GET", "1 GET", "1 GET"}},
		{"cut off", "PUT", "/", 503, []string{"0 PUT data", "1 GET"}},
		{"all cut off", "GET", "/", 503, []string{"0 GET", "1 GET", "2 GET", "0 GET", "1 GET", "2 GET"}},
	} {
		t.Run(c.first+" "+c.method+" "+c.path, func(t *testing.T) {
			t.Parallel()
			client, url, received := threeServers(t, c.first)
			var body io.Reader
			if c.path == "/stream" {
				body = io.MultiReader(strings.NewReader("data")) // cannot be read again
			} else if c.method != "GET" {
				body = strings.NewReader("data")
			}
			request, err := http.NewRequestWithContext(t.Context(), c.method, url+c.path, body)
			require.NoError(t, err)
			response, err := client.Do(request)
			if c.status == 0 {
				require.ErrorContains(t, err, "may have carried out the request")
			} else {
				require.NoError(t, err)
				require.Equal(t, c.status, response.StatusCode)
				require.NoError(t, response.Body.Close())
			}
			response, err = client.Get(url)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			require.Equal(t, c.want, received())
		})
	}
}

func TestServersLeaveOneThatOutlastsADeadline(t *testing.T) {
	t.Parallel()
	client, url, _ := threeServers(t, "hangs")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, "GET", url, nil)
	require.NoError(t, err)
	_, err = client.Do(request)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	client.Timeout = time.Minute
	response, err := client.Get(url)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
}

func TestClientTakesSeveralAddresses(t *testing.T) {
	t.Parallel()
	down := httptest.NewServer(nil)
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"restarts": true}`)
	}))
	defer up.Close()
	down.Close()
	client, err := api.New(api.Config{Address: down.URL, Addresses: []string{up.URL}, HTTP: up.Client()})
	require.NoError(t, err)
	answer, err := client.InstanceRestart(t.Context(), "i")
	require.NoError(t, err)
	require.True(t, answer.Restarts)
	require.Equal(t, up.URL, client.Address())

	_, err = api.New(api.Config{Addresses: []string{"https://a:1", "http://b:1"}})
	require.ErrorContains(t, err, "both http and https")
}
