//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// newLoadFleet starts a cluster whose hosts outlast the restarts of servers on a busy machine.
func newLoadFleet(t *testing.T, each func(*agent)) *fleet {
	return fleetSpec{clients: 2, lease: 2 * time.Minute, each: each,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return "" }}.start(t)
}

// load creates instances through all servers, and deletes most of them again.
type load struct {
	*fleet
	stop                func()
	created             atomic.Int64
	kept, deleted, lost []string // as acknowledged; read them only after stop
}

func (f *fleet) startLoad() *load {
	image, flavor := f.prepare(f.cloud, []byte("image data"))
	_, err := f.cloud.send(http.MethodPut, f.cloud.compute.Endpoint+"os-quota-class-sets/default",
		`{"quota_class_set": {"instances": -1, "cores": -1}}`)
	require.NoError(f.t, err)
	body := fmt.Sprintf(`{"server": {"name": "load", "imageRef": %q, "flavorRef": %q, "networks": "none"}}`,
		image, flavor)
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	l := &load{fleet: f, stop: func() { cancel(); wg.Wait() }}
	f.t.Cleanup(l.stop)
	wg.Go(func() {
		for i, tick := 0, time.Tick(100*time.Millisecond); ctx.Err() == nil; i++ {
			l.step(f.servers[i%len(f.servers)].url()+"/compute/v2.1/servers", body)
			<-tick
		}
	})
	return l
}

func (l *load) step(url, body string) {
	var created struct{ Server struct{ ID string } }
	if b, err := l.cloud.send(http.MethodPost, url, body); err != nil || json.Unmarshal(b, &created) != nil {
		return
	}
	l.created.Add(1)
	if l.kept = append(l.kept, created.Server.ID); len(l.kept) > 20 {
		if _, err := l.cloud.send(http.MethodDelete, url+"/"+l.kept[0], ""); err == nil {
			l.deleted = append(l.deleted, l.kept[0])
		} else if strings.Contains(err.Error(), "itemNotFound") {
			l.lost = append(l.lost, l.kept[0])
		}
		l.kept = l.kept[1:]
	}
}

// advance waits until ten more instances were created.
func (l *load) advance() {
	l.t.Helper()
	want := l.created.Load() + 10
	require.Eventually(l.t, func() bool { return l.created.Load() >= want }, 3*time.Minute, 10*time.Millisecond)
}

// finish stops the load, and waits until server a shows the results of all acknowledged requests.
func (l *load) finish(a *agent) {
	l.t.Helper()
	l.stop()
	require.Empty(l.t, l.lost, "acknowledged instances were not found")
	c := login(l.t, a.url(), "admin", l.password, "admin")
	waitStatus(l.t, c, 3*time.Minute, "ACTIVE", l.kept...)
	eventually(l.t, 3*time.Minute, "the deletes", func() error {
		list, err := c.send(http.MethodGet, c.compute.Endpoint+"servers", "")
		for _, id := range l.deleted {
			if strings.Contains(string(list), id) {
				return fmt.Errorf("%s exists", id)
			}
		}
		return err
	})
}

func (f *fleet) awaitHealth(a *agent) {
	f.t.Helper()
	eventually(f.t, 2*time.Minute, a.name+" is healthy", func() error {
		return f.cloud.get(a.url()+"/v1/agent/health", new(any))
	})
}

// operate repeats a command of the administrator until it succeeds, and returns its output.
func (f *fleet) operate(a *agent, command string) string {
	f.t.Helper()
	var out []byte
	eventually(f.t, 2*time.Minute, command, func() (err error) {
		if out, err = f.adminCommand(a, strings.Fields(command)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return string(out)
}
