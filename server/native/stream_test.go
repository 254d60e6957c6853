package native

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// lineReader reads a stream's lines.
type lineReader struct {
	t    *testing.T
	resp *http.Response
	scan *bufio.Scanner
	all  strings.Builder
}

func (w *world) open(path, token string) (*lineReader, context.CancelFunc) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Second)
	w.t.Cleanup(cancel)
	resp := w.request(ctx, "GET", path, token, "")
	require.Equal(w.t, 200, resp.StatusCode)
	s := bufio.NewScanner(resp.Body)
	s.Buffer(nil, 1<<20)
	return &lineReader{t: w.t, resp: resp, scan: s}, cancel
}

type anyLine struct {
	Index  uint64
	Events []struct {
		Table   string
		Deleted bool
		Entity  map[string]any
	}
	Error *streamError
}

// next skips heartbeats and returns the next line; ok is false at the end of the stream.
func (l *lineReader) next() (line anyLine, ok bool) {
	for l.scan.Scan() {
		l.all.WriteString(l.scan.Text() + "\n")
		line = anyLine{}
		require.NoError(l.t, json.Unmarshal(l.scan.Bytes(), &line))
		if line.Index != 0 || line.Error != nil {
			return line, true
		}
	}
	return anyLine{}, false
}

// until reads lines until the instance with the name is active.
func (l *lineReader) until(name string) {
	for {
		line, ok := l.next()
		require.True(l.t, ok, "the stream ended before %s", name)
		for _, e := range line.Events {
			if e.Table == "instances" && e.Entity["name"] == name && e.Entity["vm_state"] == "active" {
				return
			}
		}
	}
}

// TestStreamShowsOwnProject: users see the instances and operations of their project, but no hosts.
// The stream has no secrets, even for administrators.
func TestStreamShowsOwnProject(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	user, _ := w.open("/event/stream", "p1")
	admin, _ := w.open("/event/stream?all_projects=true", "admin")
	hosts, _ := w.open("/event/stream?table=hosts&index=0", "admin")
	w.secrets()
	other := w.create("p2", "other")
	w.core.Drive(nil)
	w.create("p1", "mine")
	w.core.Drive(nil)
	user.until("mine")
	admin.until("mine")
	line, ok := hosts.next()
	require.True(t, ok)
	assert.Equal(t, "hosts", line.Events[0].Table)
	seen := user.all.String()
	assert.NotContains(t, seen, string(other))
	assert.NotContains(t, seen, "node1")
	assert.NotContains(t, seen, `"table":"hosts"`)
	assert.Contains(t, seen, `"table":"operations"`)
	assert.Contains(t, admin.all.String(), string(other))
	assert.Contains(t, admin.all.String(), `"table":"claims"`)
	for _, s := range forbidden {
		assert.NotContains(t, seen+admin.all.String()+hosts.all.String(), s)
	}
}

// TestStreamHeartbeats: an idle stream sends a heartbeat at once, and then at regular intervals.
func TestStreamHeartbeats(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, cancel := w.open("/event/stream", "p1")
	for range 3 {
		require.True(t, l.scan.Scan())
		assert.Regexp(t, `^{"bookmark":\d+}$`, l.scan.Text())
	}
	cancel()
}

// TestStreamEndsWithToken: the stream ends when its token is revoked.
func TestStreamEndsWithToken(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.open("/event/stream", "p1")
	w.auth.off.Store(true)
	line, ok := l.next()
	require.True(t, ok)
	assert.Equal(t, "unauthorized", line.Error.Kind)
	_, ok = l.next()
	assert.False(t, ok)
}

// The heartbeats of a server that is cut off would look like those of an idle cluster.
func TestStreamEndsWhenCutOff(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.open("/event/stream", "p1")
	w.core.FailReads(structs.Errorf(structs.KindUnavailable, "there is no leader"))
	line, ok := l.next()
	require.True(t, ok)
	assert.Equal(t, "unavailable", line.Error.Kind)
	_, ok = l.next()
	assert.False(t, ok)
}

// TestStreamGap: a stream from an index whose changes are no longer available is refused.
func TestStreamGap(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for i := range 4200 { // the broker keeps 4096 events
		h := w.host.Copy()
		h.Attributes = map[string]string{"n": fmt.Sprint(i)}
		_, err := commands.HostRegister.Propose(t.Context(), w.core, &instances.HostRegisterRequest{Host: *h, Now: 1})
		require.NoError(t, err)
	}
	resp := w.request(t.Context(), "GET", "/event/stream?index=1", "p1", "")
	assert.Equal(t, 409, resp.StatusCode)
}

