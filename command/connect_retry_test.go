package command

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
	_, err := (&generalFlags{address: server.URL}).connect(t.Context(), &login{auth: gophercloud.AuthOptions{
		UserID: "ann", Password: "wrong"}})
	require.ErrorAs(t, err, new(refusedLogin))
	require.EqualValues(t, 2, logins.Load())
}
