package notification

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// failing is a core that loses leadership after the given number of proposals.
type failing struct {
	*coretest.Core
	mu   sync.Mutex
	left int
}

func (f *failing) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.left == 0 {
		return 0, nil, errors.New("this server does not lead")
	}
	f.left--
	return f.Core.Propose(ctx, typ, body)
}

// clock returns the same time until it is set.
type clock struct {
	mu sync.Mutex
	at time.Time
}

func (c *clock) now() time.Time   { c.mu.Lock(); defer c.mu.Unlock(); return c.at }
func (c *clock) set(to time.Time) { c.mu.Lock(); defer c.mu.Unlock(); c.at = to }

// existing returns the instances that instance.exists reported.
func (w *harness) existing() (list []string) {
	w.collect()
	for _, n := range w.sent {
		if n.EventType == "instance.exists" {
			list = append(list, n.Payload[keyData].(map[string]any)["uuid"].(string))
		}
	}
	return list
}

// TestAuditResumesOnNextLeader: each period is reported once, host by host. If the leader fails
// during the audit, the next one reports the remaining hosts.
func TestAuditResumesOnNextLeader(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.settings.NotifyOnStateChange = NoUpdates
	for _, name := range []string{"compute", "h-1", "h-2", "h-3"} {
		w.core.AddHost(name)
	}
	for i := range 40 {
		w.core.AddHost("more-" + string(rune('A'+i)))
	}
	w.core.Clock = func() time.Time { return time.Date(2026, 3, 1, 9, 30, 0, 0, time.UTC) }
	w.script("create create create delete")
	w.sent = nil
	at := &clock{at: time.Date(2026, 3, 1, 10, 0, 0, 0, time.UTC)}
	auditor := func() *Auditor {
		return NewAuditor(AuditConfig{Period: instances.UsagePeriod{Unit: instances.UsageHour},
			Every: time.Millisecond, Now: at.now})
	}
	done := func() bool {
		begin, end := auditor().last()
		return instances.GetUsageAudit(w.core.Stale(), begin, end, "") != nil
	}
	lead := func(core duty.Lead) func() {
		stop := sync.OnceFunc(auditor().Start(t.Context(), core))
		t.Cleanup(stop)
		return stop
	}
	stop := lead(w.core)
	eventually(t, done, "the last period is not audited")
	require.Empty(t, w.existing(), "no instance existed in that period")
	stop()
	at.set(at.now().Add(time.Nanosecond)) // the period that contains the instances has ended
	require.False(t, done())
	begin, end := auditor().last()
	require.Equal(t, begin, auditor().UnreportedSince(w.core.Stale(), 0))
	stop = lead(&failing{Core: w.core, left: 1}) // enough for one batch
	part := func() (n int) {
		for range instances.UsageAuditsOf(w.core.Stale(), begin, end) {
			n++
		}
		return n
	}
	eventually(t, func() bool { return part() == auditBatch }, "the first batch is missing")
	stop()
	stop = lead(w.core)
	eventually(t, done, "the remaining hosts are missing")
	require.Equal(t, end, auditor().UnreportedSince(w.core.Stale(), 0))
	require.Equal(t, 45, part())
	stop()
	stop = lead(w.core)
	index := w.core.Stale().Index()
	stop()
	require.Equal(t, index, w.core.Stale().Index(), "a finished audit was repeated")
	w.core.AddHost("late")
	stop = lead(w.core)
	eventually(t, func() bool { return part() == 46 }, "the new host is missing")
	stop()
	list := w.existing()
	require.Len(t, list, 3, "including the deleted instance")
	require.NotEqual(t, list[0], list[1])
	ids := map[string]bool{}
	for _, n := range w.sent {
		require.False(t, ids[n.MessageID])
		ids[n.MessageID] = true
		if n.EventType != "instance.exists" { // the late host
			continue
		}
		require.Equal(t, map[string]any{"audit_period_beginning": "2026-03-01T09:00:00Z",
			"audit_period_ending": "2026-03-01T10:00:00Z"},
			n.Payload[keyData].(map[string]any)["audit_period"].(map[string]any)[keyData])
		require.Contains(t, n.PublisherID, "nova-compute:")
		require.True(t, n.BelongsTo("p", "u"))
	}
}

