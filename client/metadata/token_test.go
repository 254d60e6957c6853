package metadata

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/ipv4"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const ttl = "X-aws-ec2-metadata-token-ttl-seconds"

func with(pairs ...string) func(*http.Request) {
	return func(r *http.Request) {
		for i := 0; i < len(pairs); i += 2 {
			r.Header.Set(pairs[i], pairs[i+1])
		}
	}
}

func TestTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.guest.Options = instances.MetadataOptions{TokensRequired: true, Key: []byte("key")}
		put := func(pairs ...string) (int, string) {
			w := ask(h.service(nil).Handler("net"), "PUT", "/latest/api/token", "", with(pairs...))
			return w.Code, w.Body.String()
		}
		get := func(path string, token ...string) int { // each from an agent that has restarted
			return ask(h.service(nil).Handler("net"), "GET", path, "", func(r *http.Request) {
				if token != nil {
					r.Header.Set("X-aws-ec2-metadata-token", token[0])
				}
			}).Code
		}
		for _, seconds := range []string{"", "0", "21601", "x"} {
			status, _ := put(ttl, seconds)
			require.Equal(t, 400, status, seconds)
		}
		status, _ := put(ttl, "60", "X-Forwarded-For", "10.0.0.9")
		require.Equal(t, 403, status)
		require.Equal(t, 405, get("/latest/api/token"))
		_, token := put(ttl, "60")
		other := guestdata.Guest{ID: "i-2", Options: h.guest.Options}
		for _, path := range []string{"/latest/user-data", "/openstack/latest/user_data", "/ec2/2009-04-04/user-data"} {
			require.Equal(t, []int{200, 401, 401, 401, 401}, []int{get(path, token), get(path), get(path, ""),
				get(path, token+"A"), get(path, other.Token(time.Now().Add(time.Hour)))}, path)
		}
		require.Equal(t, 404, get("/latest/meta-data/iam/", token))
		h.guest.Options.Disabled = true
		status, _ = put(ttl, "60")
		require.Equal(t, []int{403, 403}, []int{status, get("/openstack/latest/user_data", token)})
		h.guest.Options.Disabled, h.guest.Options.TokensRequired = false, false
		time.Sleep(time.Minute)
		require.Equal(t, []int{401, 200}, []int{get("/latest/user-data", token), get("/latest/user-data")})
	})
}

func TestIPv6CanBeDisabled(t *testing.T) {
	t.Parallel()
	for disabled, want := range map[bool]int{false: 200, true: 403} {
		find := func(context.Context, structs.NetworkID, netip.Addr) (*guestdata.Guest, error) {
			return &guestdata.Guest{Options: instances.MetadataOptions{NoIPv6: disabled}}, nil
		}
		handler := New(Config{Find: find, Log: newHost().logger()}).Handler("net")
		overIPv6 := func(r *http.Request) { r.RemoteAddr = "[fe80::5%eth0]:40000" }
		require.Equal(t, want, ask(handler, "GET", "/latest/meta-data/", "", overIPv6).Code)
		require.Equal(t, 200, ask(handler, "GET", "/latest/meta-data/", "", nil).Code)
	}
}

func TestHopLimit(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	find := func(context.Context, structs.NetworkID, netip.Addr) (*guestdata.Guest, error) {
		return &guestdata.Guest{Options: instances.MetadataOptions{HopLimit: 3}}, nil
	}
	server, hops := New(Config{Find: find, Log: newHost().logger()}).Server("net"), make(chan int, 1)
	handler := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r)
		n, _ := ipv4.NewConn(r.Context().Value(connKey{}).(net.Conn)).TTL()
		hops <- n
	})
	go server.Serve(l)
	defer server.Close()
	r, err := http.NewRequest("PUT", "http://"+l.Addr().String()+"/latest/api/token", nil)
	require.NoError(t, err)
	r.Header.Set(ttl, "1")
	response, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	require.NotEmpty(t, readAll(t, response.Body))
	require.True(t, response.Close)
	require.Equal(t, 3, <-hops)
}
