package rpc

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/yamux"
	"github.com/stretchr/testify/require"
)

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestCallsShareAStream(t *testing.T) {
	t.Parallel()
	p := newPeer(t, false, nil)
	var writes atomic.Int64
	p.pool.SetDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dialTCP(ctx, addr)
		return countedConn{conn, &writes}, err
	})
	call := func(ctx context.Context, method string) error {
		_, err := Call[echo](ctx, p.pool, p.addr(), method, &echo{})
		return err
	}
	for range 50 {
		require.NoError(t, call(t.Context(), "Echo"))
		require.Error(t, call(t.Context(), "Fail"))
	}
	require.InDelta(t, 100, writes.Load(), 10, "a call is one packet")

	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-p.entered; cancel() }()
	require.Error(t, call(ctx, "Wait"))
	require.Eventually(t, func() bool { return p.canceled.Load() == 1 }, 10*time.Second, time.Millisecond)
	require.NoError(t, call(t.Context(), "Echo"), "the late answer must not reach the next call")
}

// An agent of an earlier version closes a stream after one call.
func TestStreamOfAnOldAgentIsNotReused(t *testing.T) {
	t.Parallel()
	here, there := net.Pipe()
	p := NewPool(nil)
	defer p.Close()
	p.SetDialer(func(context.Context, string) (net.Conn, error) { return here, nil })
	go func() {
		_, _ = there.Read(make([]byte, 1))
		s, _ := yamux.Server(there, nil)
		defer s.Close()
		for st, err := s.AcceptStream(); err == nil; st, err = s.AcceptStream() {
			r := bufio.NewReader(st)
			_, _ = fromServer.readFrame(r, &callHeader{}), fromServer.readFrame(r, &echo{})
			_, _ = writeFrames(st, &replyHeader{}, &echo{}), st.Close()
		}
	}()
	for range 3 {
		_, err := Call[echo](t.Context(), p, "old", "Echo", &echo{})
		require.NoError(t, err)
	}
}

// A server with many sessions splits a large answer into small frames, and the caller still gets all of it.
func TestAnswerInPieces(t *testing.T) {
	t.Parallel()
	p, text := newPeer(t, false, nil), strings.Repeat("0123456", largestPiece)
	p.s.sessions.Add(manySessions)
	got, err := Call[echo](t.Context(), p.pool, p.addr(), "Echo", &echo{Text: text})
	require.NoError(t, err)
	require.Equal(t, text, got.Text)

	p.s.sessions.Add(1)
	var writes atomic.Int64
	here, there := net.Pipe()
	defer here.Close()
	go func() { _, _ = io.Copy(io.Discard, there) }()
	_, err = io.WriteString(&replyWriter{p.s, &handler{}, &output{}, countedConn{here, &writes}}, text)
	require.NoError(t, err)
	require.EqualValues(t, 7, writes.Swap(0))

	p.s.sessions.Store(manySessions)
	_, err = io.WriteString(&replyWriter{p.s, &handler{}, &output{}, countedConn{here, &writes}}, text)
	require.NoError(t, err)
	require.EqualValues(t, 2, writes.Load(), "fewer sessions get larger pieces")
}

// sizedEcho has the encoding of an echo.
type sizedEcho echo

func (e *sizedEcho) Size() int { return len(e.Text) }

func TestStreamConvertsBetweenTypes(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 4 * smallBuffer, 2 * smallBuffer, 2} {
		sent := &sizedEcho{Text: strings.Repeat("x", size)}
		var local, remote echo
		var wire bytes.Buffer
		require.NoError(t, assign(&local, sent))
		require.NoError(t, writeFrames(&wire, sent))
		require.NoError(t, fromServer.readFrame(newReader(&wire), &remote))
		require.Equal(t, echo(*sent), local)
		require.Equal(t, local, remote)
	}
}
