package httpapi

import (
	"maps"
	"math"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RateMethods are the methods that can have a rate limit. HEAD counts as GET.
var RateMethods = []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}

// maxBuckets bounds the memory of a RateLimiter. Beyond it the least recently used bucket is dropped,
// and its user begins with a full one.
const maxBuckets = 1 << 16

// RateLimiter limits the requests of each user by method, with token buckets that hold the requests of
// one minute. The zero value limits nothing. It is safe for concurrent use.
type RateLimiter struct {
	mu        sync.Mutex
	perMinute map[string]int
	buckets   bucketCache
}

// bucketCache hides a generic cache, which Go would compile again in each package that imports this one.
type bucketCache interface {
	Get(bucketKey) (*rate.Limiter, bool)
	Add(bucketKey, *rate.Limiter) bool
	Len() int
}

type bucketKey struct {
	user   structs.UserID
	method string
}

// Set replaces the limits, which are requests per minute by method and must be positive. A change
// fills all buckets.
func (l *RateLimiter) Set(perMinute map[string]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !maps.Equal(l.perMinute, perMinute) {
		l.perMinute = maps.Clone(perMinute)
		l.buckets, _ = simplelru.NewLRU[bucketKey, *rate.Limiter](maxBuckets, nil) // the size is positive
	}
}

// bucket returns nil if there is no limit. Services have none, because they make their requests for
// many users. The caller holds mu.
func (l *RateLimiter) bucket(t *Token, method string) *rate.Limiter {
	limit := l.perMinute[method]
	if limit == 0 || t.Has("service") {
		return nil
	}
	key := bucketKey{t.UserID, method}
	b, ok := l.buckets.Get(key)
	if !ok {
		b = rate.NewLimiter(rate.Limit(limit)/60, limit)
		l.buckets.Add(key, b)
	}
	return b
}

// secondsToWait returns the time until the bucket allows a request, rounded up.
func secondsToWait(b *rate.Limiter, now time.Time) int {
	wait := time.Duration(max(0, 1-b.TokensAt(now)) * float64(time.Minute) / float64(b.Burst()))
	return int(math.Ceil(wait.Seconds()))
}

// rateError is the refusal of a request beyond a rate limit.
type rateError struct {
	error
	retryAfter int // seconds
}

func (e rateError) Unwrap() error { return e.error }

// take counts a request, or refuses it without counting it.
func (l *RateLimiter) take(t *Token, method string) error {
	if method == http.MethodHead {
		method = http.MethodGet
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	b, now := l.bucket(t, method), time.Now()
	if b == nil || b.AllowN(now, 1) {
		return nil
	}
	return rateError{structs.Errorf(structs.KindBusy, "Only %d %s request(s) can be made every minute.", b.Burst(),
		method), secondsToWait(b, now)}
}

// RateLimit is a user's limit for one method on this server.
type RateLimit struct {
	Method               string
	PerMinute, Remaining int
	Next                 time.Time // when a request is allowed
}

// RateLimits returns the limits of the caller, who must have a token, in the order of RateMethods.
func (r *Request) RateLimits() (limits []RateLimit) {
	l := r.call.h.opts.Rates
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for _, method := range RateMethods {
		if b := l.bucket(r.Token, method); b != nil {
			limits = append(limits, RateLimit{method, b.Burst(), int(b.TokensAt(now)),
				now.Add(time.Duration(secondsToWait(b, now)) * time.Second)})
		}
	}
	return limits
}