// TestExistsBeforeChanges: before an operation that changes resources, instance.exists reports the
// current period.
func TestExistsBeforeChanges(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		"rebuild": "instance.rebuild.start", "resize": "instance.resize_prep.start",
		"migrate": "instance.resize_prep.start"} {
		w := newHarness(t)
		w.settings = Settings{UsagePeriod: instances.UsagePeriod{Unit: instances.UsageDay, Offset: 6}}
		w.script("host create host2")
		w.sent = nil
		w.script(script)
		var next string
		for i, n := range w.sent {
			if n.EventType == "instance.exists" {
				require.Empty(t, next, "reported twice")
				next = w.sent[i+1].EventType
				period := n.Payload[keyData].(map[string]any)["audit_period"].(map[string]any)[keyData].(map[string]any)
				require.Equal(t, "2012-10-29T06:00:00Z", period["audit_period_beginning"])
				require.Equal(t, payloadTime(w.now), period["audit_period_ending"])
			}
		}
		require.Equal(t, want, next, script)
	}
}

// TestFailedAttemptSendsComputeException sends each failed attempt on a host with the earlier ones
// in its traceback.
func TestFailedAttemptSendsComputeException(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.settings.NotifyOnStateChange = NoUpdates
	w.script("host create")
	w.sent = nil
	w.script("stop!")
	require.Equal(t, []string{"instance.power_off.start", "compute.exception"}, w.events())
	n := w.last("compute.exception")
	data := n.Payload[keyData].(map[string]any)
	require.Equal(t, []any{"the driver refused", "stop", "kilonova.operation", "step stop, attempt 1: the driver " +
		"refused\n"},
		[]any{data["exception_message"], data["function_name"], data["module_name"], data["traceback"]})
	require.Equal(t, Error, n.Priority)
	require.Equal(t, "nova-compute:compute", n.PublisherID)
	require.False(t, n.BelongsTo("p", "u"), "only administrators may see it")
}

// TestImageCachingEvents sends the start, each host and the end.
func TestImageCachingEvents(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host agg agg-add host2")
	_, err := instances.AggregateAddHost.Propose(t.Context(), w.core, &instances.AggregateHostRequest{
		ID: 1, HostID: instances.HostByName(w.core.Stale(), "host2").ID})
	must(t, err)
	w.collect()
	w.sent = nil
	_, err = commands.ImageCachingBegin.Propose(t.Context(), w.core, &instances.ImageCachingBeginRequest{
		ID: "c", AggregateID: 1, Images: []structs.ImageID{"a", "b"}, Now: w.tick()})
	must(t, err)
	for _, host := range []string{"host2", "compute"} {
		_, err = commands.ImageCachingReport.Propose(t.Context(), w.core, &instances.ImageCachingReportRequest{
			ID: "c", Now: w.tick(), Done: []instances.ImageCachingHost{
				{HostID: instances.HostByName(w.core.Stale(), host).ID, Cached: []structs.ImageID{"a"},
					Failed: []structs.ImageID{"b"}}}})
		must(t, err)
	}
	w.collect()
	require.Equal(t, []string{"aggregate.cache_images.start", "aggregate.cache_images.progress",
		"aggregate.cache_images.progress", "aggregate.cache_images.end"}, w.events())
	for i, host := range []string{"host2", "compute"} {
		data := w.sent[i+1].Payload[keyData].(map[string]any)
		require.Equal(t, []any{host, i + 1, 2, []any{"a"}, []any{"b"}},
			[]any{data["host"], data["index"], data["total"], data["images_cached"], data["images_failed"]})
	}
}

func TestFailedAuditShowsInItsDuty(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	auditor := NewAuditor(AuditConfig{Period: instances.UsagePeriod{Unit: instances.UsageHour}})
	dutytest.Fails(t, "does not lead", func(ctx context.Context) {
		defer auditor.Start(ctx, &failing{Core: w.core})()
		<-ctx.Done()
	})
}
