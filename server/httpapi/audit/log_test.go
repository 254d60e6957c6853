package audit

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/server/notification"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t *testing.T, dir string, sinks ...Sink) *Log {
	l, err := Open(Options{Server: "s1", Directory: dir, MaxFileMiB: 1, MaxFiles: 2, Sinks: sinks,
		Logger: hclog.NewNullLogger()})
	require.NoError(t, err)
	t.Cleanup(l.Close)
	return l
}

func TestUsersDisplaceNoChangeOfAnAdministrator(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := open(t, dir)
	l.Write(&Record{Path: "/first", Result: Done, ByAdministrator: true})
	for range 5000 {
		l.Write(&Record{Path: strings.Repeat("x", 1000), Result: Refused, ByAdministrator: true})
		l.Write(&Record{Path: strings.Repeat("x", 1000), Result: Done})
	}
	l.Close()
	open(t, dir).Write(&Record{Path: "/second", Result: Failed, ByAdministrator: true})

	files, err := filepath.Glob(filepath.Join(dir, "refusals.log*"))
	require.NoError(t, err)
	require.Len(t, files, 3)
	for _, name := range files {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.LessOrEqual(t, info.Size(), int64(1<<20))
		require.Equal(t, os.FileMode(0o600), info.Mode())
	}
	text, err := os.ReadFile(filepath.Join(dir, "changes.log"))
	require.NoError(t, err)
	require.Regexp(t, `^\{.*"server":"s1".*/first.*\}\n\{.*/second.*\}\n$`, string(text))
}

func TestWebhookIsSignedAndRetried(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	got := make(chan []Record, 1)
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var records []Record
		if calls.Add(1) == 1 || json.Unmarshal(body, &records) != nil ||
			r.Header.Get(notification.HeaderSignature) != "sha256="+notification.Sign([]byte("key"), body) {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		got <- records
	}))
	t.Cleanup(hook.Close)
	open(t, "", NewWebhook(hook.URL, "key")).Write(&Record{Path: "/one"})
	require.Equal(t, "/one", (<-got)[0].Path)
}

func TestSyslog(t *testing.T) {
	t.Parallel()
	daemon, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer daemon.Close()
	sink, err := NewSyslog("tcp://" + daemon.Addr().String())
	require.NoError(t, err)
	open(t, "", sink).Write(&Record{Path: "/a\n<0>forged"})
	conn, err := daemon.Accept()
	require.NoError(t, err)
	defer conn.Close()
	line, err := bufio.NewReader(conn).ReadString('\n')
	require.NoError(t, err)
	require.Regexp(t, `^<85>\w+ +\d+ [\d:]+ kilonova-audit: \{.*forged.*\}\n$`, line)

	for _, wrong := range []string{"logs:514", "tcp://logs", "tcp://logs:99999"} {
		_, err = NewSyslog(wrong)
		require.ErrorContains(t, err, "want udp://")
	}
}

// outage is a sink that fails until it is repaired.
type outage struct {
	repaired atomic.Bool
	got      []string
}

func (*outage) Name() string { return "outage" }
func (*outage) Close()       {}

func (o *outage) Send(_ context.Context, records [][]byte) error {
	if !o.repaired.Load() {
		return errors.New("unreachable")
	}
	for _, r := range records {
		o.got = append(o.got, string(r))
	}
	return nil
}

func TestOutageLosesRefusalsFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sink := &outage{}
		l := open(t, "", sink)
		l.Write(&Record{Result: Refused})
		synctest.Wait()
		for range maxQueued + 7 {
			l.Write(&Record{Result: Refused})
		}
		l.Write(&Record{Path: "/change", Result: Done})
		sink.repaired.Store(true)
		l.Close()
		require.Equal(t, 7.0, testutil.ToFloat64(l.Collector()))
		require.Len(t, sink.got, maxQueued+2)
		require.Contains(t, strings.Join(sink.got[:3], ""), "/change")
	})
}

func TestSyslogNoticesARestartBeforeItWrites(t *testing.T) {
	t.Parallel()
	daemon, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer daemon.Close()
	sink := &syslog{network: "tcp", address: daemon.Addr().String()}
	defer sink.Close()
	require.NoError(t, sink.Send(t.Context(), nil))
	first := sink.conn
	require.False(t, closedByPeer(first))
	conn, err := daemon.Accept()
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	require.Eventually(t, func() bool {
		return sink.Send(t.Context(), nil) == nil && sink.conn != first
	}, time.Minute, time.Millisecond)
}

func TestFileFollowsItsName(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "audit")
	l, path := open(t, dir), filepath.Join(dir, "users.log")
	for name, disturb := range map[string]func() error{
		"deleted":  func() error { return os.RemoveAll(dir) },
		"replaced": func() error { return errors.Join(os.Rename(path, path+".old"), os.WriteFile(path, nil, 0o600)) },
	} {
		require.NoError(t, disturb())
		l.Write(&Record{Path: name, Result: Done})
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Contains(t, string(text), name)
	}
}

func TestFailedRotationKeepsOldFiles(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log")
	require.NoError(t, os.WriteFile(path+".1", []byte("old"), 0o600))
	require.NoError(t, os.MkdirAll(filepath.Join(path+".0", "in the way"), 0o700))
	f := &file{path: path, maxBytes: 1, keep: 2}
	defer f.close()
	for range 5 {
		require.NoError(t, f.write([]byte("line")))
	}
	require.FileExists(t, path+".1")
}

func TestNamesCannotControlATerminal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := open(t, dir)
	l.Write(&Record{Result: Refused, Caller: &Caller{UserName: "é\x1b\u009b\u202e\u2066\x7f"}})
	l.Close()
	text, err := os.ReadFile(filepath.Join(dir, "refusals.log"))
	require.NoError(t, err)
	require.Contains(t, string(text), `"é\u001b\u009b\u202e\u2066\u007f"`)
}
