package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/notification"
)

// inbox is the sink of all servers in a test's cluster. It records the notifications in order.
type inbox struct {
	mu    sync.Mutex
	taken []notification.Notification
}

func (i *inbox) Name() string { return "test.inbox" }
func (i *inbox) Close()       {}
func (i *inbox) Deliver(ctx context.Context, n *notification.Notification) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.taken = append(i.taken, *n)
	return ctx.Err()
}

// names returns the names of the keypairs in the order of their first notification. Repeated
// notifications must be equal.
func (i *inbox) names(t testing.TB) (names []string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	seen := map[string]string{}
	for _, n := range i.taken {
		text, err := n.Bytes()
		require.NoError(t, err)
		if first, again := seen[n.MessageID]; again {
			require.Equal(t, first, string(text))
			continue
		}
		seen[n.MessageID] = string(text)
		names = append(names, n.Payload["nova_object.data"].(map[string]any)["name"].(string))
	}
	return names
}

// Leaders are stopped one after the other while keypairs are created. The sink must receive every
// notification in order, and repeated ones with the same id and the same bytes.
func TestNotificationsSurviveLeaders(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	in := &inbox{}
	o := options{duties: func() []Duty {
		r := notification.NewRunner(notification.Config{
			Logger: hclog.NewNullLogger(), CursorEvery: 20 * time.Millisecond,
			Routes: []notification.Route{{Sink: in, Events: []string{"keypair.import.end"}}}})
		return []Duty{{Name: "notifications", Start: func(ctx context.Context, l Lead) (func(), error) {
			return r.Start(ctx, l), nil
		}}}
	}}
	c := newClusterWith(t, 3, o)
	first := c.leader()
	require.Eventually(t, func() bool { return settings.GetNotificationCursor(first.Stale(), "test.inbox") != nil },
		testwait.Timeout, 5*time.Millisecond, "no cursor at the start")
	var want []string
	make := func(n int) {
		for range n {
			name := fmt.Sprintf("key-%03d", len(want))
			want = append(want, name)
			_, err := instances.KeypairCreate.Propose(testContext(t), c.leader(), &instances.KeypairCreateRequest{
				Keypair: instances.Keypair{UserID: structs.UserID(name), Name: name,
					Type: "ssh", PublicKey: "k", Fingerprint: "f", CreatedAt: now()}})
			require.NoError(t, err)
		}
	}
	told := func() {
		t.Helper()
		require.Eventually(t, func() bool { return slices.Equal(want, in.names(t)) }, testwait.Timeout,
			10*time.Millisecond, "not all were told")
	}
	for range 3 {
		make(15)
		l := c.leader()
		l.stop()
		make(15)
		l.startWith(o, c.join())
		told()
	}
	require.Eventually(t, func() bool {
		l := c.leader()
		for _, d := range l.Cluster().Duties {
			if d.Name == "notifications" {
				return d.Running
			}
		}
		return false
	}, testwait.Timeout, 10*time.Millisecond, "operators do not see the duty")
	c.requireEqualStates()
}

// kept is a sink that records the notifications instance.exists.
type kept struct {
	mu  sync.Mutex
	ids map[string]int // message ids by instance and period, with how often they came
}

func (k *kept) Name() string { return "test.kept" }
func (k *kept) Close()       {}
func (k *kept) Deliver(ctx context.Context, n *notification.Notification) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ids[n.MessageID]++
	return ctx.Err()
}

// Leaders are stopped around the end of a period. Only one of them may report the period.
func TestUsageAuditSurvivesLeaders(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	sink := &kept{ids: map[string]int{}}
	var over atomic.Bool
	o := options{ttl: time.Hour, duties: func() []Duty {
		r := notification.NewRunner(notification.Config{
			Logger: hclog.NewNullLogger(), CursorEvery: 10 * time.Millisecond,
			Routes: []notification.Route{{Sink: sink, Events: []string{"instance.exists"}}}})
		a := notification.NewAuditor(notification.AuditConfig{Period: instances.UsagePeriod{Unit: instances.UsageYear},
			Every: 2 * time.Millisecond,
			Now: func() time.Time {
				if over.Load() {
					return time.Now().AddDate(1, 0, 0)
				}
				return time.Now()
			}})
		return []Duty{{Name: "notifications", Start: func(ctx context.Context, l Lead) (func(), error) {
			return r.Start(ctx, l), nil
		}},
			{Name: "usage-audit", Start: func(ctx context.Context, l Lead) (func(), error) {
				return a.Start(ctx, l), nil
			}}}
	}}
	c := newClusterWith(t, 3, o)
	l := c.leader()
	unlimited(t, l)
	h := c.host("h")
	require.Eventually(t, func() bool { return instances.GetHost(l.Stale(), h.id) != nil }, testwait.Timeout,
		2*time.Millisecond, "the host does not register")
	ids, err := commands.InstanceCreate.Propose(testContext(t), l, createRequest(20))
	require.NoError(t, err)
	c.waitActive(ids)
	over.Store(true)
	told := func() bool {
		sink.mu.Lock()
		defer sink.mu.Unlock()
		return len(sink.ids) == len(ids)
	}
	for range 3 {
		l = c.leader()
		l.stop()
		require.Eventually(t, told, testwait.Timeout, 5*time.Millisecond, "the period was not reported")
		l.startWith(o, c.join())
	}
	r := c.leader().Stale()
	runs := 0
	for a := range instances.UsageAudits(r) {
		if a.Count > 0 {
			runs++
		}
	}
	require.Equal(t, 1, runs, "want one run, because there is one host")
	require.True(t, told(), "the period was reported again")
	c.requireEqualStates()
}
