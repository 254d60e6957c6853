package driver

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// LeaseRequest is the host's lease and the guests that must not outlive it.
type LeaseRequest struct {
	// Remaining is how long the lease lasts from now on; 0 or less: it has ended. It is a duration
	// because the clocks of the agent and the servers may differ.
	Remaining time.Duration
	// StopInstances are the ids of the guests whose on_partition policy is stop, and of unfinished
	// builds. The others run on.
	StopInstances []string
}

const (
	// leaseStopTimeout bounds one attempt to stop a guest.
	leaseStopTimeout = 30 * time.Second
	leaseRetry       = time.Second
)

// LeaseTimer implements Driver.SetLease for a driver that keeps one. Serve does the same for a
// driver without the method.
//
//	func (d *Driver) SetLease(_ context.Context, req *driver.LeaseRequest) error {
//		return d.lease.Set(req, d)
//	}
//
// The zero LeaseTimer is ready for use.
type LeaseTimer struct {
	Logger hclog.Logger // nil is silence

	mu     sync.Mutex
	cancel context.CancelFunc // of the newest lease
	work   sync.WaitGroup
	closed bool
}

// Stopper is the part of a Driver that a LeaseTimer uses.
type Stopper interface {
	Inspect(ctx context.Context, instanceID string) (*InstanceStatus, error)
	Stop(ctx context.Context, req *StopRequest) error
}

// Set replaces the lease. When it ends, on the monotonic clock, the power of its guests is cut by
// d.Stop. They are checked again until a newer lease comes, because a start or a migration that was
// under way may still complete.
func (t *LeaseTimer) Set(req *LeaseRequest, d Stopper) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return Errorf(KindUnavailable, "the driver is closing")
	}
	if t.cancel != nil {
		t.cancel()
		t.work.Wait() // so that the old lease stops no guest that is started after this call
	}
	ctx, cancel := context.WithCancel(context.Background())
	t.cancel = cancel
	if len(req.StopInstances) == 0 {
		return nil
	}
	timer := time.NewTimer(req.Remaining)
	t.work.Go(func() {
		defer timer.Stop()
		select {
		case <-timer.C:
			t.end(ctx, req.StopInstances, d)
		case <-ctx.Done():
		}
	})
	return nil
}

// Close forgets the lease and returns when no guest is being stopped any more.
func (t *LeaseTimer) Close() {
	t.mu.Lock()
	t.closed = true
	if t.cancel != nil {
		t.cancel()
	}
	t.mu.Unlock()
	t.work.Wait()
}

func (t *LeaseTimer) end(ctx context.Context, instances []string, d Stopper) {
	logger := t.Logger
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	logger.Warn("the host's lease has ended: stopping guests whose policy says so", "guests", len(instances))
	var all sync.WaitGroup
	for _, id := range instances {
		all.Go(func() {
			for {
				err := stopGuest(ctx, id, d)
				if err != nil && ctx.Err() == nil {
					logger.Error("cannot stop a guest whose host has no lease", "instance_id", id,
						"retry_in", leaseRetry, "error", err)
				}
				select {
				case <-time.After(leaseRetry):
				case <-ctx.Done():
					return
				}
			}
		})
	}
	all.Wait()
}

// stopGuest cuts a guest's power. One that is off or gone is success.
func stopGuest(ctx context.Context, id string, d Stopper) error {
	ctx, cancel := context.WithTimeout(ctx, leaseStopTimeout)
	defer cancel()
	st, err := d.Inspect(ctx, id)
	if KindOf(err) == KindNotFound {
		return nil
	}
	if err != nil || st.Power == PowerShutdown || st.Power == PowerSuspended {
		return err
	}
	// Without an operation: this is no repetition of any call.
	err = d.Stop(ctx, &StopRequest{InstanceRef: InstanceRef{InstanceID: id, Generation: st.Generation}})
	if KindOf(err) == KindNotFound {
		return nil
	}
	return err
}
