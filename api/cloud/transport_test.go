package cloud

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSDKRepeatsARequestAfter429(t *testing.T) {
	t.Parallel()
	var logins atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		assert.Contains(t, string(body), "ann")
		status := http.StatusUnauthorized
		if logins.Add(1) == 1 {
			status = http.StatusTooManyRequests
		}
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(status)
	}))
	defer server.Close()
	l, err := NewLogin(gophercloud.AuthOptions{UserID: "ann", Password: "wrong"}, Options{Address: server.URL})
	require.NoError(t, err)
	_, err = l.Connect(t.Context())
	require.True(t, IsStatus(err, http.StatusUnauthorized), err)
	require.EqualValues(t, 2, logins.Load())
}
