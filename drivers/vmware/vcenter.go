package vmware

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/session"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

const (
	// loginPause follows a rejected password, because vCenter locks an account after a few of them.
	loginPause = 5 * time.Minute
	// cleanupTimeout limits requests that are sent although the context of their call has ended.
	cleanupTimeout = 30 * time.Second
)

// vcenter is the session of one configuration.
type vcenter struct {
	*config
	logger   hclog.Logger
	soap     *soap.Client
	places   atomic.Pointer[places] // nil until they were found
	vms      sync.Map               // instance id to the reference of its VM when it was last seen
	uncached atomic.Bool            // the user lacks a right for templates

	login      fencing.Locks // guards the rest; a wait for it ends with its context
	client     *vim25.Client // nil until vCenter has answered
	rejectedAt time.Time
}

func newVCenter(c *config, logger hclog.Logger) *vcenter {
	v := &vcenter{config: c, logger: logger, soap: soap.NewClient(c.url, false)}
	v.soap.DefaultTransport().TLSClientConfig.RootCAs = c.roots
	v.soap.CheckRedirect = redirect.Check
	return v
}

// connect returns a client with a session, and logs in if vCenter knows none.
func (v *vcenter) connect(ctx context.Context) (*vim25.Client, error) {
	unlock, err := v.login.Lock(ctx, "")
	if err != nil {
		return nil, err
	}
	defer unlock()
	if v.client == nil {
		if v.client, err = vim25.NewClient(ctx, v.soap); err != nil {
			return nil, err
		}
	}
	sessions := session.NewManager(v.client)
	if current, err := sessions.UserSession(ctx); err != nil || current != nil {
		return v.client, err
	}
	if time.Since(v.rejectedAt) > loginPause {
		err := sessions.Login(ctx, url.UserPassword(v.Username, v.Password))
		if err == nil {
			v.logger.Info("logged in to vCenter", "address", v.url.Host, "user", v.Username)
		}
		if !fault.Is(err, &types.InvalidLogin{}) {
			return v.client, err
		}
		v.rejectedAt = time.Now()
	}
	return nil, driver.Errorf(driver.KindUnavailable, "vCenter has rejected the driver's username or password")
}

// logout ends the session. If that fails, it expires.
func (v *vcenter) logout() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if unlock, err := v.login.Lock(ctx, ""); err == nil {
		defer unlock()
		if v.client != nil {
			_ = session.NewManager(v.client).Logout(ctx)
		}
	}
	v.soap.CloseIdleConnections()
}

// translate gives an error its kind, and removes the password and the URLs of leases from it.
func (v *vcenter) translate(ctx context.Context, err error) error {
	if _, ours := errors.AsType[*driver.Error](err); ours || err == nil {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	kind := driver.KindInternal
	if failed, ok := errors.AsType[*url.Error](err); ok {
		kind, err = driver.KindUnavailable, failed.Err
	}
	fault.In(err, func(f types.BaseMethodFault, _ string, _ []types.LocalizableMessage) bool {
		switch f.(type) {
		case *types.NotAuthenticated:
			kind = driver.KindUnavailable
		case types.BaseInsufficientResourcesFault, *types.NoDiskSpace:
			kind = driver.KindExhausted
		case *types.InvalidPowerState:
			kind = driver.KindConflict
		case types.BaseInvalidVmConfig, types.BaseInvalidArgument:
			kind = driver.KindInvalid
		}
		return kind != driver.KindInternal
	})
	return driver.Errorf(kind, "vSphere: %s", strings.ReplaceAll(err.Error(), v.Password, "[hidden]"))
}

// await starts a task, and waits for its end. what completes "cannot" in the error.
func await(ctx context.Context, what string, start func(context.Context) (*object.Task, error)) error {
	_, err := awaitResult(ctx, what, start)
	return err
}

// awaitResult is await for a task with a result.
func awaitResult(ctx context.Context, what string,
	start func(context.Context) (*object.Task, error)) (result *types.TaskInfo, err error) {
	task, err := start(ctx)
	if err == nil {
		result, err = task.WaitForResult(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot %s: %w", what, err)
	}
	return result, nil
}

// retryOn repeats f while it fails with a type of fault, until ctx ends.
func retryOn(ctx context.Context, transient types.BaseMethodFault, f func() error) error {
	for pause := 250 * time.Millisecond; ; pause = min(2*pause, 15*time.Second) {
		err := f()
		if !fault.Is(err, transient) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// detached returns a context that outlives ctx by at most cleanupTimeout.
func detached(ctx context.Context) (context.Context, context.CancelFunc) {
	outer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(cleanupTimeout, cancel) })
	return outer, func() { stop(); cancel() }
}
