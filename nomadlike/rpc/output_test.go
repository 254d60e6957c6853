package rpc

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// packets records writes, or fails them with err.
type packets struct {
	mu   sync.Mutex
	list [][]byte
	err  error
}

func (p *packets) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.list = append(p.list, slices.Clone(b))
	return len(b), p.err
}

func (p *packets) sent() [][]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.list
}

// frameWriter writes data frames as yamux does.
type frameWriter struct{ w io.Writer }

func (f frameWriter) Write(data []byte) (int, error) {
	if _, err := f.w.Write(binary.BigEndian.AppendUint32(make([]byte, 8), uint32(len(data)))); err != nil {
		return 0, err
	}
	return f.w.Write(data)
}

// writerOf returns the writer for the method "Watch", which allows a delay, or for "Read".
func writerOf(method string, sessions int64, out *output) *replyWriter {
	s := &Server{methods: map[string]*handler{"Watch": {}, "Read": {}}}
	s.AllowDelay("Watch")
	s.sessions.Store(sessions)
	return &replyWriter{s, s.methods[method], out, frameWriter{out}}
}

func TestOtherMethodsEndTheDelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn := &packets{}
		out := &output{conn: conn}
		for _, method := range []string{"Watch", "Read"} {
			require.NoError(t, writeFrames(writerOf(method, manySessions+1, out), &echo{Text: method}))
		}
		synctest.Wait()
		require.Contains(t, string(slices.Concat(conn.sent()...)), "Read")
	})
}

func TestOnlyLargeServersDelayAllowedMethods(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sessions      int64
		method        string
		atOnce, inAll int
	}{{manySessions, "Watch", 3, 3}, {manySessions + 1, "Read", 3, 3}, {manySessions + 1, "Watch", 0, 1}} {
		synctest.Test(t, func(t *testing.T) {
			conn := &packets{}
			out := &output{conn: conn}
			w := writerOf(c.method, c.sessions, out)
			for range 3 {
				require.NoError(t, writeFrames(w, &part{}, &echo{}))
			}
			require.Len(t, conn.sent(), c.atOnce, "%+v", c)
			time.Sleep(2 * corkTime)
			require.Len(t, conn.sent(), c.inAll, "%+v", c)
		})
	}
}

func TestOutputKeepsOrderAndHoldsLittle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		source := rand.NewChaCha8([32]byte{})
		random := rand.New(source)
		for range 100 {
			conn, want := &packets{}, &bytes.Buffer{}
			out := &output{conn: conn}
			for range 10 {
				if random.IntN(2) == 0 {
					out.cork()
				}
				data := make([]byte, []int{1, 12, 5000, largestJoined - 13, largestJoined + 1}[random.IntN(5)])
				_, _ = source.Read(data)
				_, err := frameWriter{io.MultiWriter(out, want)}.Write(data)
				require.NoError(t, err)
				require.Less(t, want.Len()-len(slices.Concat(conn.sent()...)), largestJoined)
				time.Sleep(time.Duration(random.Int64N(int64(corkTime / 2))))
			}
			time.Sleep(2 * corkTime)
			require.Equal(t, want.Bytes(), slices.Concat(conn.sent()...))
		}
	})
}

func TestFailedDelayedWriteIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn, failed := &packets{err: io.ErrClosedPipe}, make(chan struct{})
		out := &output{conn: conn, failed: func() { close(failed) }}
		out.cork()
		require.NoError(t, writeFrames(frameWriter{out}, &echo{}))
		<-failed
		require.ErrorIs(t, writeFrames(frameWriter{out}, &echo{}), io.ErrClosedPipe)
		require.Len(t, conn.sent(), 1, "nothing may follow the lost bytes")
	})
}

func TestDelayedAnswersArrive(t *testing.T) {
	t.Parallel()
	p := newPeer(t, false, nil)
	p.s.AllowDelay("Echo")
	p.s.sessions.Add(manySessions)
	for _, size := range []int{1, largestPiece, 1 << 20} {
		text := string(bytes.Repeat([]byte{'a'}, size))
		got, err := Call[echo](t.Context(), p.pool, p.addr(), "Echo", &echo{Text: text})
		require.NoError(t, err)
		require.Equal(t, text, got.Text)
	}
}
