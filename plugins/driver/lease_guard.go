package driver

import (
	"context"
	"errors"
	"path"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// startsGuest has the methods after which a guest may run that did not run before.
var startsGuest = map[string]bool{"Create": true, "Start": true, "Reboot": true, "Rebuild": true, "Rescue": true,
	"Unrescue": true, "Resume": true, "Unpause": true, "PrepareMigration": true, "FinishMigration": true}

// leaseGuard ends the calls for the guests of a lease when the lease ends. A paused agent cancels
// nothing, and its calls could start a guest, or hold the lock that Stop needs.
type leaseGuard struct {
	mu      sync.Mutex
	guests  []string
	running context.Context // ends with the lease
	cancel  context.CancelFunc
	timer   *time.Timer // calls cancel
	// stopped has the guests of earlier leases that ended, until they are started or destroyed.
	stopped sync.Map
}

func (g *leaseGuard) set(req *LeaseRequest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.timer == nil || !g.timer.Stop() || g.running.Err() != nil {
		for _, id := range g.guests {
			g.stopped.Store(id, true)
		}
		g.running, g.cancel = context.WithCancel(context.Background())
	}
	g.guests, g.timer = req.StopInstances, time.AfterFunc(req.Remaining, g.cancel)
	if req.Remaining <= 0 {
		g.cancel()
	}
}

// of returns a context that ends with the lease, or nil if the lease does not name the guest.
func (g *leaseGuard) of(id string) context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !slices.Contains(g.guests, id) {
		return nil
	}
	return g.running
}

// ReasonLeaseEnded is the Reason with which Serve answers Inspect for a guest that has been off since
// the end of a lease. An agent that was dead at that time has no other way to find out.
const ReasonLeaseEnded = "the host's lease has ended"

// explain sets ReasonLeaseEnded where it applies. st may be nil.
func (g *leaseGuard) explain(st *InstanceStatus) *InstanceStatus {
	if st == nil || st.Power != PowerShutdown {
		return st
	}
	lease := g.of(st.InstanceID)
	if _, earlier := g.stopped.Load(st.InstanceID); !earlier && (lease == nil || lease.Err() == nil) {
		return st
	}
	explained := *st
	explained.Reason = ReasonLeaseEnded
	return &explained
}

// guardLease is the gRPC interceptor that applies the leaseGuard of a call's host.
func (s *hosts) guardLease(ctx context.Context, req any, info *grpc.UnaryServerInfo,
	next grpc.UnaryHandler) (any, error) {
	ref, _ := req.(*driverpb.InstanceRef)
	if r, ok := req.(interface{ GetRef() *driverpb.InstanceRef }); ok {
		ref = r.GetRef()
	}
	if ref == nil {
		return next(ctx, req)
	}
	guard, method := &s.driver(ctx).guard, path.Base(info.FullMethod)
	if startsGuest[method] && method != "Create" || method == "Destroy" { // a repeated Create may do nothing
		guard.stopped.Delete(ref.InstanceId)
	}
	lease := guard.of(ref.InstanceId)
	if lease == nil || lease.Err() != nil && !startsGuest[method] {
		return next(ctx, req)
	}
	if lease.Err() == nil {
		call, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(lease, cancel)()
		if out, err := next(call, req); err == nil || lease.Err() == nil {
			return out, err
		}
	}
	return nil, toWire(ctx, Errorf(KindUnavailable, "the host's lease has ended"))
}

// setLease passes a lease to the driver, or keeps it for a driver without SetLease.
func (d *hostDriver) setLease(ctx context.Context, req *LeaseRequest) error {
	d.guard.set(req)
	err := d.SetLease(ctx, req)
	if errors.Is(err, ErrNotSupported) {
		return d.timer.Set(req, d.Driver)
	}
	return err
}

// withSetLease returns the capabilities with the method that setLease gives every driver.
func withSetLease(c Capabilities) *Capabilities {
	if !slices.Contains(c.Methods, "SetLease") {
		c.Methods = append(slices.Clip(c.Methods), "SetLease")
	}
	return &c
}
