package httpapi

import (
	"errors"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

type revocable struct{ revoked atomic.Bool }

func (a *revocable) Verify(string) (*Token, error) {
	if a.revoked.Load() {
		return nil, errors.New("revoked")
	}
	return &Token{UserID: "u1", ExpiresAt: math.MaxInt64}, nil
}

// serveRaw sends a request with a chunked body to a Raw handler.
func serveRaw(t *testing.T, auth *revocable, handler Handler) *http.Response {
	server := httptest.NewServer(newTestHandler(t, Options{Auth: auth},
		compute(Route{Method: "PUT", Path: "/file", Rule: Authenticated("test:file"), Raw: true, Handler: handler})))
	t.Cleanup(server.Close)
	r, err := http.NewRequest("PUT", server.URL+"/compute/v2.1/file", io.MultiReader(strings.NewReader("data")))
	require.NoError(t, err)
	r.Header.Set("X-Auth-Token", "t")
	response, err := server.Client().Do(r)
	require.NoError(t, err)
	t.Cleanup(func() { _ = response.Body.Close() })
	return response
}

func TestRevocationEndsADownload(t *testing.T) {
	t.Parallel()
	auth := &revocable{}
	response := serveRaw(t, auth, func(r *Request) (any, error) {
		for t.Context().Err() == nil {
			if _, err := r.Writer.Write(make([]byte, chunkSize)); err != nil {
				break
			}
			auth.revoked.Store(true)
		}
		return Written, nil
	})
	_, err := io.Copy(io.Discard, response.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
}

func TestRevocationEndsAnUpload(t *testing.T) {
	t.Parallel()
	auth := &revocable{}
	response := serveRaw(t, auth, func(r *Request) (any, error) {
		_, _ = r.Request.Body.Read(make([]byte, 1))
		auth.revoked.Store(true)
		_, err := io.ReadAll(r.Request.Body)
		return nil, err
	})
	require.Equal(t, http.StatusUnauthorized, response.StatusCode)
	require.True(t, response.Close, "a connection with a chunked request must not be used again")
}
