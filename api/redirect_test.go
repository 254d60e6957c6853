package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTokenDoesNotFollowRedirects(t *testing.T) {
	t.Parallel()
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.NotContains(t, fmt.Sprint(r.Header), "s3cret")
		w.WriteHeader(http.StatusTeapot)
	}))
	defer other.Close()
	agent := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer agent.Close()
	for _, own := range []*http.Client{nil, {}} {
		c, err := New(Config{Address: agent.URL, HTTP: own,
			Token: func(context.Context, bool) (string, error) { return "s3cret", nil }})
		require.NoError(t, err)
		_, err = c.Self(t.Context())
		require.True(t, IsStatus(err, http.StatusTeapot), err)
	}
}
