package httpapi

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi/connlimit"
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

func TestNoDomainTakesAllRequests(t *testing.T) {
	t.Parallel()
	b := newBudget("requests", 2, 100)
	fill := func(domain structs.DomainID) (n int) {
		for b.take(&Token{UserID: structs.UserID(fmt.Sprint(domain, n)), UserDomain: domain}, 1) == nil {
			n++
		}
		return n
	}
	require.Equal(t, []int{80, 16}, []int{fill("a"), fill("b")})
	admin := &Token{UserID: "root", UserDomain: "a", Roles: []string{"admin"}}
	require.NoError(t, b.take(admin, 1))
	admin.DomainID = "a"
	require.ErrorContains(t, b.take(admin, 1), "your domain")
}

// stalled calls read before it accepts the first bytes of a response.
type stalled struct {
	http.ResponseWriter
	read func()
}

func (s stalled) Write(b []byte) (int, error) {
	s.read()
	return len(b), nil
}

func TestUnreadResponsesAreLimited(t *testing.T) {
	t.Parallel()
	rule, large := Authenticated("test:large"), ok(strings.Repeat("x", chunkSize))
	h := newTestHandler(t, Options{}, compute(Route{Method: "GET", Path: "/large", Rule: rule, Handler: large},
		Route{Method: "DELETE", Path: "/large", Rule: rule, Handler: large},
		Route{Method: "GET", Path: "/small", Rule: rule, Handler: ok("x")}))
	h.(*handler).unread.perUser = chunkSize
	status := func(method, path string) int { return do(t, h, method, "/compute/v2.1"+path, "", member).StatusCode }

	var meanwhile []int
	r := httptest.NewRequest("GET", "/compute/v2.1/large", nil)
	r.Header.Set("X-Auth-Token", "member")
	h.ServeHTTP(stalled{httptest.NewRecorder(), func() {
		meanwhile = []int{status("GET", "/large"), status("GET", "/small"), status("DELETE", "/large")}
	}}, r)
	require.Equal(t, []int{429, 200, 200}, meanwhile)
	require.Equal(t, 200, status("GET", "/large"))
}

func TestWithheldBodyOfAnEndedRequestKeepsNobodyOut(t *testing.T) {
	t.Parallel()
	h := newTestHandler(t, Options{},
		compute(Route{Method: "POST", Path: "/x", Rule: Authenticated("test:withheld"), Handler: ok("x")}))
	ended := make(chan bool, 2)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r)
		ended <- true
	}))
	l := connlimit.New(s.Listener, connlimit.Limits{Total: 1, PerAddress: 1})
	s.Listener, s.Config.ConnContext = l, connlimit.WithConn
	s.Config.ConnState = l.Track
	s.Start()
	defer s.Close()

	c, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	_, err = io.WriteString(c, "POST /compute/v2.1/x HTTP/1.1\r\nHost: a\r\nX-Auth-Token: member\r\n"+
		"Content-Type: a/b\r\nContent-Length: 10\r\n\r\n")
	require.NoError(t, err)
	<-ended
	response, err := s.Client().Get(s.URL)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
}