// TestStreamNotifications: a stream of the table notifications has Nova's versioned notifications:
// for users those of their project without host names, for administrators all.
func TestStreamNotifications(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	user, _ := w.open("/event/stream?table=notifications&index=0", "p1")
	other, _ := w.open("/event/stream?table=notifications", "p2")
	own, _ := w.open("/event/stream?table=notifications&index=0", "admin")
	admin, _ := w.open("/event/stream?table=notifications,instances&all_projects=true&index=0", "admin")
	plain, _ := w.open("/event/stream", "p1")
	mine := w.create("p1", "mine")
	w.core.Drive(nil)
	theirs := w.create("p2", "theirs")
	w.core.Drive(nil)
	until := func(l *lineReader, id structs.InstanceID) {
		t.Helper()
		for {
			line, ok := l.next()
			require.True(t, ok, "the stream ended")
			for _, e := range line.Events {
				if e.Table == "notifications" && e.Entity["event_type"] == "instance.create.end" &&
					strings.Contains(fmt.Sprint(e.Entity), string(id)) {
					return
				}
			}
		}
	}
	until(user, mine)
	until(other, theirs)
	until(own, mine)
	until(admin, theirs)
	plain.until("mine")
	assert.Contains(t, user.all.String(), `"publisher_id":"nova-compute:kilonova"`)
	assert.NotContains(t, user.all.String(), "node1")
	assert.NotContains(t, user.all.String(), string(theirs))
	assert.NotContains(t, user.all.String(), `"table":"instances"`)
	assert.NotContains(t, other.all.String(), string(mine))
	assert.Contains(t, own.all.String(), "service.create")
	assert.Contains(t, own.all.String(), `"host":"node1"`)
	assert.Contains(t, admin.all.String(), string(mine))
	assert.Contains(t, admin.all.String(), `"table":"instances"`)
	assert.NotContains(t, plain.all.String(), "nova_object")
	for _, s := range []string{userData, "ssh-secret-key"} {
		assert.NotContains(t, user.all.String()+admin.all.String(), s)
	}
	status, text, _ := w.get("/event/stream?table=nonsense", "p1")
	assert.Equal(t, 400, status)
	assert.Contains(t, text, "notifications")
}

// A stream that has seen nothing continues from its bookmark after its first index has left the history.
func TestStreamBookmark(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	begun := w.core.Stale().Index()
	l, _ := w.open("/event/stream?table=instances", "p1")
	var line struct{ Bookmark uint64 }
	for range 50 {
		w.core.Write(func(tx *state.Txn) {
			for range 100 {
				instances.PutInstance(tx, &instances.Instance{ID: "foreign", ProjectID: "p2"})
			}
		})
		for line.Bookmark < w.core.Stale().Index() {
			require.True(t, l.scan.Scan())
			require.NoError(t, json.Unmarshal(l.scan.Bytes(), &line))
		}
	}
	status, _, _ := w.get(fmt.Sprint("/event/stream?table=instances&index=", begun), "p1")
	require.Equal(t, 409, status)
	w.open(fmt.Sprint("/event/stream?table=instances&index=", line.Bookmark), "p1")
	w.open(fmt.Sprint("/event/stream?table=volumes&index=", begun), "p1")
}

// A stream of notifications is woken by the changes of all projects.
func TestBookmarksWhileOthersAreBusy(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.open("/event/stream?table=notifications", "p1")
	begun, ended := w.core.Stale().Index(), make(chan struct{})
	ctx, stop := context.WithCancel(t.Context())
	defer func() { stop(); <-ended }()
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			w.core.Write(func(tx *state.Txn) {
				instances.PutInstance(tx, &instances.Instance{ID: "foreign", ProjectID: "p2"})
			})
			time.Sleep(100 * time.Microsecond) // limits the rate
		}
	}()
	for line := (struct{ Bookmark uint64 }{}); line.Bookmark <= begun; {
		require.True(t, l.scan.Scan())
		require.NoError(t, json.Unmarshal(l.scan.Bytes(), &line))
	}
}
