package client

import (
	"context"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// maxReport is the maximum number of elements in one message.
const maxReport = 256

// outbox is the queue of a host's reports to the cluster. The order matters: an observation from
// before an operation must not arrive after the operation's result, or it would revert the state.
// The queue has no limit, but it cannot grow much while the servers are unreachable, because there
// is at most one operation per instance.
type outbox struct {
	wake chan struct{}

	mu    sync.Mutex
	items []any       // instances.Outcome or instances.InstanceSync
	soon  *time.Timer // of putSoon; nil if none is running
}

// stepLinger is how long the outcome of a step waits for that of the next step.
const stepLinger = 20 * time.Millisecond

// putSoon is put for an item that may wait for the next one, which saves a call and a log entry.
func (b *outbox) putSoon(item any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.items = append(b.items, item)
	if b.soon == nil {
		b.soon = time.AfterFunc(stepLinger, b.flush)
	}
}

// flush wakes reportLoop.
func (b *outbox) flush() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.soon != nil {
		b.soon.Stop()
		b.soon = nil
	}
	wake(b.wake)
}

func (b *outbox) put(item any) {
	b.mu.Lock()
	b.items = append(b.items, item)
	b.mu.Unlock()
	b.flush()
}

func (b *outbox) pending() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.items)
}

// sent removes the n oldest elements.
func (b *outbox) sent(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.items = b.items[n:]
	if len(b.items) == 0 {
		b.items = nil
	}
}

// oldest returns the oldest elements of the same type, at most maxReport.
func (b *outbox) oldest() (outcomes []instances.Outcome, syncs []instances.InstanceSync) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, item := range b.items {
		switch v := item.(type) {
		case instances.Outcome:
			if len(syncs) > 0 || len(outcomes) == maxReport {
				return
			}
			outcomes = append(outcomes, v)
		case instances.InstanceSync:
			if len(outcomes) > 0 || len(syncs) == maxReport {
				return
			}
			syncs = append(syncs, v)
		}
	}
	return
}

func (h *Host) report(o instances.Outcome) { h.out.put(o) }

func (h *Host) reportSoon(o instances.Outcome) { h.out.putSoon(o) }

func (h *Host) observe(s instances.InstanceSync) {
	s.LeaseEnded = s.Power == instances.PowerShutdown &&
		(s.Reason == driver.ReasonLeaseEnded || h.lease.mayHaveStopped(s.InstanceID))
	s.Cut = s.Power == instances.PowerShutdown &&
		(s.Reason == driver.ReasonPowerCut || h.lease.isStopped(s.InstanceID) || h.shutsDown())
	h.out.put(s)
}

// reportLoop sends the reports, one message at a time. Reports that arrive in the meantime are
// collected for the next message. Messages are repeated until the cluster accepts or refuses them.
// It refuses reports after another session of the host has registered; they are dropped, because
// that session does the work again.
func (h *Host) reportLoop(ctx context.Context) {
	for {
		select {
		case <-h.out.wake:
		case <-ctx.Done():
			return
		}
		for ctx.Err() == nil && h.out.pending() > 0 {
			outcomes, syncs := h.out.oldest()
			epoch := h.currentEpoch()
			halve(outcomes, func(part []instances.Outcome) error {
				return deliver(ctx, h, "Host.Report", &instances.OperationReportRequest{
					HostID: h.cfg.ID, Epoch: epoch, Outcomes: part})
			})
			halve(syncs, func(part []instances.InstanceSync) error {
				return deliver(ctx, h, "Host.Sync", &instances.InstanceSyncRequest{
					HostID: h.cfg.ID, Epoch: epoch, Syncs: part})
			})
			h.out.sent(len(outcomes) + len(syncs))
		}
	}
}

// halve calls send with all, and if the cluster refuses the message as too large, with each half. A
// single element that is too large is dropped. The deadline of its operation then ends the
// operation.
func halve[T any](all []T, send func([]T) error) {
	if len(all) == 0 {
		return
	}
	if err := send(all); structs.IsKind(err, structs.KindTooLarge) && len(all) > 1 {
		halve(all[:len(all)/2], send)
		halve(all[len(all)/2:], send)
	}
}

// deliver sends a message until the cluster accepts it. It returns an error if the cluster refuses
// it or ctx ends.
func deliver(ctx context.Context, h *Host, method string, req any) error {
	backoff := wait.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	for {
		_, err := call[structs.Ack](ctx, h.c, method, req)
		switch structs.KindOf(err) {
		case structs.KindTooLarge:
			h.c.logger.Warn("report too large, sending it in parts", "host",
				h.cfg.Name, "method", method, "error", err)
			return err
		case structs.KindConflict, structs.KindNotFound:
			h.c.logger.Warn("report refused, registering the host again", "host", h.cfg.Name,
				"error", err)
			h.reregister()
			return err
		}
		if err == nil {
			return nil
		}
		h.c.logger.Debug("cannot send report, retrying", "host", h.cfg.Name, "method", method, "error", err)
		if !backoff.Sleep(ctx) {
			return ctx.Err()
		}
	}
}
