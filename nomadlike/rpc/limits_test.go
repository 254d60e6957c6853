package rpc

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMeasureAgreesWithTheEncoder(t *testing.T) {
	t.Parallel()
	check := func(v any, want int) {
		b, err := structs.Encode(v)
		require.NoError(t, err)
		size, elements := measure(b)
		require.EqualValues(t, want, elements, "%#x", b[0])
		require.EqualValues(t, len(b), size+elements, "%#x", b[0]) // each element has one byte
	}
	for _, v := range []any{nil, true, 1.5, float32(1.5), int64(1) << 40, time.Unix(1, 0), time.Unix(-1, 1)} {
		check(v, 0)
	}
	for _, n := range []int{3, 100, 200, 300, 70000} {
		for _, v := range []any{n, -n, uint(n), make([]byte, n), strings.Repeat("a", n)} {
			check(v, 0)
		}
		check(make([]bool, n), n)
	}
	m := map[int]bool{}
	for i := range 20 {
		m[i] = true
		check(m, 2*len(m))
	}
}

func TestFramesOfClientsAreLimited(t *testing.T) {
	t.Parallel()
	type lists [][]string
	ca := newAuthority(t)
	serverTLS, err := NewTLS(ca.issue(t, "server.r.kilonova"))
	require.NoError(t, err)
	clientTLS, err := NewTLS(ca.issue(t, "client.r.kilonova"))
	require.NoError(t, err)
	s, err := NewServer("127.0.0.1:0", serverTLS, hclog.NewNullLogger())
	require.NoError(t, err)
	server, client, addr := NewPool(serverTLS), NewPool(clientTLS), s.Addr().String()
	t.Cleanup(func() { server.Close(); client.Close(); s.Close() })
	Handle(s, "Echo", AnyAgent, func(_ context.Context, l *lists) (*lists, error) { return l, nil })
	Authorize(s, "Echo", func(context.Context, Identity, *lists) error { return nil })
	go s.Serve()

	full := lists{make([]string, maxElements)}
	_, err = Call[lists](t.Context(), client, addr, "Echo", &full)
	require.NoError(t, err)
	for _, l := range []lists{make(lists, maxElements+1), slices.Repeat(full, maxValues/maxElements)} {
		_, err = Call[lists](t.Context(), server, addr, "Echo", &l)
		require.NoError(t, err)
		_, err = Call[lists](t.Context(), client, addr, "Echo", &l)
		require.ErrorContains(t, err, "too many values")
		_, err = Call[lists](t.Context(), server.Clients(), addr, "Echo", &l)
		require.ErrorContains(t, err, "too many values", "in the reply")
	}
}
