package agent

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi/connlimit"
)

// pipes is a listener with in-memory connections, as testing/synctest needs them.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	select {
	case <-p.closed:
		return net.ErrClosed
	default:
		close(p.closed)
		return nil
	}
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p *pipes) dial() net.Conn {
	near, far := net.Pipe()
	p.conns <- far
	return near
}

// Idle and unused connections do not delay close. Running requests and those that arrive at the
// last moment get their response, and the contexts of streams end.
func TestHTTPEndsSoonAndLosesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
		h := &httpServer{listener: connlimit.New(l, connlimit.Limits{Total: 100, PerAddress: 100}),
			errs: make(chan error, 1)}
		mux := http.NewServeMux()
		mux.HandleFunc("/quick", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "done") })
		mux.HandleFunc("/work", func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(300 * time.Millisecond)
			_, _ = io.WriteString(w, "done")
		})
		h.serve(l, mux, hclog.NewNullLogger())

		ask := func(c net.Conn, path string) string {
			_, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")
			require.NoError(t, err)
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			require.NoError(t, err)
			body, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			return string(body)
		}
		idle, unused, late := l.dial(), l.dial(), l.dial()
		require.Equal(t, "done", ask(idle, "/quick"))
		answers := make(chan string, 2)
		worker := l.dial()
		go func() { answers <- ask(worker, "/work") }()
		go func() {
			time.Sleep(50 * time.Millisecond)
			answers <- ask(late, "/work")
		}()
		synctest.Wait()

		begun := time.Now()
		require.NoError(t, h.close())
		require.Less(t, time.Since(begun), 800*time.Millisecond)
		require.Equal(t, "done", <-answers)
		require.Equal(t, "done", <-answers)
		for _, c := range []net.Conn{idle, unused} {
			_, err := c.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		}
	})
}

// A stream ends when its context does; close cuts off one that ignores its context.
func TestHTTPEndsStreams(t *testing.T) {
	t.Parallel()
	for path, within := range map[string]time.Duration{"/stream": 1200 * time.Millisecond, "/deaf": 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			l := &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
			h := &httpServer{listener: connlimit.New(l, connlimit.Limits{Total: 100, PerAddress: 100}),
				errs: make(chan error, 1)}
			release := make(chan struct{})
			mux := http.NewServeMux()
			mux.HandleFunc("/stream", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
			mux.HandleFunc("/deaf", func(http.ResponseWriter, *http.Request) { <-release })
			h.serve(l, mux, hclog.NewNullLogger())
			c := l.dial()
			_, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")
			require.NoError(t, err)
			go func() { _, _ = io.Copy(io.Discard, c) }()
			synctest.Wait()
			begun := time.Now()
			err = h.close()
			require.Equal(t, path == "/deaf", err != nil, "%v", err)
			require.Less(t, time.Since(begun), within)
			close(release)
		})
	}
}

// The options of the Compute API have the values of the configuration.
func TestComputeOptions(t *testing.T) {
	t.Parallel()
	options := func(server string) compute.Options {
		text := "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n" + server + "\n}\n"
		set, flags := config.NewFlagSet()
		require.NoError(t, set.Parse([]string{
			"-config", configtest.WriteFile(t, configtest.FixtureDir(t), "a.hcl", text)}))
		conf, err := config.Load(*flags)
		require.NoError(t, err)
		return computeOptions(&conf.Server)
	}
	consoles := compute.Consoles{BuiltIn: true, TokenTTL: 10 * time.Minute, SessionTTL: 8 * time.Hour}
	limits := config.Default().Server.Image.Limits()
	require.Equal(t, compute.Options{ResizeToSameHost: true, Consoles: consoles, ImageLimits: limits}, options(""))
	require.Equal(t, compute.Options{OffloadAfter: time.Hour, ReclaimAfter: time.Minute, Consoles: consoles,
		ImageLimits: limits},
		options("  shelved_offload_after = \"1h\"\n  reclaim_interval = \"1m\"\n  scheduler {\n    "+
			"resize_to_same_host = false\n  }"))
	require.Equal(t, compute.Consoles{BuiltIn: true, SessionTTL: 8 * time.Hour,
		VNCURL: "https://c/v", SPICEURL: "https://c/s", SPICEDirectURL: "https://c/d",
		SerialURL: "wss://c/", MKSURL: "https://c/m", TokenTTL: time.Hour},
		options("  consoles {\n    vnc_url = \"https://c/v\"\n    spice_url = \"https://c/s\"\n    "+
			"spice_direct_url = \"https://c/d\"\n    serial_url = \"wss://c/\"\n"+
			"    mks_url = \"https://c/m\"\n    token_ttl = \"1h\"\n  }").Consoles)
	require.Equal(t, "east", options("  scheduler {\n    default_schedule_zone = \"east\"\n  }").DefaultZone)
	require.EqualValues(t, 7, options("  image {\n    image_count_total = 7\n  }").ImageLimits["image_count_total"])
	for _, never := range []string{"never", "-1"} {
		require.Negative(t, options("  shelved_offload_after = \""+never+"\"").OffloadAfter)
	}
}
