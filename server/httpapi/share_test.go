package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRequestsOfOneUserAreLimited(t *testing.T) {
	t.Parallel()
	var h http.Handler
	var statuses []int
	nested := func(*Request) (any, error) {
		statuses = append(statuses, do(t, h, "GET", "/compute/v2.1/nest", "", member).StatusCode)
		return nil, nil
	}
	h = newTestHandler(t, Options{MaxPerUser: 2},
		compute(Route{Method: "GET", Path: "/nest", Rule: Authenticated("test:nest"), Handler: nested}))
	for range 2 {
		_, _ = nested(nil)
	}
	require.Equal(t, []int{429, 200, 200, 429, 200, 200}, statuses)
}
