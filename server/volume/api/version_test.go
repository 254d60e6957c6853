package api

import (
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersionIsAskedOfEitherServiceType(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	for _, header := range []string{"volume 3.42", "volumev3 3.42", "volume 3.42, compute 2.90"} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", prefix+"/volumes", nil)
		r.Header.Set("X-Auth-Token", "member")
		r.Header.Set("OpenStack-API-Version", header)
		w := httptest.NewRecorder()
		c.handler.ServeHTTP(w, r)
		require.Equal(t, "volume 3.42", w.Header().Get("OpenStack-API-Version"), header)
	}
}
