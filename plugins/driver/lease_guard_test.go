package driver

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// leaseless is a driver without SetLease that has one guest.
type leaseless struct {
	*echo
	power atomic.Int64
}

func (d *leaseless) SetLease(ctx context.Context, req *LeaseRequest) error {
	return Unsupported{}.SetLease(ctx, req)
}

func (d *leaseless) Inspect(context.Context, string) (*InstanceStatus, error) {
	return &InstanceStatus{Power: PowerState(d.power.Load())}, nil
}

func (d *leaseless) Stop(context.Context, *StopRequest) error {
	d.power.Store(int64(PowerShutdown))
	return nil
}

// At the end of a lease the SDK cancels calls, refuses starts and stops the guest, also for a driver
// that knows nothing of leases.
func TestEveryDriverKeepsTheLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &leaseless{echo: &echo{}}
		d.power.Store(int64(PowerRunning))
		service := NewService("test", func(hclog.Logger) Driver { return d }, nil)
		defer service.Close()
		s, ctx := &service.hosts, t.Context()
		renew := func() {
			require.NoError(t, s.driver(ctx).setLease(ctx, &LeaseRequest{time.Minute, []string{"stop"}}))
		}
		call := func(method, id string, hang bool) error {
			_, err := s.guardLease(ctx, &driverpb.RebootRequest{Ref: &driverpb.InstanceRef{InstanceId: id}},
				&grpc.UnaryServerInfo{FullMethod: "/Driver/" + method}, func(ctx context.Context, _ any) (any, error) {
					if hang {
						<-ctx.Done()
					}
					return nil, ctx.Err()
				})
			return err
		}
		renew()
		time.AfterFunc(30*time.Second, renew)
		began := time.Now()
		require.ErrorContains(t, call("Reboot", "stop", true), "lease has ended")
		require.Equal(t, 90*time.Second, time.Since(began))
		synctest.Wait()
		require.EqualValues(t, PowerShutdown, d.power.Load())
		require.Error(t, call("Start", "stop", false))
		require.NoError(t, call("Destroy", "stop", false))
		require.NoError(t, call("Start", "keep", false))

		becomes := map[PowerState]PowerState{PowerRunning: PowerShutdown, PowerSuspended: PowerSuspended}
		for found, want := range becomes {
			d.power.Store(int64(found)) // a call that was under way completes late
			time.Sleep(2 * leaseRetry)
			synctest.Wait()
			require.EqualValues(t, want, d.power.Load())
		}
		reason := func(id string) string {
			return s.driver(ctx).guard.explain(&InstanceStatus{InstanceID: id, Power: PowerShutdown}).Reason
		}
		require.Equal(t, ReasonLeaseEnded, reason("stop"))
		require.Empty(t, reason("keep"))
		renew()
		require.Equal(t, ReasonLeaseEnded, reason("stop"))
		require.NoError(t, call("Start", "stop", false))
		require.Empty(t, reason("stop"))
	})
}
