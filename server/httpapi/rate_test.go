package httpapi

import (
	"net/http"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestRateLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var l RateLimiter
		ann, bob := &Token{UserID: "ann"}, &Token{UserID: "bob"}
		require.NoError(t, l.take(ann, http.MethodGet))
		limits := map[string]int{http.MethodGet: 2}
		l.Set(limits)
		require.NoError(t, l.take(ann, http.MethodGet))
		require.NoError(t, l.take(ann, http.MethodHead))
		l.Set(limits) // a reload without a change fills no bucket
		for _, wait := range []int{30, 20, 10} {
			var refused rateError
			require.ErrorAs(t, l.take(ann, http.MethodGet), &refused)
			require.Equal(t, wait, refused.retryAfter)
			time.Sleep(10 * time.Second)
		}
		require.NoError(t, l.take(ann, http.MethodGet), "refused requests do not count")
		require.Error(t, l.take(ann, http.MethodGet))
		require.NoError(t, l.take(ann, http.MethodPost))
		require.NoError(t, l.take(bob, http.MethodGet))
		require.NoError(t, l.take(&Token{UserID: "ann", Roles: []string{"service"}}, http.MethodGet))

		for i := range maxBuckets + 10 {
			_ = l.take(&Token{UserID: structs.UserID(strconv.Itoa(i))}, http.MethodGet)
		}
		require.Equal(t, maxBuckets, l.buckets.Len())
	})
}
